//! Puts the gate before a handler.
//!
//! axum's own middleware would wrap each route in a second route, and clone and box both for every request.

use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};

use axum::Router;
use axum::extract::Request;
use axum::response::Response;
use axum::routing::Route;
use futures::future::BoxFuture;
use tower::Service;
use tower::layer::layer_fn;

use super::passage::{Gate, pass};
use crate::request::{Answer, Handler};

/// A handler behind the gate.
#[derive(Clone)]
pub(crate) struct Gated(Arc<Parts<Handler>>);

struct Parts<N: ?Sized> {
    gate: Arc<Gate>,
    next: N,
}

impl Gate {
    pub(crate) fn before(
        self: &Arc<Self>,
        next: impl Fn(Request) -> Answer + Send + Sync + 'static,
    ) -> Gated {
        let gate = Arc::clone(self);
        Gated(Arc::new(Parts { gate, next }))
    }

    /// Puts the gate before all routes of a router, and before its fallback.
    pub(crate) fn before_all(self: &Arc<Self>, router: Router) -> Router {
        let gate = Arc::clone(self);
        router.layer(layer_fn(move |route: Route| {
            gate.before(move |request| {
                // A route is always ready.
                let called = route.clone().call(request);
                Box::pin(futures::FutureExt::map(called, |Ok(response)| response))
            })
        }))
    }
}

impl Service<Request> for Gated {
    type Response = Response;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request) -> Self::Future {
        let parts = Arc::clone(&self.0);
        Box::pin(async move { Ok(pass(&parts.gate, request, &parts.next).await) })
    }
}
