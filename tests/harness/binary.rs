//! Finds the daemon under test.

use std::env;
use std::ffi::OsString;
use std::path::{Path, PathBuf};

use rkv_guest_tools::profile_folder;

/// Environment variable with the path of another daemon to test.
const OVERRIDE: &str = "RKVD";

/// Builds the daemons and the tests.
const BUILD: &str = "hack/test.sh --build";

/// The path of `rkvd`: `$RKVD`, else the one in the target folder of this test.
///
/// # Panics
///
/// If there is none. The message says how to build it.
pub fn rkvd() -> PathBuf {
    let test = env::current_exe().expect("a running test has a path");
    locate(&test, env::var_os(OVERRIDE)).unwrap_or_else(|missing| panic!("{missing}"))
}

fn locate(test: &Path, chosen: Option<OsString>) -> Result<PathBuf, String> {
    let built = || Some(profile_folder(test)?.join("rkvd"));
    let path = chosen.map(PathBuf::from).or_else(built).unwrap_or_default();
    if path.is_file() {
        Ok(path)
    } else {
        Err(format!(
            "no daemon at '{}': run `{BUILD}` first, or set {OVERRIDE} to the path of rkvd",
            path.display()
        ))
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn rkvd_is_found_in_the_directory_of_the_executable_or_its_parent() {
        let target = tempfile::tempdir().expect("a folder");
        let daemon = target.path().join("rkvd");
        fs::write(&daemon, "").expect("write");
        for test in ["deps/api-0123", "rkv-robustness"] {
            let found = locate(&target.path().join(test), None);
            assert_eq!(found, Ok(daemon.clone()));
        }
    }

    #[test]
    fn an_environment_variable_overrides_the_path_of_rkvd() {
        let other = tempfile::NamedTempFile::new().expect("a file");
        let found = locate(Path::new("/nowhere/deps/api"), Some(other.path().into()));
        assert_eq!(found, Ok(other.path().to_owned()));
    }

    #[test]
    fn a_missing_daemon_says_how_to_build_it() {
        let missing = locate(Path::new("/nowhere/deps/api"), None).expect_err("nothing there");
        assert!(missing.contains("/nowhere/rkvd") && missing.contains(BUILD));
    }
}
