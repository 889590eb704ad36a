//! The snapshot lane: sends a file in pieces, starting at the first byte that the receiver lacks.

use std::io;
use std::time::Duration;

use openraft::raft::SnapshotResponse;

use super::frame::{self, Connection, invalid_data};
use super::message::{SnapshotOffer, SnapshotPart, SnapshotReply};
use rkv_storage::OutgoingSnapshot;
use rkv_types::failpoint;
use rkv_wire::TypeConfig;

/// The size of the pieces that a snapshot travels in, in bytes.
const PART_BYTES: usize = 1 << 20;

/// Sends the `file` that `offer` describes, and returns once the peer has installed it. `deadline` is how long the
/// peer may make no progress: accept a part, or report that it is still installing. `None` if the writer of the file has
/// discarded bytes, so that the file must be offered again.
pub(super) async fn send(
    connection: &mut Connection,
    offer: SnapshotOffer,
    file: &OutgoingSnapshot,
    deadline: Duration,
) -> io::Result<Option<SnapshotResponse<TypeConfig>>> {
    let id = offer.id;
    within(deadline, frame::send(connection, &offer)).await?;
    let mut offset = match within(deadline, frame::receive(connection)).await? {
        SnapshotReply::Resume(offset) => offset,
        SnapshotReply::Installed(response) => return Ok(Some(response)),
        SnapshotReply::Failed(reason) => return Err(io::Error::other(reason)),
        other => {
            let reason = format!("unexpected answer to an offer: {other:?}");
            return Err(invalid_data(reason));
        }
    };
    tracing::info!(snapshot = %id, offset, size = id.size, "sending a snapshot");

    let mut has_ended = false;
    while !has_ended {
        failpoint::crash_at("snapshot-send");
        let Some(bytes) = file.read(id, offset, PART_BYTES).await? else {
            return Ok(None);
        };
        offset += bytes.len() as u64;
        has_ended = bytes.is_empty();
        let bytes = bytes.into();
        within(deadline, frame::send(connection, &SnapshotPart { bytes })).await?;
    }

    loop {
        match within(deadline, frame::receive(connection)).await? {
            SnapshotReply::Installing => {}
            SnapshotReply::Installed(response) => return Ok(Some(response)),
            SnapshotReply::Failed(reason) => return Err(io::Error::other(reason)),
            SnapshotReply::Resume(_) => {
                let reason = "an offset after the end of a snapshot";
                return Err(invalid_data(reason.to_owned()));
            }
        }
    }
}

pub(crate) async fn within<T>(
    deadline: Duration,
    step: impl Future<Output = io::Result<T>>,
) -> io::Result<T> {
    let late = |_| io::Error::new(io::ErrorKind::TimedOut, "no progress in time");
    tokio::time::timeout(deadline, step).await.map_err(late)?
}
