//! Refuses requests that a browser sends on behalf of another site (CSRF and DNS rebinding).
//!
//! Any page that a developer opens can send requests to `127.0.0.1`. Unless `cors` allows its origin, the page
//! cannot read the responses, but its writes would take effect. With DNS rebinding, the page's own name resolves to
//! this node, and the page could read the responses too. Other clients send none of the headers that are checked here.

use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, Request, StatusCode, Uri, header};

use crate::request::{Headers, Problem};

/// Set by browsers, and only by them: a page cannot change or remove headers that begin with `Sec-`. Absent on
/// plain HTTP to anything but loopback.
const SEC_FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");
const SEC_FETCH_MODE: HeaderName = HeaderName::from_static("sec-fetch-mode");
const SEC_FETCH_DEST: HeaderName = HeaderName::from_static("sec-fetch-dest");

/// Top-level domains that do not exist in the public DNS, so no web site can use them: from RFC 6761, from RFC 6762
/// (also Kubernetes' `cluster.local`), and the one that ICANN reserves for private use.
const PRIVATE_DOMAINS: [&str; 3] = ["localhost", "local", "internal"];

/// Distinguishes this node's own pages from those of other sites.
#[derive(Debug, Default)]
pub(crate) struct BrowserGuard {
    /// Host names that browsers may use for this node, in addition to IP addresses and private names.
    hosts: Vec<String>,
}

impl BrowserGuard {
    pub(crate) fn new(hosts: Vec<String>) -> Self {
        Self { hosts }
    }

    /// Refuses the request if a browser sent it for another site.
    pub(crate) fn check<B>(&self, request: &Request<B>) -> Result<(), Problem> {
        let headers = request.headers();
        if !is_browser(headers) {
            return Ok(());
        }
        let (site, origin) = (headers.find(&SEC_FETCH_SITE), headers.find(&header::ORIGIN));
        let reads = matches!(*request.method(), Method::GET | Method::HEAD);
        let host = host(request.uri(), headers);
        if !host.as_ref().is_some_and(|host| self.knows(host.host())) {
            let host = host.as_ref().map_or("", Authority::as_str);
            let detail = format!(
                "a browser sent this to `{host}`, which is not known to be a name of this node: \
                 --allowed-host names further ones"
            );
            return Err(forbidden("unknown_host", "Unknown host", detail, reads));
        }
        let is_own = origin.is_none_or(|origin| is_same(origin, host.as_ref()))
            && site.is_none_or(|site| may_send(site, headers, reads));
        if is_own {
            return Ok(());
        }
        let detail = "a browser sent this for a page of another site or of another node: a page may use \
                      only the node that it came from";
        let title = "Sent for a foreign page";
        Err(forbidden("foreign_page", title, detail, reads))
    }

    /// Whether `host` is safe from DNS rebinding: an IP address, a private name or a configured name.
    fn knows(&self, host: &str) -> bool {
        let host = host.strip_suffix('.').unwrap_or(host);
        // Browsers write every IPv4 address with four numbers, and IPv6 in brackets.
        if host.starts_with('[') || host.parse::<std::net::Ipv4Addr>().is_ok() {
            return true;
        }
        let is_private = match host.rsplit_once('.') {
            // A name of one label, such as `node-1` in Docker, is resolved by the local network.
            None => !host.is_empty(),
            Some((_, domain)) => PRIVATE_DOMAINS
                .iter()
                .any(|private| domain.eq_ignore_ascii_case(private)),
        };
        is_private || self.hosts.iter().any(|own| own.eq_ignore_ascii_case(host))
    }
}

fn forbidden(
    code: &'static str,
    title: &'static str,
    detail: impl Into<String>,
    reads: bool,
) -> Problem {
    let problem = Problem::new(StatusCode::FORBIDDEN, code, title, detail);
    if reads {
        problem
    } else {
        problem.not_applied()
    }
}

/// Whether a browser has sent a request with these headers.
pub(crate) fn is_browser(headers: &HeaderMap) -> bool {
    headers.has(&SEC_FETCH_SITE) || headers.has(&header::ORIGIN) || is_plain_browser(headers)
}

/// Stops a browser from running a response as a script or page, because any client may have written the value.
pub(crate) fn disarm(answer: &mut HeaderMap) {
    answer.insert(
        header::X_CONTENT_TYPE_OPTIONS,
        HeaderValue::from_static("nosniff"),
    );
    let policy = answer.entry(header::CONTENT_SECURITY_POLICY);
    policy.or_insert(HeaderValue::from_static("sandbox"));
}

/// Detects a browser that sends no `Sec-Fetch-Site`, which is the case for plain HTTP to a host other than loopback.
/// Browsers always send `Accept-Language`, and a page cannot remove it. Node.js's `fetch` sends it too, but is
/// recognized by sending `Sec-Fetch-Mode` without `Sec-Fetch-Site`. Deno's is recognized by accepting Brotli without
/// deflate, which no browser does. A page can set neither header.
fn is_plain_browser(headers: &HeaderMap) -> bool {
    let is_deno = || {
        let accepted = headers
            .find(&header::ACCEPT_ENCODING)
            .and_then(|value| value.to_str().ok());
        accepted.is_some_and(|accepted| accepted.contains("br") && !accepted.contains("deflate"))
    };
    headers.has(&header::ACCEPT_LANGUAGE) && !headers.has(&SEC_FETCH_MODE) && !is_deno()
}

