//! The steps of the middleware: admit, run and finish.

use std::future::poll_fn;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use axum::extract::{MatchedPath, Request};
use axum::http::{HeaderName, HeaderValue, Method, StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use futures::future::{BoxFuture, FutureExt};

use super::browser::{self, BrowserGuard};
use super::identity::{ACT_AS, Foreign, identify, machine_in};
use super::request_id::{REQUEST_ID, request_id};
use super::sampling::{Sampled, sender_of};
use super::{cors, leader};
use crate::access::{Access, Caller, Needs};
use crate::activity::{self, Sampler};
use crate::admin;
use crate::audit::{self, Notes};
use crate::http::common::route::{Route, RouteTable, documented};
use crate::request::tls::Tls;
use crate::request::{Handler, Headers, Monitoring, Problem, Relayed, RequestId, body, content};
use rkv_metrics::HttpMetrics;
use rkv_raft::RaftNode;

const NO_CACHE: HeaderValue = HeaderValue::from_static("no-cache");
/// The authentication schemes offered in `WWW-Authenticate`.
const SCHEMES: HeaderValue =
    HeaderValue::from_static("Basic realm=\"rkv\", charset=\"UTF-8\", Bearer");
/// The scheme offered to browser scripts, which send `X-Requested-With`. `Basic` would open the browser's login dialog.
const SCHEME_OF_SCRIPTS: HeaderValue = HeaderValue::from_static("Bearer");
const REQUESTED_WITH: HeaderName = HeaderName::from_static("x-requested-with");

/// The route label of requests that match none.
const UNMATCHED: &str = "unmatched";

/// The state of [`pass`].
#[derive(Debug, Default)]
pub(crate) struct Gate {
    pub(crate) metrics: HttpMetrics,
    pub(crate) browsers: BrowserGuard,
    pub(crate) table: Arc<RouteTable>,
    pub(crate) sampler: Arc<Sampler>,
    /// Finds the leader. `None` in tests.
    pub(crate) node: Option<Arc<RaftNode>>,
    /// Identifies callers. `None` in tests.
    pub(crate) access: Option<Arc<Access>>,
    /// See [`Settings::refuses_other_hosts`](crate::Settings::refuses_other_hosts).
    pub(crate) refuses_other_hosts: bool,
}

/// Admits a request, runs its handler, and completes the response. [`crate::access`] describes the whole path.
pub(super) async fn pass(gate: &Gate, mut request: Request, next: &Handler) -> Response {
    // Taken out, so that the id of the request fits into the table of extensions without growing it.
    let path = request.extensions_mut().remove::<MatchedPath>();
    let path = path
        .as_ref()
        .map_or(UNMATCHED, |path| documented(path.as_str()));
    let method = method_label(request.method());
    let timer = gate.metrics.begin(path, method);
    let mut passage = Passage::begin(gate, path, &mut request);
    let admitted = passage.admit(&mut request).await;
    let mut sampled = Sampled {
        sampler: &gate.sampler,
        route: path,
        method,
        uri: &passage.uri,
        started: timer.started,
        sender: sender_of(&request, path, gate.access.as_deref()),
        notes: activity::Notes::NONE,
        status: None,
    };
    let mut running = passage.run(admitted, request, next);
    let mut response =
        poll_fn(|context| sampled.notes.gather(|| running.poll_unpin(context))).await;
    drop(running);
    sampled.status = Some(response.status().as_u16());
    drop(sampled);
    passage.finish(&mut response);
    let (request_id, status) = (passage.id.text, response.status().as_u16());
    let started = timer.answer(status);
    tracing::debug!(
        request_id,
        route = path,
        method,
        status,
        elapsed = ?started.elapsed(),
        "answered"
    );
    if let Ok(mut id) = HeaderValue::try_from(request_id) {
        // Keeps the id out of HTTP/2's dynamic header table, where each lookup would compare it with all earlier ids.
        id.set_sensitive(true);
        response.headers_mut().insert(REQUEST_ID, id);
    }
    response
}

/// One request on its way through the gate. Its rare steps are boxed, to keep the future of the common path small.
struct Passage<'a> {
    gate: &'a Gate,
    /// The documented path of the route.
    path: &'a str,
    /// `None` for etcd's methods, and for requests that match no route.
    route: Option<&'a Route>,
    id: RequestId,
    uri: Uri,
    tls: Option<Tls>,
    sender: Sender,
    /// Whether the request calls a function, or is the preflight of such a call.
    is_function: bool,
    /// The origin of the sending page, if that is another site that the machine allows.
    origin: Option<HeaderValue>,
    /// Whether problems hide their details, because an end user or a visitor calls a function.
    is_masked: bool,
}

