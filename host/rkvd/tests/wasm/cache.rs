//! The folder of compiled modules, and the other ways in which an engine avoids compiling.

use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs, thread};

use rkv_wasm::{Engine, EngineError, MAX_MODULE_BYTES, ModuleError, Precompiled};
use tempfile::TempDir;

use crate::kit::guest;

/// Loads `wasm` with an engine that has just started, and says whether it had to compile.
fn compiles(dir: &Path, wasm: &[u8]) -> bool {
    let engine = Engine::new(Some(dir.to_owned())).expect("an engine");
    engine
        .load(wasm, MAX_MODULE_BYTES)
        .expect("the module is good");
    engine.compilations() == 1
}

fn entries(dir: &Path) -> Vec<PathBuf> {
    fs::read_dir(dir)
        .expect("the folder")
        .map(|entry| entry.expect("an entry").path())
        .collect()
}

fn only_entry(dir: &Path) -> PathBuf {
    let entries = entries(dir);
    assert_eq!(entries.len(), 1, "{entries:?}");
    entries[0].clone()
}

#[test]
fn a_module_is_compiled_once() {
    let dir = TempDir::new().expect("a folder");
    let (one, two) = (guest(&[]), guest(&[("apply", "unreachable")]));
    assert!(compiles(dir.path(), &one));
    assert!(!compiles(dir.path(), &one));
    assert!(
        compiles(dir.path(), &two),
        "another module is another entry"
    );
    assert_eq!(entries(dir.path()).len(), 2);
}

#[test]
fn scripts_that_are_loaded_at_the_same_time_compile_their_interpreter_once() {
    let engine = &Engine::new(None).expect("an engine");
    let interpreter = guest(&[]);
    thread::scope(|threads| {
        for script in [b"a", b"b", b"c"] {
            let wasm = [&interpreter[..], &b"\0\x0c\x0arkv:script"[..], &script[..]].concat();
            threads.spawn(move || {
                // The guest is no real interpreter, which shows only after it is compiled.
                let loaded = engine.load(&wasm, MAX_MODULE_BYTES);
                assert!(matches!(loaded, Err(ModuleError::BadDescription(_))));
            });
        }
    });
    assert_eq!(engine.compilations(), 1);
}

/// Runs itself again, in a stripped copy of this program that has the native code.
#[test]
fn a_module_precompiled_into_the_executable_is_not_compiled_again() {
    const IN_COPY: &str = "PRECOMPILED_COPY";
    #[cfg(target_arch = "x86_64")]
    let fits = std::arch::is_x86_feature_detected!("avx2");
    #[cfg(not(target_arch = "x86_64"))]
    let fits = true;
    let dir = TempDir::new().expect("a folder");
    let wasm = guest(&[]);
    if env::var_os(IN_COPY).is_some() {
        assert_eq!(compiles(dir.path(), &wasm), !fits);
        assert_eq!(entries(dir.path()).len(), 1, "kept for the next release");
        assert!(compiles(dir.path(), &guest(&[("apply", "unreachable")])));
        return;
    }
    let Precompiled { section, code } = Precompiled::of(&wasm).expect("the module is good");
    let (file, copy) = (dir.path().join("code"), dir.path().join("copy"));
    fs::write(&file, code).expect("a file");
    let run = |command: &mut Command| {
        let output = command.output().expect("the program starts");
        assert!(output.status.success(), "{output:?}");
        String::from_utf8_lossy(&output.stdout).into_owned()
    };
    run(Command::new("objcopy")
        .arg(format!("--add-section={section}={}", file.display()))
        .arg(env::current_exe().expect("this program"))
        .arg(&copy));
    run(Command::new("strip").arg(&copy));
    let name = "a_module_precompiled_into_the_executable_is_not_compiled_again";
    let report = run(Command::new(&copy).arg(name).env(IN_COPY, "1"));
    assert!(report.contains("1 passed"), "{report}");
}

#[test]
fn a_damaged_entry_is_rebuilt() {
    let dir = TempDir::new().expect("a folder");
    let wasm = guest(&[]);
    assert!(compiles(dir.path(), &wasm));
    let path = only_entry(dir.path());
    let good = fs::read(&path).expect("the entry");
    let mut flipped = good.clone();
    flipped[good.len() / 2] ^= 1;
    for damaged in [&flipped[..], &good[..good.len() / 2], &good[..10], b""] {
        fs::write(&path, damaged).expect("the entry can be damaged");
        assert!(compiles(dir.path(), &wasm), "{} bytes", damaged.len());
        assert_eq!(fs::read(&path).expect("the entry").len(), good.len());
        assert!(!compiles(dir.path(), &wasm), "the entry is good again");
    }
}

#[test]
fn cache_entries_of_other_engine_versions_are_kept_but_their_temp_files_are_removed() {
    let dir = TempDir::new().expect("a folder");
    let wasm = guest(&[]);
    assert!(compiles(dir.path(), &wasm));
    let ours = only_entry(dir.path());
    let id = "00".repeat(32);
    let other = dir.path().join(format!("{id}-47.0.0-0000000000000000"));
    let (complete, unfinished) = (
        other.with_added_extension("cwasm"),
        other.with_added_extension("0.tmp"),
    );
    for copy in [&complete, &unfinished] {
        fs::copy(&ours, copy).expect("copy");
    }
    assert!(!compiles(dir.path(), &wasm));
    assert!(complete.exists() && !unfinished.exists());
}

#[test]
fn the_cache_folder_and_its_entries_are_accessible_only_to_their_owner() {
    let dir = TempDir::new().expect("a folder");
    let cache = dir.path().join("compiled");
    fs::create_dir(&cache).expect("a folder");
    fs::set_permissions(&cache, fs::Permissions::from_mode(0o777)).expect("open to all");
    assert!(compiles(&cache, &guest(&[])));
    let mode = |path: &Path| fs::metadata(path).expect("metadata").permissions().mode() & 0o777;
    assert_eq!(mode(&cache), 0o700);
    assert_eq!(mode(&only_entry(&cache)), 0o600);
}

#[test]
fn the_cache_keeps_at_most_32_entries() {
    let dir = TempDir::new().expect("a folder");
    let engine = Engine::new(Some(dir.path().to_owned())).expect("an engine");
    for n in 0..34 {
        let wasm = guest(&[("apply", &format!("(drop (i32.const {n}))"))]);
        engine
            .load(&wasm, MAX_MODULE_BYTES)
            .expect("the module is good");
    }
    assert_eq!(entries(dir.path()).len(), 32);
}

#[test]
fn an_uncreatable_cache_folder_gives_an_error_with_its_path() {
    let dir = TempDir::new().expect("a folder");
    let file = dir.path().join("file");
    fs::write(&file, b"").expect("a file");
    let error = Engine::new(Some(file.join("compiled"))).expect_err("no engine");
    assert!(matches!(&error, EngineError::CacheDir { path, .. } if path.starts_with(&file)));
    assert!(error.to_string().contains("compiled"), "{error}");
}
