//! REST: translates between HTTP and the layers below.
//!
//! Each row imports only from the rows below it:
//!
//! | module | job |
//! | --- | --- |
//! | [`routes`] | collects the routes, which each folder of handlers lists in its `routes.rs` |
//! | [`openapi`] | describes these routes |
//! | [`batch`] | the handler of batches, for the store, services and other modules |
//! | [`services`], [`cluster`] | the handlers of services, and of members, health and users |
//! | [`store`], [`machines`] | the handlers of keys, and of state machines and switches |
//! | [`gate`] | the middleware that every request passes through |
//! | [`common`] | the handlers' context, extractors and formats |

mod batch;
mod cluster;
mod common;
#[doc(hidden)]
pub(crate) mod fuzz;
mod gate;
mod machines;
mod openapi;
mod routes;
mod services;
mod store;

use std::sync::Arc;

use axum::Router;
use axum::middleware::from_fn_with_state;
use rkv_metrics::HttpMetrics;
use rkv_raft::Consensus;

use crate::audit;
use crate::parts::Parts;
use crate::request::GrpcService;
use crate::settings::Settings;
use common::Api;
use gate::Gate;
use gate::browser::BrowserGuard;

/// The REST routes, the gRPC services and the routes of etcd's gateway, behind the gate.
pub(crate) fn router(
    consensus: Arc<Consensus>,
    parts: Parts,
    settings: Settings,
    metrics: HttpMetrics,
    (grpc, gateway): (Vec<GrpcService>, Router),
) -> Router {
    let (handlers, table) = routes::routes();
    let table = Arc::new(table);
    let gate = Gate {
        metrics: metrics.clone(),
        browsers: BrowserGuard::new(settings.hosts.clone()),
        node: Some(Arc::clone(&consensus.node)),
        access: Some(Arc::clone(&parts.access)),
        table: Arc::clone(&table),
        sampler: Arc::clone(&parts.sampler),
        refuses_other_hosts: settings.refuses_other_hosts,
    };
    let gate = Arc::new(gate);
    let audit = settings.audit.clone();
    let api = Api::new(consensus, parts, settings, metrics, table);
    let mut router = handlers.behind(&gate, &api).merge(gate.before_all(gateway));
    for (path, handler) in grpc {
        router = router.route_service(&path, gate.before(move |request| handler(request)));
    }
    match audit {
        Some(audit) => router.layer(from_fn_with_state(audit, audit::record)),
        None => router,
    }
}
