//! REST: translates between HTTP and the services.

mod activation;
mod backup;
mod browse;
mod browser;
mod certificates;
mod check;
mod commands;
mod console;
mod cors;
mod end_users;
mod etcd_health;
mod events;
mod export;
mod functions;
#[doc(hidden)]
pub(crate) mod fuzz;
mod health;
mod history;
mod identity;
mod join;
mod json;
mod keys;
mod layers;
mod leader;
mod leases;
mod lists;
mod live;
mod machines;
mod members;
mod metrics;
mod modules;
mod openapi;
mod operator;
mod options;
mod parameters;
mod previous;
mod route;
mod routes;
mod rows;
mod socket;
mod state;
mod status;
mod tables;
mod txn;
mod users;
mod watch;
mod whoami;

use std::convert::Infallible;
use std::ops::Deref;
use std::sync::{Arc, OnceLock};

use axum::Router;
use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::middleware::from_fn_with_state;
use bytes::Bytes;
use tokio::sync::Semaphore;

use crate::access::{Access, Caller};
use crate::audit::{self, Audit};
use crate::request::{BodyReader, Listeners};
use crate::services::Services;
use crate::settings::{Files, Settings};
use crate::streams::Streams;
use crate::{admin, kv};
use browser::BrowserGuard;
use layers::Gate;
use rkv_metrics::HttpMetrics;
use rkv_net::tls::Certificate;
use rkv_raft::Consensus;
use rkv_types::config::RequestLimits;

/// The context of a handler: the node's services, bound to the caller of the request.
#[derive(Debug, Clone)]
pub(crate) struct Api {
    kv: kv::Service,
    shared: Arc<Shared>,
}

impl Deref for Api {
    type Target = Shared;

    fn deref(&self) -> &Shared {
        &self.shared
    }
}

impl FromRequestParts<Self> for Api {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, api: &Self) -> Result<Self, Infallible> {
        let caller: Option<&Caller> = parts.extensions.get();
        Ok(Self {
            kv: api.kv.of(caller.cloned().unwrap_or_default()),
            shared: Arc::clone(&api.shared),
        })
    }
}

/// What all handlers share.
#[derive(Debug)]
pub(crate) struct Shared {
    machines: Arc<crate::machines::Service>,
    functions: Arc<crate::functions::Service>,
    access: Arc<Access>,
    admin: Arc<admin::Service>,
    limits: RequestLimits,
    bodies: Arc<BodyReader>,
    listeners: Listeners,
    metrics: HttpMetrics,
    /// Limits concurrent scrapes of `/metrics`.
    scrapes: Arc<Semaphore>,
    streams: Streams,
    consensus: Arc<Consensus>,
    /// `None` to serve without TLS.
    certificate: Option<Arc<Certificate>>,
    audit: Option<Arc<Audit>>,
    report: admin::Report,
    /// The console's files. `None` if the console is turned off.
    console: Option<Files>,
    /// The OpenAPI document, built on first use.
    description: OnceLock<Bytes>,
    readers: rows::Readers,
}

impl Api {
    pub(crate) fn new(
        consensus: Arc<Consensus>,
        services: Services,
        settings: Settings,
        metrics: HttpMetrics,
    ) -> Self {
        let Settings {
            limits,
            certificate,
            audit,
            console,
            ..
        } = settings;
        let report = admin::Report {
            consensus: Arc::downgrade(&consensus),
            metrics: metrics.clone(),
            audit: audit.clone(),
        };
        consensus.status.include(Box::new(report.clone()));
        let shared = Shared {
            machines: services.machines,
            functions: services.functions,
            access: services.access,
            admin: services.admin,
            bodies: services.bodies,
            listeners: services.listeners,
            streams: services.streams,
            consensus,
            limits,
            metrics,
            scrapes: Arc::new(Semaphore::new(metrics::MAX_SCRAPES)),
            certificate,
            audit,
            report,
            console,
            description: OnceLock::new(),
            readers: rows::Readers::default(),
        };
        Self {
            kv: services.kv,
            shared: Arc::new(shared),
        }
    }

    /// The sender of the request.
    fn caller(&self) -> &Caller {
        self.kv.caller()
    }
}

/// The REST routes and the routes in `etcd`, behind the middleware that every request passes through.
pub(crate) fn router(api: Api, etcd: Router, hosts: Vec<String>) -> Router {
    let (router, table) = routes::routes();
    let gate = Gate {
        metrics: api.metrics.clone(),
        browsers: BrowserGuard::new(hosts),
        node: Some(Arc::clone(&api.consensus.node)),
        access: Some(Arc::clone(&api.access)),
        table,
    };
    let layer = from_fn_with_state(Arc::new(gate), layers::pass);
    let audit = api.audit.clone();
    let router = router.with_state(api).merge(etcd).layer(layer);
    match audit {
        Some(audit) => router.layer(from_fn_with_state(audit, audit::record)),
        None => router,
    }
}
