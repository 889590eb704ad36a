//! A backup that a client reads.

use std::io;

use bytes::Bytes;
use futures::stream::{self, Stream};
use rkv_backup::BackupFile;
use tokio::sync::{OwnedSemaphorePermit, mpsc};

use super::Service;

/// The size of the chunks in which the file is read and sent.
const PIECE_BYTES: u64 = 256 << 10;

/// A backup, and its place among the concurrent backups of this node.
#[derive(Debug)]
pub(crate) struct Download {
    pub(crate) file: BackupFile,
    pub(super) _permit: OwnedSemaphorePermit,
}

impl Service {
    /// Streams the file. The permit is kept until the last chunk is sent, or the client disconnects or stops reading. A task
    /// reads the file, because HTTP/2 does not poll a stream whose client is stalled, and its TCP connection stays healthy.
    pub(crate) fn pieces(
        &self,
        download: Download,
    ) -> impl Stream<Item = io::Result<Bytes>> + use<> {
        let (size, patience) = (download.file.size(), self.body_timeout);
        let (sender, receiver) = mpsc::channel(1);
        self.consensus.node.tasks.spawn("download", async move {
            // The whole value, so that the task also owns the permit.
            let download = download;
            for offset in (0..size).step_by(PIECE_BYTES as usize) {
                let length = PIECE_BYTES.min(size - offset) as usize;
                let piece = download.file.read_at(offset, length).await;
                if sender.send_timeout(piece, patience).await.is_err() {
                    break;
                }
            }
        });
        stream::try_unfold((receiver, size), async |(mut receiver, left)| {
            let Some(piece) = receiver.recv().await else {
                return match left {
                    0 => Ok(None),
                    _ => Err(io::Error::other(
                        "the client has paused for too long, or the node is stopping: take the backup again",
                    )),
                };
            };
            let piece = piece?;
            let left = left - piece.len() as u64;
            Ok(Some((piece, (receiver, left))))
        })
    }
}
