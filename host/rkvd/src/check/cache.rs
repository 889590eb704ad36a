//! The user's cache of compiled modules, so that a module, or the interpreter of all scripts, is compiled only once.

use std::env;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rkv_wasm::{Engine, EngineError};

/// An engine with the cache in `$XDG_CACHE_HOME/rkv/compiled`, or without a cache if that folder cannot be used.
pub(crate) fn engine() -> Result<Engine, EngineError> {
    let named = env::var_os("XDG_CACHE_HOME").map(PathBuf::from);
    let caches = named.filter(|path| path.is_absolute());
    let caches = caches.or_else(|| Some(env::home_dir()?.join(".cache")));
    let user = rustix::process::geteuid().as_raw();
    let folder = caches.map(|caches| caches.join("rkv/compiled"));
    Engine::new(folder.filter(|folder| is_private(folder, user))).or_else(|_| Engine::new(None))
}

/// Whether the way to `folder` is closed to other users. The cache holds native code, and under `sudo` the home folder may
/// be that of another user.
fn is_private(folder: &Path, user: u32) -> bool {
    const OTHERS_WRITE: u32 = 0o002;
    const STICKY: u32 = 0o1000;
    let mut existing = folder
        .ancestors()
        .filter_map(|folder| folder.metadata().ok());
    existing.all(|metadata| {
        [0, user].contains(&metadata.uid())
            && metadata.mode() & (OTHERS_WRITE | STICKY) != OTHERS_WRITE
    })
}

#[cfg(test)]
mod tests {
    use std::fs::{Permissions, set_permissions};
    use std::os::unix::fs::{PermissionsExt, chown};

    use super::*;

    #[test]
    fn a_folder_that_another_user_can_replace_is_not_used() {
        let home = tempfile::tempdir().unwrap();
        // Only root can give the folder away, and only root needs to.
        let _ = chown(home.path(), Some(4321), None);
        let owner = home.path().metadata().unwrap().uid();
        let folder = home.path().join("rkv/compiled");
        assert!(is_private(&folder, owner));
        assert!(!is_private(&folder, 0));
        set_permissions(home.path(), Permissions::from_mode(0o777)).unwrap();
        assert!(!is_private(&folder, owner));
    }
}
