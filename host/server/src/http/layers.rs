//! The middleware that every request passes through.

use std::sync::Arc;

use axum::extract::{MatchedPath, Request, State};
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};

use super::browser::{self, BrowserGuard};
use super::identity::{ACT_AS, Foreign, identify, machine_in};
use super::route::RouteTable;
use super::{cors, leader, routes};
use crate::access::{Access, Caller, Needs};
use crate::admin;
use crate::audit::{self, Notes};
use crate::request::tls::Tls;
use crate::request::{Monitoring, Problem, Relayed, RequestId, body, content};
use rkv_metrics::HttpMetrics;
use rkv_raft::RaftNode;

pub(super) const REQUEST_ID: HeaderName = HeaderName::from_static("x-request-id");
const NO_CACHE: HeaderValue = HeaderValue::from_static("no-cache");
/// The authentication schemes offered in `WWW-Authenticate`.
const SCHEMES: HeaderValue =
    HeaderValue::from_static("Basic realm=\"rkv\", charset=\"UTF-8\", Bearer");
/// The scheme offered to browser scripts, which send `X-Requested-With`. `Basic` would open the browser's login dialog.
const SCHEME_OF_SCRIPTS: HeaderValue = HeaderValue::from_static("Bearer");
const REQUESTED_WITH: HeaderName = HeaderName::from_static("x-requested-with");

/// The longest id that a client may choose, in bytes.
const MAX_ID_BYTES: usize = 64;

/// The route label of requests that match none.
const UNMATCHED: &str = "unmatched";

/// The client's own id if it is safe to put into a header and a log line, otherwise a random one.
fn request_id(headers: &HeaderMap) -> RequestId {
    let given = headers.get(REQUEST_ID).and_then(|id| id.to_str().ok());
    let is_fit = |id: &&str| {
        (1..=MAX_ID_BYTES).contains(&id.len()) && id.bytes().all(|byte| byte.is_ascii_graphic())
    };
    let given = given.filter(is_fit).map(str::to_owned);
    RequestId {
        is_from_client: given.is_some(),
        text: given.unwrap_or_else(|| format!("{:016x}", fastrand::u64(..))),
    }
}

/// The state of the middleware [`pass`].
#[derive(Debug, Default)]
pub(super) struct Gate {
    pub(super) metrics: HttpMetrics,
    pub(super) browsers: BrowserGuard,
    pub(super) table: RouteTable,
    /// Finds the leader. `None` in tests.
    pub(super) node: Option<Arc<RaftNode>>,
    /// Identifies callers. `None` in tests.
    pub(super) access: Option<Arc<Access>>,
}

