//! A backup that a client reads.

use std::io;

use bytes::Bytes;
use futures::stream::{self, Stream};
use rkv_raft::BackupFile;
use tokio::sync::OwnedSemaphorePermit;

/// The size of the chunks in which the file is read and sent.
const PIECE_BYTES: u64 = 256 << 10;

/// A backup, and its place among the concurrent backups of this node.
#[derive(Debug)]
pub(crate) struct Download {
    pub(crate) file: BackupFile,
    pub(super) _permit: OwnedSemaphorePermit,
}

impl Download {
    /// Streams the file. The permit is kept until the last chunk is sent or the client disconnects.
    pub(crate) fn pieces(self) -> impl Stream<Item = io::Result<Bytes>> {
        stream::try_unfold((self, 0), async |(download, offset)| {
            let length = PIECE_BYTES.min(download.file.size() - offset);
            if length == 0 {
                return Ok(None);
            }
            let piece = download.file.read_at(offset, length as usize).await?;
            Ok(Some((piece, (download, offset + length))))
        })
    }
}
