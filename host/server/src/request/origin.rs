//! Request extensions that identify a request and say how it reached this node.

use axum::http::Extensions;
use rkv_raft::ClientCommand;

/// Marks a request that another node has forwarded.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Relayed;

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