/// The kind of client, according to the method and the headers.
struct Sender {
    is_browser: bool,
    is_script: bool,
    is_preflight: bool,
}

impl<'a> Passage<'a> {
    fn begin(gate: &'a Gate, path: &'a str, request: &mut Request) -> Self {
        let route = gate.table.find(path, request.method());
        // An archiver asks every two seconds. Its first request has no position.
        let is_poll = path == "/log"
            && request
                .uri()
                .query()
                .is_some_and(|query| query.contains("after=") || query.starts_with("faults="));
        if route.is_some_and(|route| route.needs.is_privileged()) && !is_poll {
            audit::note(Notes::log);
        }
        let id = request_id(request.headers());
        request.extensions_mut().insert(id.clone());
        let is_browser = browser::is_browser(request.headers());
        let is_preflight = request.method() == Method::OPTIONS;
        let asked = match is_preflight {
            true => gate.table.find(path, &Method::POST),
            false => route,
        };
        let is_function = asked.is_some_and(|route| route.needs == Needs::Function);
        let is_script = request.headers().has(&REQUESTED_WITH) || is_function && is_browser;
        Self {
            gate,
            path,
            route,
            id,
            uri: request.uri().clone(),
            tls: request.extensions().get().copied(),
            sender: Sender {
                is_browser,
                is_script,
                is_preflight,
            },
            is_function,
            origin: None,
            is_masked: false,
        }
    }

    /// Fails with the first refusal.
    async fn admit(&mut self, request: &mut Request) -> Result<(), Problem> {
        // This comes first, because the origin limits who the caller can be, and lets a page read each refusal.
        let of_site = self.screen_site(request).await;
        if request.extensions().get::<Monitoring>().is_some() {
            Monitoring::check(self.path)?;
        } else {
            self.tls.map_or(Ok(()), |tls| tls.check(self.path))?;
            self.expect_protected(request)?;
            self.identify(request).await?;
        }
        of_site?;
        content::check(request.method(), request.headers())?;
        if let Some(route) = self.route {
            route.check(request)?;
            if route.may_ignore_body(request) {
                Box::pin(route.expect_no_body(request)).await?;
            }
        }
        self.expect_member()
    }

    /// Refuses a request that a browser sends for another site, unless the machine allows that origin.
    async fn screen_site(&mut self, request: &mut Request) -> Result<(), Problem> {
        // The forwarding node has checked this against its own host names.
        if request.extensions().get::<Relayed>().is_some() {
            return Ok(());
        }
        let Err(refusal) = self.gate.browsers.check(request) else {
            return Ok(());
        };
        let Some(access) = self.gate.access.as_ref().filter(|_| self.is_function) else {
            return Err(refusal);
        };
        let machine = machine_in(self.uri.path());
        let origin = Box::pin(cors::allowed_origin(access, request.headers(), machine));
        let origin = origin.await.ok_or(refusal)?;
        request.extensions_mut().insert(Foreign {
            access: Arc::clone(access),
            machine: machine.to_owned(),
            origin: origin.to_str().unwrap_or_default().to_owned(),
        });
        self.origin = Some(origin);
        Ok(())
    }

    /// Refuses other hosts while authentication is off, as after `rkv auth off` or after joining a cluster without users.
    fn expect_protected(&self, request: &Request) -> Result<(), Problem> {
        let is_open = self.gate.refuses_other_hosts
            && self
                .gate
                .access
                .as_ref()
                .is_some_and(|access| !access.auth().enabled);
        let peer = || request.extensions().get::<SocketAddr>();
        let is_own = |ip: IpAddr| {
            let own = self
                .gate
                .node
                .as_ref()
                .and_then(|node| node.local.http_addr.parse::<SocketAddr>().ok());
            ip.is_loopback() || own.is_some_and(|own| own.ip() == ip)
        };
        if !is_open
            || self
                .route
                .is_some_and(|route| route.needs == Needs::Nothing)
            || request.extensions().get::<Relayed>().is_some()
            || peer().is_some_and(|peer| is_own(peer.ip().to_canonical()))
        {
            return Ok(());
        }
        let detail = "authentication is off, so this node serves only its own host. There, run `rkv user add root --role root` \
                      and `rkv auth on`, or start the node with --insecure";
        // A node that is new does not know yet whether authentication is on.
        if self
            .gate
            .node
            .as_ref()
            .is_some_and(|node| node.machines.main().active().is_none())
        {
            return Err(Problem::unavailable(
                "catching_up",
                "The node is catching up",
                "try again".to_owned(),
            )
            .not_applied());
        }
        Err(Problem::new(
            StatusCode::FORBIDDEN,
            "authentication_off",
            "Authentication is off",
            detail,
        )
        .not_applied())
    }

