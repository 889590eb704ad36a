//! Flushing the committed id. These tests run without a tokio runtime, as callers may.

use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};

use futures::FutureExt;

use super::*;

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

fn wait<T>(future: impl Future<Output = T>) -> T {
    let waker = Waker::from(Arc::new(Unpark(thread::current())));
    let mut future = pin!(future);
    loop {
        match future.as_mut().poll(&mut Context::from_waker(&waker)) {
            Poll::Ready(output) => return output,
            Poll::Pending => thread::park(),
        }
    }
}

fn append(log: &mut LogStore, range: std::ops::Range<u64>) {
    wait(wait(start(log, entries(1, range)))).unwrap();
}

fn save(log: &mut LogStore, index: u64) {
    wait(log.save_committed(Some(id(1, index)))).unwrap();
}

fn is_flushed(log: &LogStore) -> bool {
    matches!(log.flush_committed().now_or_never(), Some(Ok(())))
}

#[test]
fn a_flushed_committed_id_survives_a_power_failure() {
    let backend = disk();
    let mut log = open(&backend);
    append(&mut log, 0..3);
    // In quick succession: the interval between committed ids does not apply.
    for index in 0..3 {
        save(&mut log, index);
        wait(log.flush_committed()).unwrap();
        let image = backend.power_failure(&mut fastrand::Rng::with_seed(index));
        let mut restarted = open(&TestBackend::holding(image));
        let committed = wait(restarted.read_committed()).unwrap();
        assert_eq!(committed, Some(id(1, index)));
    }
}

#[test]
fn a_flush_writes_nothing_if_the_committed_id_is_durable_or_absent() {
    let backend = disk();
    let mut log = open(&backend);
    assert!(is_flushed(&log), "none was saved");
    append(&mut log, 0..1);
    save(&mut log, 0);
    append(&mut log, 1..2);
    assert!(is_flushed(&log), "it was written with the append");
    save(&mut log, 1);
    wait(log.flush_committed()).unwrap();
    assert!(is_flushed(&log), "it was flushed before");
    log.close().unwrap();
    assert_eq!(log.stats().commits, 3, "two appends and one flush");
    drop(log);

    let mut log = open(&backend);
    assert!(is_flushed(&log), "it was read from the disk");
    assert_eq!(log.stats().commits, 0);
    save(&mut log, 1);
    assert!(is_flushed(&log), "the same id was saved again");
}

#[test]
fn a_flush_waits_for_a_running_write_that_already_includes_the_committed_id() {
    let backend = disk();
    let mut log = open(&backend);
    append(&mut log, 0..1);
    save(&mut log, 0);
    backend.hang();
    let appended = wait(start(&mut log, entries(1, 1..2)));
    backend.await_hanging();
    let mut flush = pin!(log.flush_committed());
    let early = flush.as_mut().now_or_never();
    backend.resume();
    assert!(early.is_none(), "the sync had not ended");
    wait(flush).unwrap();
    wait(appended).unwrap();
    assert_eq!(log.metrics().fsync.get_sample_count(), 2, "the appends");
}

#[test]
fn a_flush_reports_a_failed_write() {
    let backend = disk();
    let mut log = open(&backend);
    append(&mut log, 0..1);
    save(&mut log, 0);
    backend.fail_syncs();
    for _ in 0..2 {
        let result = wait(log.flush_committed());
        assert!(
            matches!(result, Err(StorageError::Latched(_))),
            "{result:?}"
        );
    }
}
