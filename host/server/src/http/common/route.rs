//! The metadata of a route, and the checks based on it.
//!
//! Parameters, preconditions and bodies that a route does not read are refused. Ignoring `If-None-Match: *`, for example,
//! would tell two clients that each of them created the same key.

use std::time::Duration;

use axum::body::HttpBody;
use axum::extract::Request;
use axum::http::{HeaderName, Method, StatusCode, header};
use bytes::Bytes;
use http_body_util::BodyExt;

use super::bodies::Content;
use super::parameters::pairs;
use crate::access::Needs;
use crate::request::{Headers, Problem};

/// Names of query parameters.
pub(crate) type Names = &'static [&'static str];

/// How long a request may take to show that its body of unknown length is empty.
const END_TIMEOUT: Duration = Duration::from_secs(5);

/// Preconditions that change the result of a read. The others only avoid resending a cached value, and can be ignored.
const OF_READS: [HeaderName; 2] = [header::IF_MATCH, header::IF_UNMODIFIED_SINCE];

/// Preconditions of writes.
const OF_WRITES: [HeaderName; 4] = [
    header::IF_MATCH,
    header::IF_NONE_MATCH,
    header::IF_MODIFIED_SINCE,
    header::IF_UNMODIFIED_SINCE,
];

/// Routes whose last parameter may contain slashes: the documented path, and the router's wildcard path. Clients cannot
/// rely on `%2F`, because proxies decode or reject it.
const SLASHED: [(&str, &str); 3] = [
    ("/console/{file}", "/console/{*file}"),
    ("/keys/{key}", "/keys/{*key}"),
    ("/key/{key}", "/key/{*key}"),
];

/// Converts a router path to the documented path, which the route table and the metrics use.
pub(crate) fn documented(path: &str) -> &str {
    let route = SLASHED.iter().find(|(_, slashed)| *slashed == path);
    route.map_or(path, |(documented, _)| documented)
}

