//! The thread of a state machine, which applies its entries and answers its queries.
//!
//! This thread may block, on a long command or on the disk, without delaying anything but its own machine.

use std::io;
use std::pin::pin;

use rkv_wasm::{THREAD_STACK_BYTES, mark_guest_stack};
use tokio::runtime::{Builder, Handle};
use tokio_util::task::AbortOnDropHandle;

use super::MachineHandle;
use crate::error::MachineError;

/// The most calls of queries that run between two batches of entries.
const QUERY_CALLS_BETWEEN_BATCHES: u32 = 4;

/// The runtimes between which a machine passes its work.
#[derive(Debug)]
pub(super) struct Runtimes {
    /// Runs on the machine's thread.
    own: Handle,
    /// Runs the tasks that wait for replies.
    clients: Handle,
}

impl MachineHandle {
    /// Starts the thread, which ends with the machine. The tasks that wait for replies run on `clients`.
    pub(crate) fn start_thread(&self, clients: Handle) -> io::Result<()> {
        let runtime = Builder::new_current_thread()
            .enable_time()
            .event_interval(QUERY_CALLS_BETWEEN_BATCHES)
            .build()?;
        let own = runtime.handle().clone();
        self.0.runtimes.get_or_init(|| Runtimes { own, clients });
        let machine = self.clone();
        let thread = std::thread::Builder::new()
            .name("rkv-machine".to_owned())
            .stack_size(THREAD_STACK_BYTES);
        let started = thread.spawn(move || {
            mark_guest_stack();
            runtime.block_on(machine.serve());
        });
        started.map(drop)
    }

    /// Runs queued work and live queries until the machine has stopped.
    async fn serve(self) {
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
        futures::future::select(pin!(queued), pin!(self.rerun_live_queries())).await;
        self.0.published.live.close();
        self.0.published.has_ended.send_replace(true);
    }

    /// Runs `call` on the machine's thread, if there is one. A call whose caller has gone does not begin.
    pub(super) async fn on_own_thread<R: Send + 'static>(
        &self,
        call: impl Future<Output = Result<R, MachineError>> + Send + 'static,
    ) -> Result<R, MachineError> {
        let Some(runtimes) = self.0.runtimes.get() else {
            return call.await;
        };
        let called = AbortOnDropHandle::new(runtimes.own.spawn(call)).await;
        called.unwrap_or(Err(MachineError::Ended))
    }

    /// Runs `reply`, which wakes the clients of a batch, among these clients. Waking each from here could wake their thread
    /// once for each.
    pub(super) fn among_clients(&self, reply: impl FnOnce() + Send + 'static) {
        match self.0.runtimes.get() {
            Some(runtimes) => drop(runtimes.clients.spawn(async { reply() })),
            None => reply(),
        }
    }
}