    async fn identify(&mut self, request: &mut Request) -> Result<(), Problem> {
        let is_socket = self.route.is_some_and(|route| route.is_socket);
        let acts = request.headers().has(&ACT_AS);
        let is_needed = |access: &&Arc<Access>| !is_socket && (acts || access.has_users());
        let Some(access) = self.gate.access.as_ref().filter(is_needed) else {
            return Ok(());
        };
        let is_foreign = self.origin.is_some() && !self.sender.is_preflight;
        let allowed = Box::pin(identify(access, request, self.route, is_foreign)).await;
        let outsider = request.extensions().get().and_then(Caller::outsider);
        self.is_masked = self.is_function && outsider.is_some();
        allowed
    }

    /// Fails on a removed node, if the route answers from the node's own view of the cluster.
    fn expect_member(&self) -> Result<(), Problem> {
        let removal = self
            .node_if(|route| route.is_by_member)
            .and_then(RaftNode::removal);
        removal.map_or(Ok(()), |reason| Err(admin::Error::Removed(reason).into()))
    }

    fn node_if(&self, holds: impl FnOnce(&Route) -> bool) -> Option<&'a RaftNode> {
        self.gate
            .node
            .as_deref()
            .filter(|_| self.route.is_some_and(holds))
    }

    /// Runs the handler here or on the leader, or responds with the refusal.
    fn run<'b>(
        &'b self,
        admitted: Result<(), Problem>,
        request: Request,
        next: &'b Handler,
    ) -> BoxFuture<'b, Response> {
        if let Err(problem) = admitted {
            return Box::pin(body::discard(request).map(|()| problem.into_response()));
        }
        if self.origin.is_some() && self.sender.is_preflight {
            return Box::pin(async { cors::preflight() });
        }
        if let Some(node) = self.node_if(|route| route.is_by_node) {
            return Box::pin(leader::carry_out_on_named_node(
                node,
                &self.id.text,
                request,
                next,
            ));
        }
        match self.node_if(|route| route.is_by_leader) {
            Some(node) => Box::pin(leader::carry_out(node, &self.id.text, request, next)),
            None => next(request),
        }
    }

    /// Writes the body of a problem document, and adds the headers that all responses share.
    fn finish(&mut self, response: &mut Response) {
        if let Some(problem) = response.extensions_mut().remove::<Problem>() {
            let problem = match self.is_masked {
                true => problem.masked(&self.id.text),
                false => problem,
            };
            problem.write(response, &self.uri, &self.id.text);
        }
        let is_unauthorized = response.status() == StatusCode::UNAUTHORIZED;
        let headers = response.headers_mut();
        if let Some(tls) = self.tls {
            tls.redirect(headers);
        }
        if is_unauthorized {
            let schemes = match self.sender.is_script {
                true => SCHEME_OF_SCRIPTS,
                false => SCHEMES,
            };
            headers.insert(header::WWW_AUTHENTICATE, schemes);
        }
        if let Some(origin) = self.origin.take() {
            cors::share(headers, origin);
        }
        if self.sender.is_browser {
            browser::disarm(headers);
        }
        if !content::is_grpc(headers) {
            // Caches must revalidate every response, because any value can change.
            headers.entry(header::CACHE_CONTROL).or_insert(NO_CACHE);
        }
    }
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
    use axum::routing::get;
    use axum::{Extension, Router};
    use http_body_util::BodyExt;
    use tower::ServiceExt;

    use super::*;
    use crate::http::gate::request_id::MAX_ID_BYTES;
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
            .route("/fail", fail);
        let router = Arc::new(gate).before_all(router);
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
    async fn the_handler_and_the_response_header_have_the_same_request_id() {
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
    async fn a_problem_document_contains_the_request_id() {
        let response = answer(&HttpMetrics::default(), "/fail", Some("order-66")).await;
        assert_eq!(response.status(), StatusCode::BAD_REQUEST);
        let body = response.into_body().collect().await.unwrap().to_bytes();
        let document: serde_json::Value = serde_json::from_slice(&body).unwrap();
        assert_eq!(document["request_id"], "order-66");
    }
}
