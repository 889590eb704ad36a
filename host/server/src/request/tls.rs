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
pub(crate) struct Tls {
    usage: Usage,
    /// Whether the client should use TLS at the advertised addresses of the nodes. Other nodes are assumed to be
    /// configured like this node.
    advertises_tls: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Usage {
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
        let detail = match self.usage {
            Usage::Used | Usage::Optional => return Ok(()),
            _ if OPEN.contains(&path) => return Ok(()),
            Usage::Uncertified if path == "/join" => return Ok(()),
            Usage::Uncertified => "this node serves only clients that show a certificate",
            Usage::Missing => "this node serves clients with TLS only: use https://",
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
        matches!(self.usage, Usage::Used | Usage::Uncertified)
    }

    /// Whether this client should use TLS at the addresses of the nodes.
    pub(crate) fn is_advertised(self) -> bool {
        self.advertises_tls
    }

    /// The scheme for node URLs in responses to this client.
    pub(crate) fn scheme(self) -> &'static str {
        if self.advertises_tls { "https" } else { "http" }
    }

    /// Rewrites a redirect to `https` if the client should use TLS there.
    pub(crate) fn redirect(self, headers: &mut HeaderMap) {
        let location = headers.get(header::LOCATION);
        let location = location.and_then(|location| location.to_str().ok());
        if self.advertises_tls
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
/// an invited node can join. `advertises_plain` is set if the node's advertised address has no TLS.
pub(crate) async fn accept(
    stream: TcpStream,
    certificate: &Certificate,
    expects_node: bool,
    advertises_plain: bool,
) -> io::Result<Connected> {
    let accepted = certificate.accept(stream, expects_node).await?;
    let has_tls = accepted.stream.has_tls();
    let usage = match (has_tls, certificate.clients()) {
        (true, TlsClients::Certified) if accepted.user.is_none() => Usage::Uncertified,
        (true, _) => Usage::Used,
        (false, TlsClients::Optional) => Usage::Optional,
        (false, _) => Usage::Missing,
    };
    Ok(Connected {
        stream: accepted.stream,
        tls: Tls {
            usage,
            advertises_tls: has_tls && !advertises_plain,
        },
        user: accepted.user,
    })
}

/// The state of a client at an address that never uses TLS.
pub(crate) fn exempt(certificate: &Certificate, advertises_plain: bool) -> Tls {
    Tls {
        usage: Usage::Optional,
        advertises_tls: certificate.clients() != TlsClients::Optional && !advertises_plain,
    }
}
