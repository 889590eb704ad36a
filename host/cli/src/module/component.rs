//! Turns a SOURCE argument (a script, a folder to build, a component or a core module) into a component file.

use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, anyhow, bail};
use tempfile::TempDir;

use crate::common::input::read_module;
use crate::common::progress::Step;
use crate::module::toolchain::Language;
use crate::module::{rust, typescript};

const OTHER_SOURCES: [&str; 4] = ["c", "go", "py", "rs"];

/// A component in a file.
pub(crate) struct Component {
    path: PathBuf,
    /// Keeps a temporary file alive.
    _folder: Option<TempDir>,
}

impl Component {
    /// Builds a script or a folder, or wraps a core module. Any other file is passed on as it is, and the node validates it.
    pub(crate) fn of(source: &Path) -> anyhow::Result<Self> {
        let in_place = |path| {
            Ok(Self {
                path,
                _folder: None,
            })
        };
        if let Some(language) = Language::of(source) {
            let _step = Step::begin("building");
            return in_place(language.build(source, true)?);
        }
        if let Some(entry) = typescript::entry_of(source) {
            let name = entry.with_extension("wasm");
            return Self::temporary(
                name.file_name().unwrap_or_default(),
                &typescript::pack(&entry)?,
            );
        }
        let is_stdin = source == Path::new("-");
        if !is_stdin && source.is_dir() {
            let _step = Step::begin("building");
            return in_place(rust::build(source)?);
        }
        if source
            .extension()
            .is_some_and(|extension| OTHER_SOURCES.map(OsStr::new).contains(&extension))
        {
            bail!(
                "{} is a source file that rkv cannot build on its own: pass the project folder if `rkv module new` created the project, \
                 or else build the file with the compiler of its language and pass the .wasm file (see docs/start/own-module.md)",
                source.display()
            );
        }
        let mut bytes = read_module(source)?;
        if rkv_guest_build::is_core_module(&bytes) {
            bytes = rkv_guest_build::wrap(&bytes).map_err(|error| {
                anyhow!("cannot make a component of {}: {error}", source.display())
            })?;
        } else if !is_stdin && source.is_file() && !source.starts_with("/dev") {
            // Only a regular file is used in place: a pipe can be read only once, and `rkvd` has its own `/dev/stdin`.
            return in_place(source.to_owned());
        }
        Self::temporary(source.file_name().unwrap_or_default(), &bytes)
    }

    /// Writes a component to a temporary file with this name.
    pub(crate) fn temporary(name: &OsStr, bytes: &[u8]) -> anyhow::Result<Self> {
        let folder = TempDir::with_prefix("rkv-")?;
        let path = folder.path().join(name);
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn source_code_in_another_language_is_refused_with_advice() {
        let error = Component::of(Path::new("state_machine.py")).err().unwrap();
        assert!(error.to_string().contains("pass the .wasm file"), "{error}");
    }
}
