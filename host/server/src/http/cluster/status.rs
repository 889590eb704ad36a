//! `/health`, `/servers`, `/stats` and `/state`.

use axum::http::header::ACCEPT;
use axum::http::{HeaderMap, HeaderValue};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use serde::Serialize;
use serde_json::json;

use super::etcd_health;
use crate::http::common::Api;
use crate::http::common::parameters::Parameters;
use crate::request::tls::Tls;
use crate::request::{Monitoring, Problem};
use rkv_raft::{ClusterStatus, ServerStatus};
use rkv_status::Outage;

/// Without `--etcd-health`, ignores alarms, and asks for a leader only if the request asks for JSON or has etcd's
/// parameters, or on an address for metrics.
pub(crate) async fn health(
    api: Api,
    parameters: Parameters,
    headers: HeaderMap,
    monitoring: Option<Extension<Monitoring>>,
) -> Result<Response, Problem> {
    if api.admin.has_etcd_health() {
        return etcd_health::health(&api, &parameters).await;
    }
    let is_serializable = parameters.text("serializable")?;
    let accepts = headers.get(ACCEPT).map_or(&b""[..], HeaderValue::as_bytes);
    if is_serializable.is_none()
        && monitoring.is_none()
        && parameters.text("exclude")?.is_none()
        && !accepts.starts_with(b"application/json")
    {
        api.admin.health()?;
        return Ok("health".into_response());
    }
    let mut health = api.admin.health().map_err(|error| error.to_string());
    if health.is_ok() && is_serializable.as_deref() != Some("true") {
        health = etcd_health::expect_reads(&api, false).await;
    }
    Ok(match health {
        Ok(()) => Json(json!({"health": "true"})).into_response(),
        Err(reason) => etcd_health::unhealthy(&reason),
    })
}

pub(crate) async fn servers(api: Api) -> Json<Vec<ServerStatus>> {
    Json(api.admin.servers().await)
}

pub(crate) async fn state(api: Api) -> &'static str {
    api.admin.role().name()
}

#[derive(Serialize)]
struct Cluster {
    nodes: Vec<ClusterStatus>,
    #[serde(skip_serializing_if = "Option::is_none")]
    no_majority: Option<Outage>,
}

pub(crate) async fn stats(
    api: Api,
    parameters: Parameters,
    tls: Option<Extension<Tls>>,
) -> Result<Response, Problem> {
    let status = &api.admin;
    match parameters.text("scope")?.as_deref() {
        None | Some("node") => Ok(Json(status.node()).into_response()),
        Some("cluster") => {
            let nodes = status.cluster().await?;
            let has_tls = tls.is_some_and(|tls| tls.is_advertised());
            let no_majority = status.outage(&nodes, has_tls).await;
            Ok(Json(Cluster { nodes, no_majority }).into_response())
        }
        Some(scope) => Err(Problem::bad_request(format!(
            "`{scope}` is not a scope: node (the default) or cluster"
        ))),
    }
}
