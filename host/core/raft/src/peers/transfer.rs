//! The snapshot lane: sends a file in pieces, starting at the first byte that the receiver lacks.

use std::io;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::StreamExt;
use openraft::raft::SnapshotResponse;
use tokio::io::{AsyncRead, AsyncWrite};

use super::frame::{self, Connection, decode_message, invalid_data};
use super::message::{SnapshotOffer, SnapshotPart, SnapshotReply};
use rkv_storage::{SnapshotFile, StorageError};
use rkv_types::failpoint;
use rkv_wire::TypeConfig;

/// The size of the pieces that a snapshot travels in, in bytes.
const PART_BYTES: usize = 1 << 20;

/// Sends the `file` that `offer` describes, and returns once the peer has installed it. `deadline` is how long the
/// peer may make no progress: accept a part, or report that it is still installing.
pub(super) async fn send<S>(
    connection: &mut Connection<S>,
    offer: SnapshotOffer,
    file: &SnapshotFile,
    deadline: Duration,
) -> io::Result<SnapshotResponse<TypeConfig>>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let id = offer.id;
    within(deadline, frame::send(connection, &offer)).await?;
    let offset = match reply(connection, deadline).await? {
        SnapshotReply::Resume(offset) if offset <= id.size => offset,
        SnapshotReply::Installed(response) => return Ok(response),
        SnapshotReply::Failed(reason) => return Err(io::Error::other(reason)),
        other => {
            return Err(invalid_data(format!(
                "unexpected answer to an offer: {other:?}"
            )));
        }
    };
    tracing::info!(snapshot = %id, offset, size = id.size, "sending a snapshot");

    let mut sent = offset;
    while sent < id.size {
        failpoint::crash_at("snapshot-send");
        let part = read_part(file.clone(), sent).await?;
        sent += part.len() as u64;
        within(
            deadline,
            frame::send(connection, &SnapshotPart::Bytes(part)),
        )
        .await?;
    }
    within(deadline, frame::send(connection, &SnapshotPart::End)).await?;
    loop {
        match reply(connection, deadline).await? {
            SnapshotReply::Installing => {}
            SnapshotReply::Installed(response) => return Ok(response),
            SnapshotReply::Failed(reason) => return Err(io::Error::other(reason)),
            SnapshotReply::Resume(_) => {
                return Err(invalid_data(
                    "an offset after the end of a snapshot".to_owned(),
                ));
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

async fn reply<S>(connection: &mut Connection<S>, deadline: Duration) -> io::Result<SnapshotReply>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    decode_message(next_frame(connection, deadline).await?)
}

pub(crate) async fn next_frame<S>(
    connection: &mut Connection<S>,
    deadline: Duration,
) -> io::Result<BytesMut>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let next = async {
        let frame = connection.next().await;
        frame.ok_or(io::ErrorKind::UnexpectedEof)?
    };
    within(deadline, next).await
}

async fn within<T>(deadline: Duration, step: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    tokio::time::timeout(deadline, step)
        .await
        .unwrap_or_else(|_| {
            Err(io::Error::new(
                io::ErrorKind::TimedOut,
                "no progress in time",
            ))
        })
}
