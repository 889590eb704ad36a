//! The context of the handlers.

use std::convert::Infallible;
use std::ops::Deref;
use std::sync::{Arc, OnceLock};

use axum::extract::FromRequestParts;
use axum::http::request;
use bytes::Bytes;
use rkv_metrics::HttpMetrics;
use rkv_net::tls::Certificate;
use rkv_raft::Consensus;
use rkv_types::config::RequestLimits;
use tokio::sync::Semaphore;

use super::route::RouteTable;
use crate::access::{Access, Caller};
use crate::activity::Sampler;
use crate::audit::Audit;
use crate::parts::Parts;
use crate::request::{BodyReader, Listeners};
use crate::settings::{Files, Settings};
use crate::streams::Streams;
use crate::{admin, kv};

/// The maximum number of concurrent scrapes.
pub(crate) const MAX_SCRAPES: usize = 1;

/// The maximum number of listings and exports that a node works on at the same time.
pub(crate) const MAX_READERS: usize = 16;

/// The context of a handler: the node's services, bound to the caller of the request.
#[derive(Debug, Clone)]
pub(crate) struct Api {
    pub(crate) kv: kv::Service,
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

    async fn from_request_parts(head: &mut request::Parts, api: &Self) -> Result<Self, Infallible> {
        let caller: Option<&Caller> = head.extensions.get();
        Ok(Self {
            kv: api.kv.of(caller.cloned().unwrap_or_default()),
            shared: Arc::clone(&api.shared),
        })
    }
}

/// The services and settings that all handlers share.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) machines: Arc<crate::machines::Service>,
    pub(crate) functions: Arc<crate::functions::Service>,
    pub(crate) access: Arc<Access>,
    pub(crate) admin: Arc<admin::Service>,
    pub(crate) limits: RequestLimits,
    pub(crate) bodies: Arc<BodyReader>,
    pub(crate) listeners: Listeners,
    pub(crate) metrics: HttpMetrics,
    /// Limits concurrent scrapes of `/metrics`.
    pub(crate) scrapes: Arc<Semaphore>,
    pub(crate) streams: Streams,
    pub(crate) sampler: Arc<Sampler>,
    pub(crate) consensus: Arc<Consensus>,
    /// `None` to serve without TLS.
    pub(crate) certificate: Option<Arc<Certificate>>,
    pub(crate) audit: Option<Arc<Audit>>,
    pub(crate) report: admin::Report,
    /// The console's files. `None` if the console is turned off.
    pub(crate) console: Option<Files>,
    /// The OpenAPI document, built on first use.
    pub(crate) description: OnceLock<Bytes>,
    /// Limits the threads that read rows.
    pub(crate) readers: Arc<Semaphore>,
    pub(crate) routes: Arc<RouteTable>,
}

impl Api {
    pub(crate) fn new(
        consensus: Arc<Consensus>,
        parts: Parts,
        settings: Settings,
        metrics: HttpMetrics,
        routes: Arc<RouteTable>,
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
        parts
            .admin
            .switches
            .status
            .include(Box::new(report.clone()));
        let shared = Shared {
            machines: parts.machines,
            functions: parts.functions,
            access: parts.access,
            admin: parts.admin,
            bodies: parts.bodies,
            listeners: parts.listeners,
            streams: parts.streams,
            sampler: parts.sampler,
            consensus,
            limits,
            metrics,
            scrapes: Arc::new(Semaphore::new(MAX_SCRAPES)),
            certificate,
            audit,
            report,
            console,
            description: OnceLock::new(),
            readers: Arc::new(Semaphore::new(MAX_READERS)),
            routes,
        };
        Self {
            kv: parts.kv,
            shared: Arc::new(shared),
        }
    }

    /// The sender of the request.
    pub(crate) fn caller(&self) -> &Caller {
        self.kv.caller()
    }
}
