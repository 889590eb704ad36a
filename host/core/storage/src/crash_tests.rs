//! Tests every file operation of a data directory: it fails, or the process is killed or the power
//! fails after it. What was acknowledged must be there afterwards, and unfinished files must not be
//! used.

use std::path::Path;

use fastrand::Rng;
use node::Node;

use super::testing::{Fault, TestBackend, TestFiles, seeds};
use super::{Database, LogFile, LogLimits, LogStore, StorageError};

mod node;

/// The number of random outcomes that are tried for each power failure.
const IMAGES: u64 = 8;

#[test]
fn a_new_database_is_created_atomically() {
    check_atomic_creation("node.redb", |files, path| {
        Database::open_in(files, path).map(drop)
    });
}

#[test]
fn a_new_log_is_created_atomically() {
    let database = Database::with_backend(TestBackend::default()).unwrap();
    check_atomic_creation("log.wal", |files, path| {
        let file = LogFile::open_in(files, path, &database)?;
        LogStore::open(file, LogLimits::DEFAULT).map(drop)
    });
}

/// Lets the power fail at every operation while a file is created.
fn check_atomic_creation(name: &str, open: impl Fn(&TestFiles, &Path) -> Result<(), StorageError>) {
    let open = |files: &TestFiles| open(files, &files.root().join(name));
    for operations in 0.. {
        let files = TestFiles::new();
        files.arm(operations, Fault::Power);
        let opened = open(&files);
        if files.fired().is_none() {
            assert!(operations > 3, "{operations}");
            return opened.unwrap();
        }
        opened.unwrap_err();
        for seed in seeds(IMAGES) {
            let found = files.power_failure(&mut Rng::with_seed(seed));
            if let Err(error) = open(&found) {
                panic!("operation {operations}, seed {seed}: {error}");
            }
            let temp = found.root().join(name).with_extension("tmp");
            assert!(!temp.exists());
        }
        // After a kill the next process relies on the file, so its name must be durable.
        let files = files.kill();
        open(&files).unwrap();
        for seed in seeds(IMAGES) {
            let found = files.power_failure(&mut Rng::with_seed(seed));
            let there = found.root().join(name).exists();
            assert!(there, "operation {operations}, seed {seed}");
        }
    }
}

#[test]
fn acknowledged_data_survives_a_power_failure_at_any_operation() {
    every_operation(Fault::Power, |node| {
        node.run_until_failure();
        node.power_failures();
    });
}

/// The next process sees data that the killed one had not synced. It must sync what it relies on.
#[test]
fn data_read_after_a_process_restart_survives_a_power_failure() {
    every_operation(Fault::Power, |node| {
        node.run_until_failure();
        node.restart();
        node.power_failures();
    });
}

/// This includes the name of the data directory itself.
#[test]
fn data_that_a_restarted_node_writes_survives_a_power_failure() {
    every_operation(Fault::Power, |node| {
        node.run_until_failure();
        node.restart();
        node.put(b"third module").unwrap();
        node.power_failures();
    });
}

#[test]
fn an_operation_retried_after_an_io_error_survives_a_power_failure() {
    for fault in [Fault::Once, Fault::Full] {
        every_operation(fault, |node| {
            let failed = node.run_until_failure();
            node.files.repair();
            failed.map_or(Ok(()), |step| step(node)).unwrap();
            node.power_failures();
        });
    }
}

#[test]
fn a_failed_operation_can_be_repeated() {
    for fault in [Fault::Once, Fault::Full] {
        every_operation(fault, |node| {
            node.run_all();
            node.power_failures();
        });
    }
}

#[test]
fn acknowledged_data_survives_a_failed_operation() {
    every_operation(Fault::Once, |node| {
        node.run_until_failure();
        node.restart();
        node.power_failures();
    });
}

/// Proves that the tests above can fail.
#[test]
fn the_crash_test_detects_a_disk_that_ignores_syncs() {
    let mut node = Node::new("a disk that ignores syncs".to_owned());
    node.files.lie();
    node.run_until_failure();
    let caught = |seed: &u64| {
        let left = node.files.power_failure(&mut Rng::with_seed(*seed));
        node.compare(&left).is_err()
    };
    let caught = (0..20).filter(caught).count();
    assert!(caught >= 10, "{caught} of 20");
}

/// Runs `story` once for each operation at which the fault can happen.
fn every_operation(fault: Fault, story: impl Fn(&mut Node)) {
    for operations in 0.. {
        let mut node = Node::new(format!("{fault:?} at operation {operations}"));
        node.files.arm(operations, fault);
        story(&mut node);
        if !node.failed {
            assert!(operations > 100, "{operations}");
            return;
        }
    }
}
