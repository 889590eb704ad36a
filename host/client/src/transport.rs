//! One request to one node.

use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;
use std::{fmt, io, iter};

use bytes::Bytes;
use http::uri::Authority;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, StatusCode};
use http_body_util::Full;
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::connect::{HttpConnector, HttpInfo, capture_connection};
use hyper_util::client::legacy::{Client as HttpClient, Error as HttpError};
use hyper_util::rt::{TokioExecutor, TokioTimer};
use rustls::{AlertDescription, CertificateError};

use crate::Error;
use crate::answer::{Answer, Limit, nothing_within};
use crate::batch::Entry;
use crate::resolver::Resolver;
use crate::trust::Trust;

const IDEMPOTENCY_KEY: &str = "idempotency-key";

/// How long a connection may take to be made.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// Shorter than the node's idle timeout, so that the client closes an idle connection first.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

type Http = HttpClient<HttpsConnector<HttpConnector<Resolver>>, Full<Bytes>>;

/// The address of a node.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Node {
    authority: Authority,
    has_tls: bool,
}

impl Node {
    /// A node at `host:port`, with a scheme in front or not.
    pub(crate) fn new(addr: &str) -> Result<Self, Error> {
        let (has_tls, rest) = match addr.split_once("://") {
            Some(("https", rest)) => (true, rest),
            Some(("http", rest)) => (false, rest),
            _ => (false, addr),
        };
        match rest.parse::<Authority>() {
            Ok(authority) if authority.port_u16().is_some() => Ok(Self { authority, has_tls }),
            _ => Err(Error::Address(addr.to_owned())),
        }
    }

    /// Another node of the same cluster. It inherits the TLS setting, so that a client never falls back to plain HTTP.
    pub(crate) fn peer(&self, addr: &str) -> Option<Self> {
        Some(Self {
            has_tls: self.has_tls,
            ..Self::new(addr).ok()?
        })
    }

    fn url(&self, target: &str) -> String {
        let scheme = if self.has_tls { "https" } else { "http" };
        format!("{scheme}://{}{target}", self.authority)
    }

    pub(crate) fn has_tls(&self) -> bool {
        self.has_tls
    }
}

impl fmt::Display for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.has_tls { "https://" } else { "" };
        write!(f, "{scheme}{}", self.authority)
    }
}

/// A request that can be sent again.
#[derive(Debug, Clone)]
pub(crate) struct Call {
    pub(crate) method: Method,
    /// The path with its query.
    pub(crate) target: String,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
    /// Whether the caller reads the answer piece by piece.
    pub(crate) is_stream: bool,
    /// How long the node may delay its response, as in a long poll. Added to the timeout of an attempt.
    pub(crate) hold: Duration,
    /// Added to the timeout of the whole request.
    pub(crate) extra: Duration,
    /// Whether nodes may have to compile a module before the response.
    pub(crate) may_compile: bool,
    /// `None` if the request cannot be a part of a batch.
    pub(crate) entry: Option<Arc<Entry>>,
}

impl Call {
    pub(crate) fn new(method: Method, target: impl Into<String>) -> Self {
        Self {
            method,
            target: target.into(),
            headers: HeaderMap::new(),
            body: Bytes::new(),
            is_stream: false,
            hold: Duration::ZERO,
            extra: Duration::ZERO,
            may_compile: false,
            entry: None,
        }
    }

    pub(crate) fn get(target: impl Into<String>) -> Self {
        Self::new(Method::GET, target)
    }

    pub(crate) fn stream(target: impl Into<String>) -> Self {
        Self {
            is_stream: true,
            ..Self::get(target)
        }
    }

    pub(crate) fn post(target: impl Into<String>, body: impl Into<Bytes>) -> Self {
        Self {
            body: body.into(),
            ..Self::new(Method::POST, target)
        }
    }

    /// Allows a slow response. Failing over early would only make another node start the same work again.
    pub(crate) fn slow(self, hold: Duration) -> Self {
        Self { hold, ..self }
    }

