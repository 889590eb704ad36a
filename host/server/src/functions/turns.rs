//! Runs the call of an end user or a visitor when it is its turn, and charges the caller for an endless loop.

use futures::future::BoxFuture;

use super::Service;
use crate::access::Caller;
use crate::request::Problem;

pub(super) async fn in_turn<T: Send + 'static>(
    service: &Service,
    caller: &Caller,
    call: impl Future<Output = Result<T, Problem>> + Send + 'static,
) -> Result<T, Problem> {
    let Some(turn) = service.access.limits.turn(caller).await? else {
        return call.await;
    };
    let charged: BoxFuture<'static, Result<T, Problem>> = Box::pin(async move {
        let outcome = call.await;
        if outcome.as_ref().is_err_and(Problem::is_costly) {
            turn.charge();
        }
        outcome
    });
    let mut running = Running {
        service,
        call: None,
    };
    let outcome = running.call.insert(charged).await;
    running.call.take();
    outcome
}

/// Finishes a call whose client has hung up. The machine runs it anyway, so it must keep its turn and be charged.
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
