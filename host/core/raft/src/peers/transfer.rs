//! The snapshot lane: sends a file in pieces, starting at the first byte that the receiver lacks.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use openraft::raft::SnapshotResponse;

use super::frame::{self, Connection, invalid_data};
use super::message::{SnapshotOffer, SnapshotPart, SnapshotReply};
use rkv_storage::{SnapshotFile, StorageError};
use rkv_types::failpoint;
use rkv_wire::TypeConfig;

/// The size of the pieces that a snapshot travels in, in bytes.
const PART_BYTES: usize = 1 << 20;

/// Sends the `file` that `offer` describes, and returns once the peer has installed it. `deadline` is how long the
/// peer may make no progress: accept a part, or report that it is still installing.
pub(super) async fn send(
    connection: &mut Connection,
    offer: SnapshotOffer,
    file: &SnapshotFile,
    deadline: Duration,
) -> io::Result<SnapshotResponse<TypeConfig>> {
    let id = offer.id;
    within(deadline, frame::send(connection, &offer)).await?;
    let offset = match within(deadline, frame::receive(connection)).await? {
        SnapshotReply::Resume(offset) if offset <= id.size => offset,
        SnapshotReply::Installed(response) => return Ok(response),
        SnapshotReply::Failed(reason) => return Err(io::Error::other(reason)),
        other => {
            let reason = format!("unexpected answer to an offer: {other:?}");
            return Err(invalid_data(reason));
        }
    };
    tracing::info!(snapshot = %id, offset, size = id.size, "sending a snapshot");

    let mut sent = offset;
    while sent < id.size {
        failpoint::crash_at("snapshot-send");
        let bytes = read_part(file.clone(), sent).await?;
        sent += bytes.len() as u64;
        within(deadline, frame::send(connection, &SnapshotPart { bytes })).await?;
    }
    within(deadline, frame::send(connection, &SnapshotPart::default())).await?;
    loop {
        match within(deadline, frame::receive(connection)).await? {
            SnapshotReply::Installing => {}
            SnapshotReply::Installed(response) => return Ok(response),
            SnapshotReply::Failed(reason) => return Err(io::Error::other(reason)),
            SnapshotReply::Resume(_) => {
                let reason = "an offset after the end of a snapshot";
                return Err(invalid_data(reason.to_owned()));
            }
        }
    }
}

async fn read_part(file: SnapshotFile, offset: u64) -> io::Result<Bytes> {
    let read = move || {
        let mut part = vec![0; PART_BYTES];
        let filled = file.read_at(offset, &mut part)?;
        part.truncate(filled);
        Ok(Bytes::from(part))
    };
    let part = tokio::task::spawn_blocking(read)
        .await?
        .map_err(|error: StorageError| io::Error::other(error))?;
    if part.is_empty() {
        Err(io::ErrorKind::UnexpectedEof.into())
    } else {
        Ok(part)
    }
}

pub(crate) async fn within<T>(
    deadline: Duration,
    step: impl Future<Output = io::Result<T>>,
) -> io::Result<T> {
    let late = |_| io::Error::new(io::ErrorKind::TimedOut, "no progress in time");
    tokio::time::timeout(deadline, step).await.map_err(late)?
}