/// The host and port that the client called.
fn host(uri: &Uri, headers: &HeaderMap) -> Option<Authority> {
    let named = || Authority::try_from(headers.find(&header::HOST)?.as_bytes()).ok();
    uri.authority().cloned().or_else(named)
}

/// Whether `Origin` matches the host that the request was sent to. The scheme is ignored, because a proxy may terminate
/// TLS; the proxy must preserve `Host`. Pages with an opaque origin send `null`, which never matches.
fn is_same(origin: &HeaderValue, host: Option<&Authority>) -> bool {
    let origin = origin
        .to_str()
        .ok()
        .and_then(|origin| origin.split_once("://"));
    let (Some((scheme, origin)), Some(host)) = (origin, host) else {
        return false;
    };
    let default_port = if scheme == "https" { ":443" } else { ":80" };
    let host = host.as_str();
    let host = host.strip_suffix(default_port).unwrap_or(host);
    origin.eq_ignore_ascii_case(host)
}

/// Whether to serve a request with this `Sec-Fetch-Site`. A top-level navigation (a link from another site, a typed
/// URL, a reload) may read, but never write.
fn may_send(site: &HeaderValue, headers: &HeaderMap, reads: bool) -> bool {
    let is = |name, value: &str| headers.get(name).is_some_and(|found| found == value);
    let navigates = is(SEC_FETCH_MODE, "navigate");
    match site.as_bytes() {
        b"same-origin" => true,
        b"none" => reads || !navigates,
        // `same-site` is another port of this host, or another host of this domain.
        _ => reads && navigates && is(SEC_FETCH_DEST, "document"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether a request with these headers, separated by "; ", is served.
    fn passes(method: Method, head: &str) -> bool {
        let mut request = Request::builder().method(method).uri("/keys/a");
        for line in head.split("; ") {
            let (name, value) = line.split_once(": ").unwrap();
            request = request.header(name, value);
        }
        let guard = BrowserGuard::new(vec!["rkv.example.com".to_owned()]);
        guard.check(&request.body(()).unwrap()).is_ok()
    }

    #[test]
    fn non_browser_clients_may_use_any_host_header() {
        for head in [
            "host: load-balancer.example.org; user-agent: curl/8; accept: */*",
            "user-agent: HTTP/1.0 without a host",
            // Node.js.
            "host: a.example.org; accept-language: *; sec-fetch-mode: cors; user-agent: node",
        ] {
            assert!(passes(Method::POST, head), "{head}");
        }
    }

    #[test]
    fn cross_origin_browser_reads_and_writes_are_refused() {
        let host = "host: localhost:10002";
        for rest in [
            "sec-fetch-site: cross-site; sec-fetch-mode: no-cors",
            "sec-fetch-site: same-site; sec-fetch-mode: cors; origin: http://localhost:3000",
            "sec-fetch-site: cross-site; sec-fetch-mode: navigate; sec-fetch-dest: iframe",
            "sec-fetch-site: something-new",
            "origin: null",
            "origin: http://localhost",
            "origin: http://localhost:3000",
            "origin: http://localhost:10002.evil.example",
        ] {
            let head = format!("{host}; {rest}");
            assert!(!passes(Method::POST, &head), "{head}");
            assert!(!passes(Method::GET, &head), "{head}");
        }
    }

    #[test]
    fn same_origin_browser_requests_are_allowed() {
        for head in [
            "host: localhost:10002; sec-fetch-site: same-origin; origin: http://localhost:10002",
            "host: rkv.example.com; sec-fetch-site: same-origin; origin: https://rkv.example.com",
            "host: RKV.example.com:443; origin: https://rkv.example.com",
            "host: 10.0.0.7:80; accept-language: de; origin: http://10.0.0.7",
            "host: [::1]:7; sec-fetch-site: same-origin; origin: http://[::1]:7",
        ] {
            assert!(passes(Method::POST, head), "{head}");
        }
    }

    #[test]
    fn a_top_level_navigation_may_get_but_not_post() {
        for site in ["none", "cross-site", "same-site"] {
            let head = format!(
                "host: localhost:7; sec-fetch-site: {site}; sec-fetch-mode: navigate; \
                 sec-fetch-dest: document"
            );
            assert!(passes(Method::GET, &head), "{head}");
            assert!(!passes(Method::POST, &head), "{head}");
        }
    }

    /// Over plain HTTP to a host other than loopback, browsers send no `Sec-Fetch-Site`, and no `Origin` on same-origin
    /// reads.
    #[test]
    fn dns_rebinding_hosts_are_refused_and_private_or_configured_hosts_allowed() {
        let asked = |host| {
            let head = format!("host: {host}; accept-language: en");
            passes(Method::GET, &head)
        };
        for host in [
            "evil.example:10002",
            "localhost.evil.example",
            "127.0.0.1.evil.example",
            "1.2.3",
        ] {
            assert!(!asked(host), "{host}");
        }
        for host in [
            "127.0.0.1:10002",
            "[fd00::1]:10002",
            "localhost",
            "node-1.localhost:10002",
            "node-1:10002",
            "rkv.default.svc.cluster.local",
            "rkv.example.com.",
        ] {
            assert!(asked(host), "{host}");
        }
        assert!(!passes(Method::GET, "accept-language: en"));
    }
}
