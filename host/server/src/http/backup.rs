//! `/backup`: the whole cluster in one file.

use std::io;

use axum::body::Body;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures::stream::{self, Stream};
use tokio::sync::OwnedSemaphorePermit;

use super::Api;
use super::parameters::Parameters;
use crate::access::Needs;
use crate::machines::Consistency;
use crate::request::Problem;
use rkv_raft::BackupFile;

/// The size of the chunks in which the file is read and sent.
const PIECE_BYTES: u64 = 256 << 10;

pub(super) async fn backup(api: Api, parameters: Parameters) -> Result<Response, Problem> {
    let is_stale = parameters.consistency()? == Consistency::Stale;
    let (backup, permit) = api.admin.backup(is_stale).await?;
    // The backup caught up with the log, which may have revealed a revocation from before the request.
    api.caller().expect(&api.access.auth(), Needs::Root)?;
    let headers = [
        (header::CONTENT_TYPE, "application/octet-stream".to_owned()),
        (header::CONTENT_LENGTH, backup.size().to_string()),
        (
            header::CONTENT_DISPOSITION,
            format!("attachment; filename=\"{}\"", file_name(&backup)),
        ),
    ];
    let body = Body::from_stream(pieces(backup, permit));
    Ok((headers, body).into_response())
}

/// Names the file after the cluster and the last log index, so that a cluster's backups sort by age.
fn file_name(backup: &BackupFile) -> String {
    let cluster = backup.cluster().to_string();
    let index = backup.index().unwrap_or(0);
    format!("rkv-{cluster}-{index:012}.rkv")
}

/// Streams the file. The permit is kept until the last chunk is sent or the client disconnects.
fn pieces(
    backup: BackupFile,
    permit: OwnedSemaphorePermit,
) -> impl Stream<Item = io::Result<Bytes>> {
    stream::try_unfold((backup, permit, 0), async |(backup, permit, offset)| {
        let left = backup.size() - offset;
        if left == 0 {
            return Ok(None);
        }
        let piece = backup
            .read_at(offset, left.min(PIECE_BYTES) as usize)
            .await?;
        let next = offset + piece.len() as u64;
        Ok(Some((piece, (backup, permit, next))))
    })
}
