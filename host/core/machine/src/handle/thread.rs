//! The thread of a state machine, which applies its entries and answers its queries.
//!
//! This thread may block, on a long command or on the disk, without delaying anything but its own machine.

use std::io;

use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;
use tokio_util::task::AbortOnDropHandle;

use super::MachineHandle;
use crate::error::MachineError;

/// The most calls of queries that run between two batches of entries.
const QUERY_CALLS_BETWEEN_BATCHES: u32 = 4;

impl MachineHandle {
    /// Starts the thread, which ends with the machine or with `clients`, the runtime of the tasks that wait for replies.
    ///
    /// The thread belongs to the blocking pool of that runtime, so a process that stops waits for the running call. The crash
    /// record would otherwise count the stop as a crash.
    pub(crate) fn start_thread(&self, clients: &Handle) -> io::Result<()> {
        let runtime = Builder::new_current_thread()
            .enable_time()
            .event_interval(QUERY_CALLS_BETWEEN_BATCHES)
            .build()?;
        self.0.runtime.get_or_init(|| runtime.handle().clone());
        // A runtime that shuts down drops its tasks, and with this task the sender.
        let (mut running, shutdown) = oneshot::channel();
        clients.spawn(async move { running.closed().await });
        let machine = self.clone();
        clients.spawn_blocking(move || runtime.block_on(machine.serve(shutdown)));
        Ok(())
    }

    /// Runs queued work and live queries until the machine or the node has stopped.
    async fn serve(self, shutdown: oneshot::Receiver<()>) {
        let queued = async {
            loop {
                while self.work().await {
                    tokio::task::yield_now().await;
                }
                if !self.is_alive() {
                    return;
                }
                self.0.queue.more.notified().await;
            }
        };
        tokio::select! {
            biased;
            _ = shutdown => {}
            () = queued => {}
            _ = self.rerun_live_queries() => {}
        }
        self.0.published.live.close();
        self.0.published.has_ended.send_replace(true);
    }

    /// Runs `call` on the machine's thread, if there is one. A call whose caller has gone does not begin.
    pub(super) async fn on_own_thread<R: Send + 'static>(
        &self,
        call: impl Future<Output = Result<R, MachineError>> + Send + 'static,
    ) -> Result<R, MachineError> {
        let Some(runtime) = self.0.runtime.get() else {
            return call.await;
        };
        let called = AbortOnDropHandle::new(runtime.spawn(call)).await;
        called.unwrap_or(Err(MachineError::Ended))
    }

    /// Runs `reply`, which wakes the clients of a batch, among these clients. Waking each from here could wake their thread
    /// once for each.
    pub(super) fn among_clients(&self, reply: impl FnOnce() + Send + 'static) {
        match &self.0.neighbourhood.clients {
            Some(clients) => drop(clients.spawn(async { reply() })),
            None => reply(),
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use rkv_map::Flushing;
    use rkv_storage::{DataDir, Database, LogFile, LogLimits, LogStore};
    use rkv_wasm::Engine;

    use super::*;
    use crate::{Machines, NodeMemory, Pace, Stores};

    #[test]
    fn the_shutdown_of_the_runtime_ends_the_thread_and_waits_for_it() {
        let folder = tempfile::tempdir().unwrap();
        let dir = DataDir::open(folder.path()).unwrap();
        let database = Database::open_for_node(&dir).unwrap();
        let file = LogFile::open(&dir, &database).unwrap();
        let log = LogStore::open(file, LogLimits::DEFAULT).unwrap();
        let (each, total) = (u64::MAX, u64::MAX);
        let host = (Engine::new(None).unwrap(), NodeMemory { each, total });
        let stores = Stores::open(&dir, host, &database, &log, Flushing::ByHand).unwrap();
        let runtime = Builder::new_multi_thread().build().unwrap();
        let machines = runtime.block_on(async { Machines::open(stores, Pace::Threads).unwrap() });
        let main = machines.main();

        let thread = || async { Ok(std::thread::current().id()) };
        let own = runtime.block_on(main.on_own_thread(thread())).unwrap();
        assert_ne!(own, std::thread::current().id());
        assert!(main.ended().now_or_never().is_none());

        drop(runtime);
        assert!(main.ended().now_or_never().is_some());
        let late = futures::executor::block_on(main.on_own_thread(thread()));
        assert!(matches!(late, Err(MachineError::Ended)));
    }
}