/// Checks TLS, the caller's right, the browser's origin and the parameters, then runs the handler here or on the
/// leader. Also assigns the request id, records metrics, and writes the body of problem documents.
pub(super) async fn pass(
    State(gate): State<Arc<Gate>>,
    mut request: Request,
    next: Next,
) -> Response {
    let path = request.extensions().get::<MatchedPath>().cloned();
    let path = path
        .as_ref()
        .map_or(UNMATCHED, |path| routes::documented(path.as_str()));
    let route = gate.table.find(path, request.method());
    let method = method_label(request.method());
    let timer = gate.metrics.begin(path, method);
    let id = request_id(request.headers());
    request.extensions_mut().insert(id.clone());
    let uri = request.uri().clone();
    let is_browser = browser::is_browser(request.headers());
    let is_preflight = request.method() == Method::OPTIONS;
    let asked = match is_preflight {
        true => gate.table.find(path, &Method::POST),
        false => route,
    };
    let is_function = asked.is_some_and(|route| route.needs == Needs::Function);
    let is_script = request.headers().contains_key(REQUESTED_WITH) || is_function && is_browser;

    let tls = request.extensions().get::<Tls>().copied();
    let is_relayed = request.extensions().get::<Relayed>().is_some();
    if route.is_some_and(|route| route.needs.is_privileged()) {
        audit::note(Notes::log);
    }
    let checked = match is_relayed {
        // The forwarding node has checked this against its own host names.
        true => Ok(()),
        false => gate.browsers.check(&request),
    };
    let origin = match gate
        .access
        .as_ref()
        .filter(|_| is_function && checked.is_err())
    {
        Some(access) => {
            let machine = machine_in(uri.path());
            // Boxed to keep the future of the common path small.
            Box::pin(cors::allowed_origin(access, request.headers(), machine)).await
        }
        None => None,
    };
    let is_foreign = origin.is_some();
    if let (Some(access), Some(origin)) = (&gate.access, &origin) {
        request.extensions_mut().insert(Foreign {
            access: Arc::clone(access),
            machine: machine_in(uri.path()).to_owned(),
            origin: origin.to_str().unwrap_or_default().to_owned(),
        });
    }
    let checked = if is_foreign { Ok(()) } else { checked };
    let checked = checked.and_then(|()| content::check(request.method(), request.headers()));
    let checked = checked.and_then(|()| route.map_or(Ok(()), |route| route.check(&request)));
    let is_monitoring = request.extensions().get::<Monitoring>().is_some();
    let is_private = match is_monitoring {
        true => Monitoring::check(path),
        false => tls.map_or(Ok(()), |tls| tls.check(path)),
    };
    let is_socket = route.is_some_and(|route| route.is_socket);
    let acts = request.headers().contains_key(ACT_AS);
    let checked = match gate
        .access
        .as_ref()
        .filter(|access| !is_socket && (acts || access.has_users()))
    {
        // Boxed to keep the future of the common path small.
        Some(access) if is_private.is_ok() && !is_monitoring => Box::pin(identify(
            access,
            &mut request,
            route,
            is_foreign && !is_preflight,
        ))
        .await
        .and(checked),
        _ => checked,
    };
    let checked = is_private.and(checked);
    let member = gate
        .node
        .as_ref()
        .filter(|_| route.is_some_and(|route| route.is_by_member));
    let removal = member.and_then(|node| node.removal());
    let checked = checked
        .and_then(|()| removal.map_or(Ok(()), |reason| Err(admin::Error::Removed(reason).into())));
    let is_by_leader = route.is_some_and(|route| route.is_by_leader);
    let caller = request.extensions().get::<Caller>();
    let is_outsider = caller.is_some_and(|it| it.outsider().is_some());
    let mut response = match checked {
        Ok(()) if is_foreign && is_preflight => cors::preflight(),
        Ok(()) => match gate.node.as_ref().filter(|_| is_by_leader) {
            // Boxed to keep the future of the common path small.
            Some(node) => Box::pin(leader::carry_out(node, &id.text, request, next)).await,
            None => next.run(request).await,
        },
        Err(problem) => {
            // Boxed to keep the future of the common path small.
            Box::pin(body::discard(request)).await;
            problem.into_response()
        }
    };
    if let Some(problem) = response.extensions_mut().remove::<Problem>() {
        let problem = match is_outsider && is_function {
            true => problem.masked(&id.text),
            false => problem,
        };
        problem.write(&mut response, &uri, &id.text);
    }
    if let Some(tls) = tls {
        tls.redirect(response.headers_mut());
    }
    let response_status = response.status();
    let headers = response.headers_mut();
    if response_status == StatusCode::UNAUTHORIZED {
        let schemes = if is_script {
            SCHEME_OF_SCRIPTS
        } else {
            SCHEMES
        };
        headers.insert(header::WWW_AUTHENTICATE, schemes);
    }
    if let Some(origin) = origin {
        cors::share(headers, origin);
    }
    if is_browser {
        browser::disarm(headers);
    }
    if !is_grpc(headers) {
        // Caches must revalidate every response, because any value can change.
        headers.entry(header::CACHE_CONTROL).or_insert(NO_CACHE);
    }
    let status = response.status().as_u16();
    let elapsed = timer.answer(status);
    tracing::debug!(
        request_id = id.text,
        route = path,
        method,
        status,
        ?elapsed,
        "answered"
    );
    if let Ok(mut id) = HeaderValue::try_from(id.text) {
        // Keeps the id out of HTTP/2's dynamic header table, where each lookup would compare it with all earlier ids.
        id.set_sensitive(true);
        response.headers_mut().insert(REQUEST_ID, id);
    }
    response
}

