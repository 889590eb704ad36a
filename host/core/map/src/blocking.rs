//! Keeps waits for the disk off the workers of the async runtime.

use tokio::runtime::{Handle, RuntimeFlavor};

/// Runs `work`, which may wait for a disk. On a worker of the runtime, first hands the worker's other tasks to another thread,
/// so that a node whose disk hangs still answers its peers and its probes. Nested calls cost next to nothing.
///
/// The types that own files call this themselves, because the status and other readers reach them on a worker.
pub fn blocking<T>(work: impl FnOnce() -> T) -> T {
    match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) => tokio::task::block_in_place(work),
        _ => work(),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::channel;
    use std::time::Duration;

    use tokio::runtime::Builder;

    use super::*;

    #[test]
    fn a_blocking_call_does_not_starve_other_tasks_on_a_single_worker_runtime() {
        let runtime = Builder::new_multi_thread().worker_threads(1).build();
        let runtime = runtime.unwrap();
        let waiting = runtime.spawn(async {
            let (sender, receiver) = channel();
            Handle::current().spawn(async move { sender.send(()) });
            blocking(|| receiver.recv_timeout(Duration::from_secs(60)))
        });
        assert_eq!(runtime.block_on(waiting).unwrap(), Ok(()));
    }

    #[test]
    fn a_blocking_call_works_on_a_current_thread_runtime_and_without_a_runtime() {
        let runtime = Builder::new_current_thread().build().unwrap();
        assert_eq!(runtime.block_on(async { blocking(|| 1) }), blocking(|| 1));
    }
}
