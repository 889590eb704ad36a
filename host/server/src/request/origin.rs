//! Request extensions that identify a request and say how it reached this node.

use axum::http::Extensions;
use rkv_raft::ClientCommand;

use super::Problem;

/// Marks a request that another node has forwarded.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Relayed;

/// Marks a request on an address that serves only metrics and probes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Monitoring;

impl Monitoring {
    /// Fails unless such an address serves this route.
    pub(crate) fn check(path: &str) -> Result<(), Problem> {
        let probe = path.strip_suffix("/{check}").unwrap_or(path);
        if ["/metrics", "/livez", "/readyz", "/health"].contains(&probe) {
            return Ok(());
        }
        let detail =
            "this is a --metrics-addr, which serves only /metrics, /livez, /readyz and /health";
        Err(Problem::bad_request(detail).not_applied())
    }
}

/// The id that identifies a request in the logs of all nodes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct RequestId {
    /// Printable ASCII.
    pub(crate) text: String,
    pub(crate) is_from_client: bool,
}

/// An empty command that carries the request's id.
pub(crate) fn client_command(extensions: &Extensions) -> ClientCommand {
    let id = extensions.get::<RequestId>();
    ClientCommand {
        request_id: id.map(|id| id.text.clone()),
        is_id_from_client: id.is_some_and(|id| id.is_from_client),
        ..ClientCommand::default()
    }
}