fn is_grpc(headers: &HeaderMap) -> bool {
    let content_type = headers.get(header::CONTENT_TYPE);
    content_type.is_some_and(|value| value.as_bytes().starts_with(b"application/grpc"))
}

/// Clients can make up any number of methods: unknown ones share a label.
fn method_label(method: &Method) -> &'static str {
    match *method {
        Method::GET => "GET",
        Method::HEAD => "HEAD",
        Method::POST => "POST",
        Method::PUT => "PUT",
        Method::PATCH => "PATCH",
        Method::DELETE => "DELETE",
        _ => "other",
    }
}

#[cfg(test)]
mod tests {
    use axum::body::Body;
    use axum::http::StatusCode;
    use axum::middleware::from_fn_with_state;
    use axum::routing::get;
    use axum::{Extension, Router};
    use http_body_util::BodyExt;
    use tower::ServiceExt;

    use super::*;
    use rkv_metrics::Page;

    async fn answer(metrics: &HttpMetrics, path: &str, id: Option<&str>) -> Response {
        let echo = get(async |Extension(id): Extension<RequestId>| id.text);
        let fail = get(async || Problem::bad_request("why"));
        let gate = Gate {
            metrics: metrics.clone(),
            ..Gate::default()
        };
        let router = Router::new()
            .route("/keys/{*key}", echo)
            .route("/fail", fail)
            .layer(from_fn_with_state(Arc::new(gate), pass));
        let mut request = Request::builder().uri(path);
        if let Some(id) = id {
            request = request.header(REQUEST_ID, id);
        }
        let request = request.body(Body::empty()).unwrap();
        router.oneshot(request).await.unwrap()
    }

    #[tokio::test]
    async fn requests_are_counted_by_route_and_never_by_path() {
        let metrics = HttpMetrics::default();
        for path in ["/keys/a", "/keys/b%2Fc", "/keys/a/b", "/keys", "/nowhere"] {
            answer(&metrics, path, None).await;
        }
        let mut page = Page::default();
        metrics.write(&mut page);
        let text = page.encode().unwrap();
        for labels in [
            r#"{route="/keys/{key}",method="GET",code="200"} 3"#,
            r#"{route="unmatched",method="GET",code="404"} 2"#,
        ] {
            assert!(text.contains(labels), "{labels} is not in\n{text}");
        }
        assert_eq!(text.matches("rkv_http_requests_total{").count(), 2);
    }

    #[tokio::test]
    async fn handler_and_client_see_the_same_id() {
        let metrics = HttpMetrics::default();
        let long = "x".repeat(MAX_ID_BYTES + 1);
        for (given, is_kept) in [
            (Some("order-66"), true),
            (None, false),
            (Some("not one"), false),
            (Some(long.as_str()), false),
        ] {
            let response = answer(&metrics, "/keys/a", given).await;
            let id = response.headers()[REQUEST_ID].to_str().unwrap().to_owned();
            assert_eq!(given == Some(id.as_str()), is_kept);
            let body = response.into_body().collect().await.unwrap();
            assert_eq!(body.to_bytes(), id);
        }
    }

    #[tokio::test]
    async fn a_problem_document_names_its_request() {
        let response = answer(&HttpMetrics::default(), "/fail", Some("order-66")).await;
        assert_eq!(response.status(), StatusCode::BAD_REQUEST);
        let body = response.into_body().collect().await.unwrap().to_bytes();
        let document: serde_json::Value = serde_json::from_slice(&body).unwrap();
        assert_eq!(document["request_id"], "order-66");
    }
}
