//! Fuzz target for paths and queries.

use std::sync::{Arc, OnceLock};

use axum::Router;
use axum::body::Body;
use axum::extract::{Path, Request};
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use http_body_util::BodyExt;
use percent_encoding::{NON_ALPHANUMERIC, percent_encode};
use tokio::runtime::Runtime;
use tower::ServiceExt;

use super::cluster::health::Probe;
use super::cluster::members::{node_id, raft_addr, transfer_target};
use super::common::parameters::Parameters;
use super::gate::Gate;
use super::machines::activation::{activation, parse, rollback};
use super::machines::events::{key_range, starting_point};
use super::machines::modules::module_id;
use super::store::keys::Key;
use super::store::lists;
use crate::request::Problem;
use rkv_status::Check;
use rkv_types::NodeInfo;

/// Runs the parsers of all handlers on a request target. Then uses the same bytes as a key, which must survive encoding
/// and routing unchanged.
pub fn target(data: &[u8]) {
    if let Ok(uri) = Uri::try_from(data) {
        parse_query(&Parameters::new(uri.query()));
        let response = answer(&uri);
        assert_ne!(response.status(), StatusCode::INTERNAL_SERVER_ERROR);
    }
    if let Ok(key) = std::str::from_utf8(data)
        && !key.is_empty()
        && let Ok(uri) = Uri::try_from(format!("/keys/{}", percent_encode(data, NON_ALPHANUMERIC)))
    {
        let response = answer(&uri);
        assert_eq!(response.status(), StatusCode::OK);
        assert_eq!(body(response), data);
    }
}

fn parse_query(parameters: &Parameters) {
    for name in ["val", "key", "consistency", "scope", "expect"] {
        let (bytes, text) = (parameters.bytes(name), parameters.text(name));
        assert_eq!(bytes.is_some(), !matches!(text, Ok(None)));
    }
    let headers = HeaderMap::new();
    let problems = [
        lists::range(parameters).err(),
        super::store::browse::Form::of(parameters).err(),
        parameters
            .values_or(super::common::json::Values::None)
            .err(),
        key_range(parameters).err(),
        parameters.ttl().err(),
        parameters.number("lease").err(),
        parameters.duration("wait").err(),
        raft_addr(parameters).err(),
        parameters.force().err(),
        transfer_target(parameters).err(),
        activation(parameters, module_id)
            .and_then(|switch| parse(switch, parameters, module_id))
            .err(),
        rollback(parameters).err(),
        starting_point(parameters, &headers).err(),
        Probe::parse(Check::READY, parameters).err(),
    ];
    for problem in problems.into_iter().flatten() {
        assert_eq!(problem.into_response().status(), StatusCode::BAD_REQUEST);
    }
}

/// The routes that have a path parameter. Each responds with the parsed parameter.
fn routes() -> Router {
    async fn node(Path(id): Path<String>) -> Result<String, Problem> {
        node_id(&id).map(|id| id.to_string())
    }
    async fn module(Path(id): Path<String>) -> Result<String, Problem> {
        module_id(&id).map(|id| id.to_string())
    }
    async fn redirect() -> Problem {
        let leader = NodeInfo {
            http_addr: "leader.example:1".to_owned(),
            ..NodeInfo::default()
        };
        Problem::not_leader(leader, String::new())
    }
    let router = Router::new()
        .route("/keys/{*key}", get(async |Key(key): Key| key))
        .route("/key/{*key}", get(async |Key(key): Key| key))
        .route("/nodes/{id}", get(node))
        .route("/fsm/modules/{id}", get(module))
        .route("/fsm/modules/{id}/dry-run", get(module))
        .fallback(redirect);
    Arc::new(Gate::default()).before_all(router)
}

fn answer(uri: &Uri) -> Response {
    static ROUTER: OnceLock<Router> = OnceLock::new();
    let mut request = Request::new(Body::empty());
    *request.uri_mut() = uri.clone();
    let router = ROUTER.get_or_init(routes).clone();
    let Ok(response) = runtime().block_on(router.oneshot(request));
    response
}

fn body(response: Response) -> Vec<u8> {
    let collected = runtime().block_on(response.into_body().collect());
    collected.expect("a body in memory").to_bytes().to_vec()
}

fn runtime() -> &'static Runtime {
    static RUNTIME: OnceLock<Runtime> = OnceLock::new();
    RUNTIME.get_or_init(|| {
        let mut builder = tokio::runtime::Builder::new_current_thread();
        builder.build().expect("a runtime")
    })
}

/// One seed input for each route.
pub fn seeds() -> Vec<(&'static str, Vec<u8>)> {
    let module = "0123456789abcdef".repeat(4);
    [
        ("key", "/keys/a?val=x%20y+z".to_owned()),
        (
            "key-odd",
            "/keys/a%2Fb%3f%00%e2%82%ac?consistency=stale".to_owned(),
        ),
        ("key-not-utf8", "/keys/%ff%fe?val=%ff".to_owned()),
        (
            "list",
            "/keys?prefix=a%2f&after=a%2fb&limit=10&consistency=linearizable".to_owned(),
        ),
        ("node", "/nodes/7?addr=node-7.example:10001".to_owned()),
        (
            "node-ipv6",
            "/nodes/18446744073709551615?addr=[::1]:10001".to_owned(),
        ),
        ("leader", "/leader?id=2&force=true".to_owned()),
        ("module", format!("/fsm/modules/{module}/dry-run")),
        (
            "activate",
            format!(
                "/fsm/activate?module={module}&expect={module}&state=reset&memory_mb=64&fuel=9"
            ),
        ),
        ("rollback", "/fsm/rollback?state=previous".to_owned()),
        ("events", "/fsm/events?key=lock&after=12.3".to_owned()),
        ("stats", "/stats?scope=cluster&&=&%&a=b=c".to_owned()),
        (
            "absolute",
            "http://user@host.example:80/keys/a?val".to_owned(),
        ),
    ]
    .map(|(name, target)| (name, target.into_bytes()))
    .into()
}
