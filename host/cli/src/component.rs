//! The component for what a user names: a component, a core module, or a folder to build.

use std::fs::{self, File};
use std::io::Read;
use std::path::{Path, PathBuf};

use anyhow::{Context, anyhow};
use tempfile::TempDir;

use crate::author;
use crate::keys::read;

/// The first bytes of a core module. A component has another version after the same magic number.
const CORE_MODULE: [u8; 8] = *b"\0asm\x01\0\0\0";

/// A component in a file.
pub(crate) struct Component {
    path: PathBuf,
    /// Has the file, if that was made from a core module.
    _folder: Option<TempDir>,
}

impl Component {
    /// Builds a folder and wraps a core module. Any other file is for the node to judge.
    pub(crate) fn of(source: &Path) -> anyhow::Result<Self> {
        let (path, _folder) = if source.is_dir() {
            (author::build(source)?, None)
        } else if is_core_module(source) {
            let component = rkv_guest_build::wrap(&read(source)?).map_err(|error| {
                anyhow!("cannot make a component of {}: {error}", source.display())
            })?;
            let folder = TempDir::with_prefix("rkv-")?;
            let path = folder.path().join(source.file_name().unwrap_or_default());
            fs::write(&path, component)
                .with_context(|| format!("cannot write {}", path.display()))?;
            (path, Some(folder))
        } else {
            (source.to_owned(), None)
        };
        Ok(Self { path, _folder })
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }
}

/// Only looks into regular files: a pipe would lose what was read.
fn is_core_module(path: &Path) -> bool {
    let mut first = [0; CORE_MODULE.len()];
    path.is_file()
        && File::open(path).is_ok_and(|mut file| file.read_exact(&mut first).is_ok())
        && first == CORE_MODULE
}
