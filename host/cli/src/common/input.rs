//! Reads a whole file or standard input into memory, up to a limit, and decodes text. Also reads environment variables.

use std::env;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use encoding_rs_io::DecodeReaderBytesBuilder;

/// The most that one kind of input may have.
#[derive(Clone, Copy)]
pub(crate) struct Limit {
    pub(crate) bytes: u64,
    /// Names the limit and the way out.
    reason: &'static str,
}

/// A value, a transaction, a row or the arguments of a call.
pub(crate) const REQUEST: Limit = Limit {
    bytes: 32 << 20,
    reason: "the highest --max-body-bytes of a node: send less at a time",
};

pub(crate) const SETTING: Limit = Limit {
    bytes: 256 << 10,
    reason: "the limit of all settings of a rule: shorten the setting",
};

const MODULE: Limit = Limit {
    bytes: 128 << 20,
    reason: "the highest --max-module-bytes of a node: build a smaller module",
};

const KEYS: Limit = Limit {
    bytes: 4 << 30,
    reason: "the limit of one import, which needs three times as much memory: split the input",
};

/// The limit of `rkv import`, which is lower where the memory would run out first.
pub(crate) fn keys() -> Limit {
    let bytes = rkv_memory::limit().map_or(KEYS.bytes, |all| KEYS.bytes.min(all / 2));
    Limit { bytes, ..KEYS }
}

/// The content of a file, or of standard input for `-`. Empty input is an error, because its writer has probably failed.
pub(crate) fn read(path: &Path, limit: Limit) -> anyhow::Result<Vec<u8>> {
    let is_stdin = path == Path::new("-");
    let content = || -> anyhow::Result<Vec<u8>> {
        let file = if is_stdin {
            File::from(io::stdin().as_fd().try_clone_to_owned()?)
        } else {
            File::open(path)?
        };
        let metadata = file.metadata()?;
        let size = if metadata.is_file() {
            metadata.len()
        } else {
            0
        };
        let bytes = if is_stdin {
            // After a password was read, the buffer of `Stdin` has the start of the input.
            read_all(io::stdin(), size, limit)?
        } else {
            read_all(file, size, limit)?
        };
        if bytes.is_empty() {
            bail!(
                "the input is empty, so nothing was done. Check the program that produced the input. To put an empty value, pass '' as \
                 the argument"
            );
        }
        Ok(bytes)
    };
    content().with_context(|| {
        if is_stdin {
            "cannot read standard input".to_owned()
        } else {
            format!("cannot read {}", path.display())
        }
    })
}

/// Like [`read`], for a module.
pub(crate) fn read_module(path: &Path) -> anyhow::Result<Vec<u8>> {
    read(path, MODULE)
}

/// Like [`read`], for text.
pub(crate) fn read_text(path: &Path, limit: Limit) -> anyhow::Result<String> {
    let text = io::read_to_string(decoded(&read(path, limit)?[..]));
    text.with_context(|| format!("{} is not text: save it as UTF-8", path.display()))
}

/// Removes a byte order mark, and converts the UTF-16 that such a mark announces. Other bytes pass unchanged.
pub(crate) fn decoded(input: impl Read) -> impl Read {
    DecodeReaderBytesBuilder::new()
        .utf8_passthru(true)
        .strip_bom(true)
        .build(input)
}

/// Reads an environment variable. An empty variable counts as unset.
pub(crate) fn variable(name: &str) -> Option<String> {
    env::var(name).ok().filter(|value| !value.is_empty())
}

/// Like [`variable`], for a path.
pub(crate) fn path_variable(name: &str) -> Option<PathBuf> {
    env::var_os(name)
        .filter(|value| !value.is_empty())
        .map(PathBuf::from)
}

/// `size` is the expected number of bytes, or 0.
fn read_all(input: impl Read, size: u64, limit: Limit) -> anyhow::Result<Vec<u8>> {
    let (mut input, mut bytes) = (BufReader::with_capacity(64 << 10, input), Vec::new());
    let (mib, reason) = (limit.bytes >> 20, limit.reason);
    loop {
        let part = input.fill_buf()?;
        if part.is_empty() {
            return Ok(bytes);
        }
        let (length, needed) = (part.len(), (bytes.len() + part.len()) as u64);
        if needed.max(size) > limit.bytes {
            bail!("the input has more than {mib} MiB, {reason}");
        }
        if needed > bytes.capacity() as u64 {
            // A vector that grows by itself could take twice the limit.
            let capacity = (2 * needed).clamp(size, limit.bytes) as usize;
            if bytes.try_reserve_exact(capacity - bytes.len()).is_err() {
                bail!(
                    "out of memory while reading the input, which may have up to {mib} MiB, {reason}"
                );
            }
        }
        bytes.extend_from_slice(part);
        input.consume(length);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn input_is_read_up_to_its_limit() {
        let limit = Limit {
            bytes: 1 << 20,
            ..REQUEST
        };
        let most = read_all(io::repeat(7).take(limit.bytes), 0, limit).unwrap();
        assert_eq!((most.len(), most.capacity()), (1 << 20, 1 << 20));
        let endless = read(Path::new("/dev/zero"), limit).unwrap_err();
        let told = format!("{endless:#}");
        assert!(
            told.contains("1 MiB, the highest --max-body-bytes"),
            "{told}"
        );
    }

    #[test]
    fn a_large_file_is_refused_by_its_size() {
        let told = read_all(&b"x"[..], 5 << 30, KEYS).unwrap_err();
        assert!(told.to_string().contains("more than 4096 MiB"), "{told}");
    }
}