/// Converts a documented path to the router's path.
pub(crate) fn routed(path: &'static str) -> &'static str {
    let route = SLASHED.iter().find(|(documented, _)| *documented == path);
    route.map_or(path, |(_, slashed)| slashed)
}

pub(crate) fn nothing_at(path: &str) -> Problem {
    let detail = format!("there is nothing at {path}");
    Problem::new(StatusCode::NOT_FOUND, "no_such_route", "Not found", detail)
}

/// A method and a path.
#[derive(Debug)]
pub(crate) struct Route {
    pub(crate) method: Method,
    pub(crate) path: &'static str,
    /// The group, the operation id and the summary in the OpenAPI document.
    pub(crate) tag: &'static str,
    pub(crate) id: &'static str,
    pub(crate) summary: &'static str,
    pub(crate) parameters: Names,
    /// The right that a caller needs while authentication is on.
    pub(crate) needs: Needs,
    /// The preconditions that its handler checks.
    pub(crate) preconditions: Vec<HeaderName>,
    /// The body, if its handler reads one.
    pub(crate) body: Option<Content>,
    /// The possible responses to a request that succeeds.
    pub(crate) responses: Vec<(StatusCode, Option<Content>)>,
    pub(crate) has_etag: bool,
    pub(crate) is_redirected: bool,
    /// Whether only the leader can handle the route. Followers forward the request.
    pub(crate) is_by_leader: bool,
    /// Whether the parameter `node` names the member that handles the request.
    pub(crate) is_by_node: bool,
    /// Whether the route responds from this node's view of the cluster, even without a leader. A removed node refuses
    /// it.
    pub(crate) is_by_member: bool,
    /// Whether the route is a WebSocket, whose messages identify the caller. Credentials in the request are ignored.
    pub(crate) is_socket: bool,
}

impl Route {
    pub(crate) fn new(method: Method, path: &'static str, needs: Needs, parameters: Names) -> Self {
        Self {
            method,
            path,
            tag: "",
            id: "",
            summary: "",
            parameters,
            needs,
            preconditions: Vec::new(),
            body: None,
            responses: Vec::new(),
            has_etag: false,
            is_redirected: false,
            is_by_leader: false,
            is_by_node: false,
            is_by_member: false,
            is_socket: false,
        }
    }

    pub(crate) fn named(mut self, id: &'static str, summary: &'static str) -> Self {
        (self.id, self.summary) = (id, summary);
        self
    }

    /// The handler checks `If-Match`.
    pub(crate) fn if_match(mut self) -> Self {
        self.preconditions.push(header::IF_MATCH);
        self
    }

    /// The handler checks `If-None-Match`.
    pub(crate) fn if_none_match(mut self) -> Self {
        self.preconditions.push(header::IF_NONE_MATCH);
        self
    }

    /// Only the leader can handle the route.
    pub(crate) fn by_leader(mut self) -> Self {
        self.is_by_leader = true;
        self
    }

    /// The parameter `node` names the member that handles the request.
    pub(crate) fn by_node(mut self) -> Self {
        self.is_by_node = true;
        self
    }

    /// A removed node refuses the route.
    pub(crate) fn by_member(mut self) -> Self {
        self.is_by_member = true;
        self
    }

    /// The handler identifies the caller.
    pub(crate) fn socket(mut self) -> Self {
        self.is_socket = true;
        self
    }

    /// Refuses parameters and preconditions that the route does not take.
    pub(crate) fn check(&self, request: &Request) -> Result<(), Problem> {
        let (method, path) = (&self.method, self.path);
        let mut preconditions = match *method {
            Method::GET => OF_READS.iter(),
            _ => OF_WRITES.iter(),
        };
        let is_ignored =
            |name: &&HeaderName| request.headers().has(name) && !self.preconditions.contains(name);
        if let Some(name) = preconditions.find(is_ignored) {
            return Err(Problem::bad_request(format!(
                "{method} {path} does not support the precondition `{name}`: nothing was done"
            )));
        }
        let query = request.uri().query().unwrap_or_default();
        // One bit for each parameter of the route.
        let mut seen = 0_u64;
        for (name, _) in pairs(query) {
            let position = self.parameters.iter().position(|known| *known == name);
            let bit = 1 << position.ok_or_else(|| self.unknown_parameter(name))?;
            if seen & bit != 0 && !self.takes_list(name) {
                return Err(Problem::bad_request(format!(
                    "{method} {path} reads only one `{name}`: send a request for each value"
                )));
            }
            seen |= bit;
        }
        Ok(())
    }

    fn unknown_parameter(&self, name: &str) -> Problem {
        let (method, path, known) = (&self.method, self.path, self.known_parameters());
        let advice = if path.ends_with("/activate") && name == "guard" {
            ". The guard runs in the client: `rkv machine ship --guard 5m`"
        } else {
            ""
        };
        Problem::bad_request(format!(
            "there is no parameter `{name}` here: {method} {path} takes {known}{advice}"
        ))
    }

    fn known_parameters(&self) -> String {
        if self.parameters.is_empty() {
            "no parameters".to_owned()
        } else {
            format!("only {}", self.parameters.join(", "))
        }
    }

    /// Whether the handler reads all values of a repeated parameter.
    pub(crate) fn takes_list(&self, name: &str) -> bool {
        matches!(name, "where" | "only" | "exclude" | "set" | "unset")
            || name == "table" && self.path.contains("/import")
    }

    /// Whether the request may have a body that the handler would ignore.
    pub(crate) fn may_ignore_body(&self, request: &Request) -> bool {
        self.body.is_none() && request.body().size_hint().upper() != Some(0)
    }

    /// Fails if the request has a body. `curl -d machine=jobs` would otherwise grant a right for every machine.
    pub(crate) async fn expect_no_body(&self, request: &mut Request) -> Result<(), Problem> {
        let body = request.body_mut();
        let ends_empty = async {
            if body.size_hint().lower() > 0 {
                return false;
            }
            while let Some(frame) = body.frame().await {
                if !frame.is_ok_and(|frame| frame.data_ref().is_none_or(Bytes::is_empty)) {
                    return false;
                }
            }
            true
        };
        if tokio::time::timeout(END_TIMEOUT, ends_empty).await == Ok(true) {
            return Ok(());
        }
        let (method, path, known) = (&self.method, self.path, self.known_parameters());
        Err(Problem::bad_request(format!(
            "{method} {path} reads no body, so nothing was done. In the URL, it takes {known}"
        )))
    }
}

/// All routes.
#[derive(Debug, Default)]
pub(crate) struct RouteTable(Vec<Route>);

impl RouteTable {
    pub(crate) fn add(&mut self, route: Route) {
        self.0.push(route);
    }

    /// Finds the route of a request. If there is none, the router responds with 404 or 405.
    pub(crate) fn find(&self, path: &str, method: &Method) -> Option<&Route> {
        let method = match *method {
            Method::HEAD => &Method::GET,
            _ => method,
        };
        let mut routes = self.0.iter();
        routes.find(|route| route.path == path && route.method == method)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Route> {
        self.0.iter()
    }
}

#[cfg(test)]
mod tests {
    use axum::body::Body;

    use super::*;

    fn check(method: Method, path: &str, query: &str, header: Option<HeaderName>) -> bool {
        let mut table = RouteTable::default();
        let key = "/keys/{key}";
        table.add(Route::new(Method::GET, key, Needs::Keys, &["consistency"]));
        table.add(Route::new(Method::POST, key, Needs::Keys, &["val"]));
        table.add(
            Route::new(Method::PUT, key, Needs::Keys, &[])
                .if_match()
                .if_none_match(),
        );
        table.add(Route::new(Method::GET, "/state", Needs::Keys, &[]));
        let mut request = Request::builder().method(method).uri(format!("/?{query}"));
        if let Some(name) = header {
            request = request.header(name, "*");
        }
        let request = request.body(Body::empty()).unwrap();
        let route = table.find(path, request.method());
        route.is_none_or(|route| route.check(&request).is_ok())
    }

    #[test]
    fn unknown_or_repeated_query_parameters_are_refused_per_route_and_method() {
        for (method, route, query, is_accepted) in [
            (Method::POST, "/keys/{key}", "val=a%26b=c", true),
            (Method::POST, "/keys/{key}", "&val&", true),
            (Method::POST, "/keys/{key}", "val=1&val=2", false),
            (Method::HEAD, "/keys/{key}", "consistency=stale", true),
            (
                Method::POST,
                "/keys/{key}",
                "val=1&consistency=stale",
                false,
            ),
            (Method::GET, "/keys/{key}", "val=1", false),
            (Method::GET, "/keys/{key}", "=stale", false),
            (Method::HEAD, "/state", "x", false),
            // The router answers these.
            (Method::PUT, "/state", "x", true),
            (Method::GET, "unmatched", "x", true),
        ] {
            assert_eq!(check(method, route, query, None), is_accepted, "{query}");
        }
    }

    #[test]
    fn unsupported_precondition_headers_are_refused_unless_safe_to_ignore() {
        let check = |method, name| check(method, "/keys/{key}", "", Some(name));
        assert!(check(Method::GET, header::IF_NONE_MATCH));
        assert!(!check(Method::GET, header::IF_MATCH));
        for name in OF_WRITES {
            assert!(!check(Method::POST, name));
        }
        assert!(check(Method::PUT, header::IF_MATCH));
        assert!(!check(Method::PUT, header::IF_UNMODIFIED_SINCE));
    }
}
