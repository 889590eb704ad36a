//! `/health`, `/servers`, `/stats`, `/activity` and `/state`.

use std::time::Instant;

use axum::http::header::ACCEPT;
use axum::http::{HeaderMap, HeaderValue};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use rkv_api::cluster::activity::Activity;
use rkv_api::cluster::{ClusterStats, Health, Member, MemberStats};
use rkv_raft::{ClusterStatus, NodeStatus};
use serde::Serialize;

use super::etcd_health;
use crate::http::common::Api;
use crate::http::common::parameters::Parameters;
use crate::request::tls::Tls;
use crate::request::{Monitoring, Problem};

/// Without `--etcd-health`, ignores alarms, and asks for a leader only if the request asks for JSON or has etcd's
/// parameters, or on an address for metrics.
pub(crate) async fn health(
    api: Api,
    parameters: Parameters,
    headers: HeaderMap,
    monitoring: Option<Extension<Monitoring>>,
) -> Result<Response, Problem> {
    if api.admin.has_etcd_health {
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
        Ok(()) => Json(Health::new(true, None)).into_response(),
        Err(reason) => etcd_health::unhealthy(reason),
    })
}

pub(crate) async fn servers(api: Api) -> Json<Vec<Member>> {
    Json(api.admin.status.servers().await)
}

pub(crate) async fn state(api: Api) -> &'static str {
    api.admin.role().name()
}

pub(crate) async fn activity(api: Api) -> Json<Activity> {
    Json(Activity {
        node: api.consensus.node.local.id,
        ..api.sampler.report(Instant::now())
    })
}

/// The response to `/stats` for one node.
#[derive(Serialize)]
struct OwnStats {
    #[serde(flatten)]
    status: NodeStatus,
    /// If the cluster removed this node: why, and what to do.
    removed: Option<String>,
}

pub(crate) async fn stats(
    api: Api,
    parameters: Parameters,
    tls: Option<Extension<Tls>>,
) -> Result<Response, Problem> {
    match parameters.text("scope")?.as_deref() {
        None | Some("node") => {
            let (status, removed) = (api.admin.status.node(), api.consensus.node.removal());
            Ok(Json(OwnStats { status, removed }).into_response())
        }
        Some("cluster") => {
            let nodes = api.admin.cluster().await?;
            let has_tls = tls.is_some_and(|tls| tls.is_advertised());
            let no_majority = api.admin.status.outage(&nodes, has_tls).await;
            let member = |node: ClusterStatus| MemberStats {
                id: node.id,
                reachable: node.reachable,
                stats: node.stats,
            };
            let nodes = nodes.into_iter().map(member).collect();
            Ok(Json(ClusterStats { nodes, no_majority }).into_response())
        }
        Some(scope) => Err(Problem::bad_request(format!(
            "`{scope}` is not a scope: node (the default) or cluster"
        ))),
    }
}