    pub(crate) fn compiling(self) -> Self {
        Self {
            may_compile: true,
            ..self
        }
    }

    /// With an idempotency key: it takes effect once, however often it is sent.
    pub(crate) fn once(self) -> Self {
        self.header(IDEMPOTENCY_KEY, &format!("{:032x}", fastrand::u128(..)))
    }

    pub(crate) fn idempotency_key(&self) -> Option<&str> {
        self.headers.get(IDEMPOTENCY_KEY)?.to_str().ok()
    }

    pub(crate) fn header(mut self, name: &'static str, value: &str) -> Self {
        // Skip an invalid header value. The node then refuses the request if it needs the header.
        if let Ok(value) = HeaderValue::from_str(value) {
            self.headers.insert(HeaderName::from_static(name), value);
        }
        self
    }
}

/// Why there was no answer.
#[derive(Debug, Clone)]
pub(crate) struct Silence {
    /// Whether the node cannot have seen the request.
    pub(crate) was_not_sent: bool,
    /// Whether one side does not accept the certificate of the other.
    pub(crate) is_untrusted: bool,
    pub(crate) reason: String,
}

impl Silence {
    pub(crate) fn not_sent(reason: String) -> Self {
        Self::new(true, reason)
    }

    pub(crate) fn new(was_not_sent: bool, reason: String) -> Self {
        Self {
            was_not_sent,
            is_untrusted: false,
            reason,
        }
    }

    fn of(error: &HttpError, was_connected: bool) -> Self {
        if let Some(reason) = causes(error).find_map(|cause| distrust(cause.downcast_ref()?)) {
            return Self {
                is_untrusted: true,
                ..Self::not_sent(reason)
            };
        }
        // hyper cancels only a request that it has not begun to write.
        let mut of_hyper = causes(error).filter_map(|cause| cause.downcast_ref::<hyper::Error>());
        let was_not_sent = !was_connected || of_hyper.any(hyper::Error::is_canceled);
        let innermost = causes(error).last().unwrap_or(error);
        Self::new(was_not_sent, innermost.to_string())
    }
}

/// Connections to nodes.
#[derive(Debug)]
pub(crate) struct Transport(Mutex<Arc<Pool>>);

impl Transport {
    pub(crate) fn new(trust: Trust) -> Self {
        Self(Mutex::new(Pool::new(trust)))
    }

    fn pool(&self) -> MutexGuard<'_, Arc<Pool>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn trust(&self) -> Trust {
        self.pool().trust.clone()
    }

    pub(crate) fn has_certificate(&self) -> bool {
        self.pool().trust.own.is_some()
    }

    /// Sends a request and reads the response, or only its headers for a stream. After a certificate error, retries
    /// once if the certificate files have changed.
    pub(crate) async fn send(
        &self,
        node: &Node,
        call: &Call,
        limit: Limit,
    ) -> Result<Answer, Silence> {
        let pool = Arc::clone(&self.pool());
        let sent = pool.send(node, call, limit).await;
        let is_refused = match &sent {
            // A revoked certificate passes the handshake.
            Ok(answer) => answer.status == StatusCode::UNAUTHORIZED,
            Err(silence) => silence.is_untrusted,
        };
        let Some(trust) = is_refused.then(|| pool.trust.renewed()).flatten() else {
            return sent;
        };
        let pool = Pool::new(trust);
        *self.pool() = Arc::clone(&pool);
        pool.send(node, call, limit).await
    }
}

/// The connection pool for one set of certificates. It is created by the first request, because loading the system's
/// certificates takes longer than a request.
#[derive(Debug)]
struct Pool {
    http: OnceLock<Http>,
    trust: Trust,
}

impl Pool {
    fn new(trust: Trust) -> Arc<Self> {
        let http = OnceLock::new();
        Arc::new(Self { http, trust })
    }

    fn http(&self) -> &Http {
        self.http.get_or_init(|| connect(&self.trust))
    }

