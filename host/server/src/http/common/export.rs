//! Streams lines of JSON from a thread that reads a state, for root.

use std::io::{self, BufWriter, Write};
use std::time::Duration;

use axum::body::Body;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use rkv_raft::ReadError;
use tokio::runtime::Handle;
use tokio::sync::mpsc;

use super::Api;
use crate::access::Needs;
use crate::request::Problem;

const PIECE_BYTES: usize = 64 << 10;

/// An export ends if its client reads nothing for this long. Its view of the map keeps the file from reusing pages.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);

/// Runs `work` on a thread that may block.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Problem> + Send + 'static,
) -> Result<T, Problem> {
    let done = tokio::task::spawn_blocking(work).await;
    done.map_err(|panic| ReadError::Quarantined(panic.to_string()))?
}

/// Responds with all that `write` writes. Its last line must mark the export as complete.
pub(crate) fn stream(
    api: Api,
    write: impl FnOnce(&mut BufWriter<Client>) -> io::Result<()> + Send + 'static,
) -> Response {
    let (pieces, mut received) = mpsc::channel(2);
    let disk = api.consensus.node.own_disk();
    let least_free_bytes = disk.reserve().min(disk.free) / 2;
    let client = Client {
        api,
        pieces,
        least_free_bytes,
    };
    tokio::task::spawn_blocking(move || {
        let mut out = BufWriter::with_capacity(PIECE_BYTES, client);
        // The client notices the failure, because the last line is missing.
        if let Err(error) = write(&mut out).and_then(|()| out.flush()) {
            tracing::warn!(%error, "an export has ended early");
            let (client, _unsent) = out.into_parts();
            let _ = client.pieces.try_send(Err(error));
        }
    });
    let body = Body::from_stream(futures::stream::poll_fn(move |context| {
        received.poll_recv(context)
    }));
    ([(header::CONTENT_TYPE, "application/x-ndjson")], body).into_response()
}

/// The receiver of an export.
pub(crate) struct Client {
    api: Api,
    pieces: mpsc::Sender<io::Result<Bytes>>,
    /// The export ends if the disk has less free space, so that it cannot be the cause of a full disk.
    least_free_bytes: u64,
}

impl Write for Client {
    fn write(&mut self, piece: &[u8]) -> io::Result<usize> {
        let api = &self.api;
        api.caller()
            .expect(&api.access.auth(), Needs::Root)
            .map_err(io::Error::other)?;
        if api.consensus.node.own_disk().free < self.least_free_bytes {
            return Err(io::Error::other(
                "the disk is nearly full: export from a backup, or while fewer rows change",
            ));
        }
        let sent = self
            .pieces
            .send_timeout(Ok(Bytes::copy_from_slice(piece)), STALL_TIMEOUT);
        let sent = Handle::current().block_on(sent);
        sent.map(|()| piece.len())
            .map_err(|_| io::Error::other("the client has stopped reading"))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
