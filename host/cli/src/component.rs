//! The component for what a user names: a component, a core module, or a folder to build.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, anyhow};
use tempfile::TempDir;

use crate::author;
use crate::keys::read;

/// A component in a file.
pub(crate) struct Component {
    path: PathBuf,
    /// Has the file, if that was made from a core module or from a pipe.
    _folder: Option<TempDir>,
}

impl Component {
    /// Builds a folder and wraps a core module. Any other file is for the node to judge.
    pub(crate) fn of(source: &Path) -> anyhow::Result<Self> {
        let in_place = |path| {
            Ok(Self {
                path,
                _folder: None,
            })
        };
        let is_stdin = source == Path::new("-");
        if !is_stdin && source.is_dir() {
            return in_place(author::build(source)?);
        }
        let mut bytes = read(source)?;
        if rkv_guest_build::is_core_module(&bytes) {
            bytes = rkv_guest_build::wrap(&bytes).map_err(|error| {
                anyhow!("cannot make a component of {}: {error}", source.display())
            })?;
        } else if !is_stdin && source.is_file() && !source.starts_with("/dev") {
            // A pipe can be read only once, and `/dev/stdin` is another file for `rkvd`.
            return in_place(source.to_owned());
        }
        let folder = TempDir::with_prefix("rkv-")?;
        let path = folder.path().join(source.file_name().unwrap_or_default());
        fs::write(&path, bytes).with_context(|| format!("cannot write {}", path.display()))?;
        Ok(Self {
            path,
            _folder: Some(folder),
        })
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }
}
