//! Connections of clients, with and without TLS.

use std::io;

use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use rkv_net::stream::NetStream;
use rkv_net::tls::{Certificate, Shown};
use rkv_types::config::TlsClients;
use tokio::net::TcpStream;

use super::problem::Problem;

/// Routes that are served without TLS. Load balancers and supervisors often cannot use TLS, and a new client or node
/// must fetch the CA certificate first.
const OPEN: [&str; 4] = ["/livez", "/readyz", "/health", "/ca.crt"];

/// Whether a request used TLS, on a node that has a certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Tls {
    Used,
    /// TLS without the required client certificate. The client may be an invited node.
    Uncertified,
    /// No TLS, which this node allows.
    Optional,
    /// No TLS, although this node requires it.
    Missing,
}

impl Tls {
    /// Whether a request for this route may be answered.
    pub(crate) fn check(self, path: &str) -> Result<(), Problem> {
        let detail = match self {
            Self::Used | Self::Optional => return Ok(()),
            _ if OPEN.contains(&path) => return Ok(()),
            Self::Uncertified if path == "/join" => return Ok(()),
            Self::Uncertified => "this node serves only clients that show a certificate",
            Self::Missing => "this node serves clients with TLS only: use https://",
        };
        let problem = Problem::new(
            StatusCode::BAD_REQUEST,
            "tls_required",
            "TLS is missing",
            detail,
        );
        Err(problem.not_applied())
    }

    pub(crate) fn is_used(self) -> bool {
        matches!(self, Self::Used | Self::Uncertified)
    }

    /// The scheme for node URLs in responses to this client.
    pub(crate) fn scheme(self) -> &'static str {
        if self.is_used() { "https" } else { "http" }
    }

    /// Rewrites a redirect to `https` if the request used TLS.
    pub(crate) fn redirect(self, headers: &mut HeaderMap) {
        let location = headers.get(header::LOCATION);
        let location = location.and_then(|location| location.to_str().ok());
        if self.is_used()
            && let Some(rest) = location.and_then(|location| location.strip_prefix("http://"))
            && let Ok(location) = HeaderValue::try_from(format!("https://{rest}"))
        {
            headers.insert(header::LOCATION, location);
        }
    }
}

/// A client that has connected.
pub(crate) struct Connected {
    pub(crate) stream: NetStream,
    pub(crate) tls: Tls,
    pub(crate) user: Option<Shown>,
}

/// Performs the TLS handshake if the client starts one. With `expects_node`, a client certificate is optional, so that
/// an invited node can join.
pub(crate) async fn accept(
    stream: TcpStream,
    certificate: &Certificate,
    expects_node: bool,
) -> io::Result<Connected> {
    let accepted = certificate.accept(stream, expects_node).await?;
    let tls = match (&accepted.stream, certificate.clients()) {
        (NetStream::Left(_), TlsClients::Certified) if accepted.user.is_none() => Tls::Uncertified,
        (NetStream::Left(_), _) => Tls::Used,
        (NetStream::Right(_), TlsClients::Optional) => Tls::Optional,
        (NetStream::Right(_), _) => Tls::Missing,
    };
    Ok(Connected {
        stream: accepted.stream,
        tls,
        user: accepted.user,
    })
}
