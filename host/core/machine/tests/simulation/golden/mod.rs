//! Checks the replies, digests and snapshot bytes of a fixed log against golden files, for each log version.
//!
//! Nodes of different releases compare digests, and several error texts of the host are hashed into them. If one of these
//! tests fails for a released log version, the change would quarantine nodes during a rolling upgrade. Put the change
//! behind a new log version.
//!
//! The two modules are builds of `tests/guests/rows` and `tests/guests/rows-stored` from commit 0b9493d. They are never
//! rebuilt: snapshots contain their bytes, and another compiler would change their fuel.

mod log;
mod texts;

use std::ops::RangeInclusive;
use std::path::Path;
use std::{env, fs, thread};

use rkv_guest_tools::link_compiled;
use rkv_wasm::{Engine, THREAD_STACK_BYTES, mark_guest_stack};
use rkv_wire::versions;

use log::Log;

/// The newest log version of a released commit. The files up to this version must never change.
const RELEASED: u32 = 12;

fn compare_all(versions: RangeInclusive<u32>) {
    let run = move || {
        mark_guest_stack();
        let cache = tempfile::tempdir().unwrap();
        link_compiled(cache.path());
        let engine = Engine::new(Some(cache.path().to_owned())).unwrap();
        versions.for_each(|version| compare(version, &engine));
    };
    let builder = thread::Builder::new().stack_size(THREAD_STACK_BYTES);
    builder.spawn(run).unwrap().join().unwrap();
}

fn compare(version: u32, engine: &Engine) {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/simulation/golden");
    let path = folder.join(format!("version-{version}.txt"));
    let found = Log::transcript(version, engine);
    let found = found.unwrap_or_else(|reason| panic!("version {version}: {reason:#}"));
    if version > RELEASED && env::var_os("RKV_WRITE_GOLDEN").is_some() {
        fs::write(&path, &found).unwrap();
    }
    let expected = fs::read_to_string(&path).unwrap_or_default();
    let advice = if version > RELEASED {
        "this version is not released: RKV_WRITE_GOLDEN=1 writes the file again"
    } else {
        "this version is released, and its results must not change"
    };
    for (found, expected) in found.lines().zip(expected.lines()) {
        assert_eq!(found, expected, "{}: {advice}", path.display());
    }
    assert_eq!(found.len(), expected.len(), "{}: {advice}", path.display());
}

#[test]
fn log_versions_up_to_5_match_their_golden_results() {
    compare_all(versions::FIRST_LOG..=5);
}

#[test]
fn log_versions_6_and_7_match_their_golden_results() {
    compare_all(6..=7);
}

#[test]
fn log_versions_from_8_on_match_their_golden_results() {
    compare_all(8..=versions::newest_log());
}
