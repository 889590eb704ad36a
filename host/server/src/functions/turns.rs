//! Runs the call of an end user or a visitor when it is its turn.

use std::sync::Arc;

use futures::future::BoxFuture;
use rkv_raft::RaftMachine;
use tokio::sync::OwnedSemaphorePermit;

use super::{Call, Service};
use crate::access::Entered;
use crate::request::Problem;

impl Service {
    /// Waits until an end user or a visitor may run a function, and lets the machine charge its fuel.
    pub(crate) async fn turn(
        &self,
        entered: &Entered,
        machine: &RaftMachine,
        function: &str,
    ) -> Result<OwnedSemaphorePermit, Problem> {
        let limits = &self.access.limits;
        let turn = limits.turn(entered, function).await?;
        if let Some(calls) = &machine.handle.view().calls {
            calls.charge_to(|| Arc::clone(limits) as _);
        }
        Ok(turn)
    }

    pub(super) async fn in_turn<T, F>(
        self: &Arc<Self>,
        call: Call,
        work: impl FnOnce(Arc<Self>, Call) -> F,
    ) -> Result<T, Problem>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, Problem>> + Send + 'static,
    {
        let Some(entered) = &call.entered else {
            return work(Arc::clone(self), call).await;
        };
        let turn = self.turn(entered, &call.machine, &call.name).await?;

        let work = work(Arc::clone(self), call);
        let work: BoxFuture<'static, _> = Box::pin(async move {
            let _turn = turn;
            work.await
        });
        let mut running = Running {
            service: self,
            call: None,
        };
        let outcome = running.call.insert(work).await;
        running.call.take();
        outcome
    }
}

/// Finishes a call whose client has hung up. The machine runs it anyway, so it must keep its turn.
struct Running<'a, T: Send + 'static> {
    service: &'a Service,
    call: Option<BoxFuture<'static, T>>,
}

impl<T: Send + 'static> Drop for Running<'_, T> {
    fn drop(&mut self) {
        if let Some(call) = self.call.take()
            && !std::thread::panicking()
        {
            let tasks = &self.service.consensus.node.tasks;
            tasks.spawn("abandoned-call", async move {
                call.await;
            });
        }
    }
}
