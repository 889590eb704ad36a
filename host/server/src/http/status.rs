//! `/health`, `/servers`, `/stats` and `/state`.

use axum::http::header::ACCEPT;
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use serde::Serialize;
use serde_json::json;

use super::Api;
use super::parameters::Parameters;
use crate::request::{Monitoring, Problem};
use rkv_raft::{Check, ClusterStatus, ServerStatus};

/// Responds in etcd's format if the request asks for JSON or has etcd's parameters, as kubeadm's probes do, and on an
/// address for metrics.
pub(super) async fn health(
    api: Api,
    parameters: Parameters,
    headers: HeaderMap,
    monitoring: Option<Extension<Monitoring>>,
) -> Result<Response, Problem> {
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
    let status = &api.admin;
    let health = status.health().map_err(|error| error.to_string());
    let health = health.and_then(|()| match is_serializable.as_deref() {
        Some("true") => Ok(()),
        _ => status.check(Check::Leader).and(status.check(Check::Quorum)),
    });
    Ok(match health {
        Ok(()) => Json(json!({"health": "true"})).into_response(),
        Err(reason) => {
            let body = json!({"health": "false", "reason": reason});
            (StatusCode::SERVICE_UNAVAILABLE, Json(body)).into_response()
        }
    })
}

pub(super) async fn servers(api: Api) -> Json<Vec<ServerStatus>> {
    Json(api.admin.servers().await)
}

pub(super) async fn state(api: Api) -> &'static str {
    api.admin.role().name()
}

#[derive(Serialize)]
struct Cluster {
    nodes: Vec<ClusterStatus>,
}

pub(super) async fn stats(api: Api, parameters: Parameters) -> Result<Response, Problem> {
    let status = &api.admin;
    match parameters.text("scope")?.as_deref() {
        None | Some("node") => Ok(Json(status.node()).into_response()),
        Some("cluster") => {
            let nodes = status.cluster().await?;
            Ok(Json(Cluster { nodes }).into_response())
        }
        Some(scope) => Err(Problem::bad_request(format!(
            "`{scope}` is not a scope: node (the default) or cluster"
        ))),
    }
}
