//! Stores compiled modules on disk, so that a restart does not compile them again.
//!
//! Entries are native code, so they are only ever written by this user. Nothing that came
//! over the network or in a snapshot may be stored here.

use std::fs::{self, DirBuilder, OpenOptions, Permissions};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::SystemTime;

use sha2::{Digest, Sha256};
use wasmtime::component::Component;

use super::settings::WASMTIME_VERSION;
use rkv_types::ModuleId;
use rkv_types::failpoint;

/// The first bytes of an entry. The sha256 of the code follows, then the code.
const MAGIC: [u8; 8] = *b"rkvcwasm";
const HEADER_BYTES: usize = MAGIC.len() + 32;
/// The maximum number of entries. A compiled Python module takes about 50 MB.
const ENTRIES: usize = 32;

/// A directory of compiled modules. Damaged or missing entries are compiled again.
#[derive(Debug)]
pub(super) struct CompiledCache {
    pub(super) dir: PathBuf,
    /// The end of the names of entries that this engine can load.
    suffix: String,
}

impl CompiledCache {
    /// Creates the directory, readable by this user only. Keeps entries of other engines, so that a
    /// return to the previous build does not compile again.
    ///
    /// The suffix contains wasmtime's full version. wasmtime only compares the major version, and
    /// would load code that an older patch release compiled with a bug.
    pub(super) fn open(dir: PathBuf, engine: &wasmtime::Engine) -> io::Result<Self> {
        DirBuilder::new().recursive(true).mode(0o700).create(&dir)?;
        fs::set_permissions(&dir, Permissions::from_mode(0o700))?;
        let mut hasher = DefaultHasher::new();
        engine.precompile_compatibility_hash().hash(&mut hasher);
        // Tests simulate a node with another release of wasmtime.
        let release = if failpoint::is_armed("other-engine") {
            "0.0.0"
        } else {
            WASMTIME_VERSION
        };
        let suffix = format!("-{release}-{:016x}.cwasm", hasher.finish());
        let cache = Self { dir, suffix };
        for (path, _) in cache.entries()? {
            if path.extension().is_some_and(|extension| extension == "tmp") {
                // If another process is writing this file, it fails to store one entry.
                let _ = fs::remove_file(path);
            }
        }
        Ok(cache)
    }

    /// Loads the compiled module `id`, if there is a valid entry.
    pub(super) fn load(&self, engine: &wasmtime::Engine, id: ModuleId) -> Option<Component> {
        let path = self.path(id);
        let loaded =
            read_entry(&path).and_then(|code| deserialize(engine, &code).map_err(io::Error::other));
        match loaded {
            Ok(component) => Some(component),
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => {
                tracing::warn!(path = %path.display(), %error, "compiling a module again");
                None
            }
        }
    }

    /// Stores the compiled module `id`. A failure is only logged.
    pub(super) fn store(&self, id: ModuleId, component: &Component) {
        let path = self.path(id);
        let written = component
            .serialize()
            .map_err(io::Error::other)
            .and_then(|code| write_entry(&path, &code))
            .and_then(|()| self.evict());
        if let Err(error) = written {
            tracing::warn!(path = %path.display(), %error, "cannot store a compiled module");
        }
    }

    fn path(&self, id: ModuleId) -> PathBuf {
        self.dir.join(format!("{id}{}", self.suffix))
    }

    /// All entries, including unfinished ones, with their modification times.
    fn entries(&self) -> io::Result<Vec<(PathBuf, SystemTime)>> {
        let mut entries = Vec::new();
        for entry in fs::read_dir(&self.dir)? {
            let path = entry?.path();
            // Another process may have removed the file.
            if is_entry(&path)
                && let Ok(file) = fs::metadata(&path)
            {
                entries.push((path, file.modified()?));
            }
        }
        Ok(entries)
    }

    fn evict(&self) -> io::Result<()> {
        let mut entries = self.entries()?;
        entries.sort_by_key(|(_, modified)| std::cmp::Reverse(*modified));
        entries
            .iter()
            .skip(ENTRIES)
            .try_for_each(|(path, _)| fs::remove_file(path))
    }
}

/// Whether the cache has created this file. Its name then begins with the id of a module.
fn is_entry(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let id = name.split_once('-').map(|(id, _)| id.parse::<ModuleId>());
    let unfinished = name
        .strip_suffix(".tmp")
        .and_then(|stem| stem.rsplit_once('.'));
    let is_unfinished = unfinished.is_some_and(|(_, write)| write.parse::<u64>().is_ok());
    matches!(id, Some(Ok(_))) && (name.ends_with(".cwasm") || is_unfinished) && path.is_file()
}

fn read_entry(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = fs::read(path)?;
    let damaged = || io::Error::new(io::ErrorKind::InvalidData, "the entry is damaged");
    let (header, code) = bytes.split_at_checked(HEADER_BYTES).ok_or_else(damaged)?;
    if header != header_of(code) {
        return Err(damaged());
    }
    Ok(bytes.split_off(HEADER_BYTES))
}

/// Writes a temporary file and renames it, so that readers never see a partial entry. Not synced:
/// the checksum detects entries that a power failure has damaged.
#[allow(
    clippy::disallowed_methods,
    reason = "a lost or torn entry is compiled again"
)]
fn write_entry(path: &Path, code: &[u8]) -> io::Result<()> {
    // Two threads or processes may store the same module at once.
    static WRITES: AtomicU64 = AtomicU64::new(0);
    let write = WRITES.fetch_add(1, Ordering::Relaxed);
    let temporary = path.with_extension(format!("{}.{write}.tmp", std::process::id()));
    let written = OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .open(&temporary)
        .and_then(|mut file| {
            file.write_all(&header_of(code))?;
            file.write_all(code)
        })
        .and_then(|()| fs::rename(&temporary, path));
    if written.is_err() {
        // Report the write error, not a failure of this cleanup.
        let _ = fs::remove_file(&temporary);
    }
    written
}

fn header_of(code: &[u8]) -> Vec<u8> {
    [&MAGIC[..], &Sha256::digest(code)].concat()
}

#[allow(
    unsafe_code,
    reason = "compiled code can only be loaded by an unsafe function"
)]
fn deserialize(engine: &wasmtime::Engine, code: &[u8]) -> wasmtime::Result<Component> {
    // SAFETY: `deserialize` requires bytes that `Component::serialize` returned. The sha256 of
    // `code` matches, which only `store` writes. The directory has mode 0700, so only this user can
    // write to it. The file name contains the version and settings of wasmtime. An attacker who
    // could forge an entry already runs code as this user.
    unsafe { Component::deserialize(engine, code) }
}
