//! Versions of the guests `tests/guests/rows` and `tests/guests/rows-stored`, and an engine that has their native code.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

use bytes::Bytes;
use rkv_guest_tools::{guest, link_compiled};
use rkv_types::ModuleId;
use rkv_wasm::{Engine, MAX_MODULE_BYTES};
use sha2::{Digest, Sha256};
use tempfile::TempDir;

const VERSIONS: u8 = 6;
const STORED_VERSIONS: u8 = 3;

/// Shared by all nodes and seeds of a test.
pub(crate) struct Modules {
    pub(crate) engine: Engine,
    pub(crate) versions: Vec<(ModuleId, Bytes)>,
    pub(crate) stored_versions: Vec<(ModuleId, Bytes)>,
    _cache: TempDir,
}

impl Modules {
    pub(crate) fn new() -> Self {
        let cache = tempfile::tempdir().unwrap();
        link_compiled(cache.path());
        let engine = Engine::new(Some(cache.path().to_owned())).unwrap();
        Self {
            versions: versions(&engine, cache.path(), "rkv-rows", VERSIONS),
            stored_versions: versions(&engine, cache.path(), "rkv-rows-stored", STORED_VERSIONS),
            engine,
            _cache: cache,
        }
    }

    pub(crate) fn is_stored(&self, module: ModuleId) -> bool {
        self.stored_versions.iter().any(|(id, _)| *id == module)
    }

    /// A name for the history.
    pub(crate) fn label(&self, module: ModuleId) -> String {
        let (prefix, versions) = if self.is_stored(module) {
            ("stored v", &self.stored_versions)
        } else {
            ("v", &self.versions)
        };
        let number = versions.iter().position(|(id, _)| *id == module);
        format!("{prefix}{}", number.unwrap())
    }
}

fn versions(engine: &Engine, cache: &Path, package: &str, count: u8) -> Vec<(ModuleId, Bytes)> {
    let original = guest(package);
    let id = engine.load(&original, MAX_MODULE_BYTES).unwrap().id();
    let versions: Vec<_> = (0..count).map(|n| version(&original, n)).collect();
    // A custom section changes no code, so all versions can share the original's entry in the compilation cache. That
    // saves seconds.
    let entries: Vec<_> = fs::read_dir(cache).unwrap().flatten().collect();
    for entry in entries {
        let name = entry.file_name().into_string().unwrap();
        if let Some(suffix) = name.strip_prefix(&id.to_string()) {
            for (id, _) in &versions {
                symlink(entry.path(), cache.join(format!("{id}{suffix}"))).unwrap();
            }
        }
    }
    versions
}

/// The component with a custom section `v` at its end.
fn version(original: &[u8], number: u8) -> (ModuleId, Bytes) {
    let bytes = [original, &[0, 3, 1, b'v', number]].concat();
    (ModuleId(Sha256::digest(&bytes).into()), bytes.into())
}
