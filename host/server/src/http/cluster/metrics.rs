//! `/metrics`, in Prometheus' text format.

use std::sync::Arc;
use std::time::Duration;

use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};

use crate::access::open_warning;
use crate::http::common::Api;
use crate::http::common::api::MAX_SCRAPES;
use crate::request::Problem;
use rkv_kv_api::StatusAnswer;
use rkv_metrics::{Page, write_process};
use rkv_raft::NodeStatus;

/// How long a scrape waits for another one to finish. Two Prometheus servers may scrape at the same time.
const SCRAPE_TIMEOUT: Duration = Duration::from_secs(1);

/// How long a scrape waits for the store. The other metrics are needed most when the store is stuck.
const STORE_TIMEOUT: Duration = Duration::from_millis(500);

pub(crate) async fn scrape(api: Api) -> Result<Response, Problem> {
    // Before the permit, so that a scrape that hangs on the volume does not keep later scrapes out.
    let status = api.admin.status.node();
    let store = tokio::time::timeout(STORE_TIMEOUT, api.kv.figures()).await;
    let permit = Arc::clone(&api.scrapes).acquire_owned();
    let permit = tokio::time::timeout(SCRAPE_TIMEOUT, permit).await;
    let permit = permit.ok().and_then(Result::ok).ok_or_else(|| {
        Problem::overloaded("too many scrapes of this node are under way", MAX_SCRAPES)
    })?;
    // Collecting the metrics reads directories, which blocks.
    let written = tokio::task::spawn_blocking(move || {
        let _permit = permit;
        write(&api, &status, store.ok().flatten())
    });
    let failed = |reason: String| {
        let status = StatusCode::INTERNAL_SERVER_ERROR;
        Problem::new(status, "scrape_failed", "The scrape failed", reason)
    };
    let text = written.await.map_err(|panic| failed(panic.to_string()))?;
    let text = text.map_err(|error| failed(error.to_string()))?;
    Ok(([(header::CONTENT_TYPE, Page::CONTENT_TYPE)], text).into_response())
}

fn write(
    api: &Api,
    status: &NodeStatus,
    store: Option<(i64, StatusAnswer)>,
) -> Result<String, impl std::error::Error + use<>> {
    let mut page = Page::default();
    page.info(
        "rkv_build_info",
        "The version of this daemon.",
        ("version", env!("CARGO_PKG_VERSION")),
    );
    api.admin.measure(status, &mut page);
    crate::etcd::write_versions(&mut page);
    if let Some((revision, store)) = store {
        page.gauge(
            "etcd_debugging_mvcc_keys_total",
            "The keys of the store.",
            store.keys as f64,
        );
        page.gauge(
            "etcd_debugging_mvcc_current_revision",
            "The revision of the store.",
            revision as f64,
        );
        page.gauge(
            "etcd_debugging_mvcc_compact_revision",
            "The oldest revision that can be read.",
            store.compacted_revision as f64,
        );
    }
    api.metrics.write(&mut page);
    api.access.limits.measure(&mut page);
    page.gauge(
        "rkv_http_event_listeners",
        "Clients that listen to events.",
        api.listeners.count() as f64,
    );
    page.flag(
        "rkv_open",
        "1 if authentication is off and the HTTP address is not a loopback address.",
        open_warning(&api.consensus).is_some(),
    );
    if let Some(audit) = &api.audit {
        page.counter(
            "rkv_audit_lines_lost_total",
            "Lines of the audit log that could not be written.",
            audit.lost() as f64,
        );
    }
    if let Some(ends) = api.certificate.as_ref().and_then(|own| own.ends()) {
        page.gauge(
            "rkv_tls_certificate_end_timestamp_seconds",
            "When the certificate for clients ends, in seconds since 1970.",
            ends as f64,
        );
    }
    let expiries = api.consensus.node.local.expiries.lock().clone();
    let expiries = expiries.iter();
    page.gauges(
        "rkv_tls_expiry_timestamp_seconds",
        "When the first certificate of a chain or of a file of CAs expires, in seconds since 1970.",
        expiries.map(|expiry| ([("certificate", expiry.usage.label())], expiry.ends as f64)),
    );
    write_process(&mut page);
    page.encode()
}
