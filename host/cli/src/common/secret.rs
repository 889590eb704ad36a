//! Files that only their owner may read.

use std::fs::{self, File, Permissions};
use std::io::{self, Seek, Write};
use std::os::fd::{AsFd, AsRawFd};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use anyhow::Context;
use rustix::fs::{AtFlags, CWD, linkat};

const MODE: u32 = 0o600;

/// Whether a path stands for standard output.
pub(crate) fn is_stdout(path: &Path) -> bool {
    path == Path::new("-") || path == Path::new("/dev/stdout")
}

/// A file that is being written. It has no name until it is complete, so an interrupted command leaves no partial file.
pub(crate) struct SecretFile {
    file: File,
    path: PathBuf,
    /// Standard output, a pipe or a device: it is written directly.
    is_stream: bool,
}

impl SecretFile {
    pub(crate) fn create(path: &Path) -> anyhow::Result<Self> {
        let path = &followed(path).with_context(|| cannot_write(path))?;
        let is_stream =
            is_stdout(path) || fs::metadata(path).is_ok_and(|metadata| !metadata.is_file());
        let file = if is_stdout(path) {
            io::stdout().as_fd().try_clone_to_owned().map(File::from)
        } else if is_stream {
            // With `create`, Linux refuses a named pipe that another user has placed in /tmp.
            File::options()
                .append(true)
                .create(true)
                .mode(MODE)
                .open(path)
        } else {
            tempfile::tempfile_in(folder(path))
        };
        let file = file.with_context(|| cannot_write(path))?;
        // Also restrict a file that the shell has created for `>`. Only warn on failure, because some file systems have
        // no modes.
        if file.metadata().is_ok_and(|metadata| metadata.is_file())
            && let Err(error) = restrict(&file)
        {
            eprintln!(
                "rkv: others may be able to read {}: {error}",
                path.display()
            );
        }
        Ok(Self {
            file,
            path: path.to_owned(),
            is_stream,
        })
    }

    /// Creates a file with this content. It still has to be published.
    pub(crate) fn with(path: &Path, content: impl AsRef<[u8]>) -> anyhow::Result<Self> {
        let mut file = Self::create(path)?;
        file.write(content.as_ref())?;
        Ok(file)
    }

    pub(crate) fn write(&mut self, bytes: &[u8]) -> anyhow::Result<()> {
        let written = self.file.write_all(bytes);
        written.with_context(|| cannot_write(&self.path))
    }

    /// The file that [`Self::publish`] would replace, and the new content. `None` if there is no such file, or if it is empty.
    pub(crate) fn replacement(&mut self) -> io::Result<Option<(File, &File)>> {
        if self.is_stream || fs::metadata(&self.path).map_or(0, |old| old.len()) == 0 {
            return Ok(None);
        }
        self.file.rewind()?;
        Ok(Some((File::open(&self.path)?, &self.file)))
    }

    /// Gives the file its name, replacing any existing file.
    pub(crate) fn publish(mut self) -> anyhow::Result<()> {
        if self.is_stream {
            return Ok(());
        }
        self.link().with_context(|| cannot_write(&self.path))
    }

    fn link(&mut self) -> io::Result<()> {
        self.file.sync_all()?;
        let (names, folder) = (tempfile::Builder::new(), folder(&self.path));
        let open = format!("/proc/self/fd/{}", self.file.as_raw_fd());
        // `link` cannot replace a file, so link under a temporary name and then rename.
        let linked = names.make_in(folder, |name| {
            Ok(linkat(CWD, &open, CWD, name, AtFlags::SYMLINK_FOLLOW)?)
        });
        let named = match linked {
            Ok(linked) => linked.into_temp_path(),
            // Copy instead: there is no /proc, or the file system cannot link an unnamed file.
            Err(_) => {
                let mut copy = names.tempfile_in(folder)?;
                // `create` has warned if this fails.
                let _ = restrict(copy.as_file());
                self.file.rewind()?;
                io::copy(&mut self.file, copy.as_file_mut())?;
                copy.as_file().sync_all()?;
                copy.into_temp_path()
            }
        };
        named.persist(&self.path)?;
        // Ignore errors: a write-only folder cannot be opened.
        let _ = File::open(folder).and_then(|folder| folder.sync_all());
        Ok(())
    }
}

/// The file at the end of symbolic links, which need not exist. Replacing a link would leave its target outdated.
fn followed(path: &Path) -> io::Result<PathBuf> {
    // The kernel refuses a loop, and a link that another user has placed in /tmp.
    let is_replaced = match fs::metadata(path) {
        _ if is_stdout(path) => false,
        Err(error) if error.kind() == io::ErrorKind::NotFound => true,
        found => found?.is_file(),
    };
    match fs::read_link(path) {
        Ok(target) if is_replaced => followed(&folder(path).join(target)),
        _ => Ok(path.to_owned()),
    }
}

fn restrict(file: &File) -> io::Result<()> {
    file.set_permissions(Permissions::from_mode(MODE))
}

fn folder(path: &Path) -> &Path {
    let folder = path.parent().filter(|parent| *parent != Path::new(""));
    folder.unwrap_or(Path::new("."))
}

fn cannot_write(path: &Path) -> String {
    format!("cannot write {}", path.display())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_replaced_whole_or_not_at_all() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("secret");
        let files = || fs::read_dir(folder.path()).expect("a list").count();
        // The second is a file that cannot be linked, as on NFS.
        for can_link in [true, false] {
            fs::write(&path, "old").expect("writes");
            fs::set_permissions(&path, Permissions::from_mode(0o666)).expect("a mode");
            let mut file = SecretFile::create(&path).expect("a file");
            if !can_link {
                file.file = tempfile::NamedTempFile::new().expect("a file").into_file();
            }
            file.write(b"new").expect("writes");
            assert_eq!((files(), fs::read(&path).unwrap()), (1, b"old".to_vec()));
            file.publish().expect("it gets its name");
            assert_eq!((files(), fs::read(&path).unwrap()), (1, b"new".to_vec()));
            let mode = fs::metadata(&path).expect("a file").permissions().mode();
            assert_eq!(mode & 0o777, MODE);
        }
    }
}