    async fn send(&self, node: &Node, call: &Call, limit: Limit) -> Result<Answer, Silence> {
        let mut request = Request::builder()
            .method(call.method.clone())
            .uri(node.url(&call.target));
        if let Some(headers) = request.headers_mut() {
            *headers = call.headers.clone();
        }
        let request = request.body(Full::new(call.body.clone()));
        let mut request = request.map_err(|error| Silence::not_sent(error.to_string()))?;
        let connection = capture_connection(&mut request);
        let (http, time) = (self.http(), limit.next());
        if time.is_zero() {
            return Err(Silence::not_sent("the time is up".to_owned()));
        }
        let response = tokio::time::timeout(time, http.request(request)).await;
        let was_connected = connection.connection_metadata().is_some();
        let (head, rest) = match response {
            Ok(Ok(response)) => response.into_parts(),
            Ok(Err(error)) => return Err(Silence::of(&error, was_connected)),
            Err(_) => return Err(Silence::new(!was_connected, nothing_within(time))),
        };
        let mut answer = Answer {
            node: node.clone(),
            connection: head.extensions.get().map(HttpInfo::local_addr),
            status: head.status,
            headers: head.headers,
            body: Bytes::new(),
            rest: Some(rest),
        };
        if !(call.is_stream && answer.status.is_success()) {
            let broken = |reason| Silence::new(false, format!("the answer breaks off: {reason}"));
            answer.complete(limit).await.map_err(broken)?;
        }
        Ok(answer)
    }
}

fn connect(trust: &Trust) -> Http {
    let mut connector = HttpConnector::new_with_resolver(Resolver::default());
    connector.set_connect_timeout(Some(CONNECT_TIMEOUT));
    connector.set_nodelay(true);
    connector.enforce_http(false);
    let connector = HttpsConnectorBuilder::new()
        .with_tls_config(trust.config().expect("a certificate that was tried"))
        .https_or_http()
        .enable_http1()
        .wrap_connector(connector);
    let mut builder = HttpClient::builder(TokioExecutor::new());
    builder
        .pool_timer(TokioTimer::new())
        .pool_idle_timeout(IDLE_TIMEOUT);
    builder.build(connector)
}

type Cause = dyn std::error::Error + 'static;

/// An error and its causes, the innermost last.
fn causes(error: &Cause) -> impl Iterator<Item = &Cause> {
    iter::successors(Some(error), |&error| {
        // An `io::Error` is not the source of what it wraps.
        match error.downcast_ref().and_then(io::Error::get_ref) {
            Some(wrapped) => Some(wrapped as &Cause),
            None => error.source(),
        }
    })
}

/// Explains a TLS handshake failure that was caused by a certificate.
///
/// With TLS 1.3, the client learns that its certificate was rejected only after sending the request. The node has not
/// read that request.
fn distrust(error: &rustls::Error) -> Option<String> {
    let what = match error {
        rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer) => {
            return Some(format!(
                "{error}: this client does not have the CA of the node, or has it from before a rotation. `rkv` takes the CA with --cacert"
            ));
        }
        rustls::Error::InvalidCertificate(_) => return Some(error.to_string()),
        rustls::Error::AlertReceived(alert) => match alert {
            AlertDescription::CertificateExpired => "has expired, or is not valid yet",
            AlertDescription::CertificateRevoked => "was revoked",
            AlertDescription::CertificateRequired => "is missing",
            // `DecryptError` means a CA that has the name of a known CA, but another key.
            AlertDescription::UnknownCA | AlertDescription::DecryptError => {
                "is from a CA that the node does not trust"
            }
            AlertDescription::AccessDenied
            | AlertDescription::BadCertificate
            | AlertDescription::CertificateUnknown
            | AlertDescription::UnsupportedCertificate => "is not accepted",
            _ => return None,
        },
        _ => return None,
    };
    Some(format!("the certificate of this client {what} ({error})"))
}
