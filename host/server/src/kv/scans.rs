//! Throttles scans: searches, counts and key histories. A query blocks writes while it runs, so each scan reads in
//! small pieces, and a node runs one piece at a time.

use std::time::Duration;

use rkv_kv_api::{Query, answer};
use tokio::sync::{Mutex, Semaphore, SemaphorePermit};
use tokio::time::{Instant, sleep_until};

use super::{Consistency, Error, Service};

/// The maximum number of concurrent scans on a node.
const MAX_SCANS: usize = 16;

/// While the store is being written, the pause after a piece is this multiple of the piece's duration.
const PAUSE_FACTOR: u32 = 16;

/// Caps the pause, because a slow piece has mostly been waiting rather than working.
const MAX_PAUSE: Duration = Duration::from_millis(100);

/// The scans of a node.
#[derive(Debug)]
pub(super) struct Scans {
    permits: Semaphore,
    turn: Mutex<Turn>,
}

#[derive(Debug)]
struct Turn {
    begins: Instant,
    /// The store's revision at the last piece.
    revision: i64,
}

impl Default for Scans {
    fn default() -> Self {
        Self {
            permits: Semaphore::new(MAX_SCANS),
            turn: Mutex::new(Turn {
                begins: Instant::now(),
                revision: 0,
            }),
        }
    }
}

impl Service {
    /// The permit for a scan.
    pub(super) fn begin_scan(&self) -> Result<SemaphorePermit<'_>, Error> {
        let permit = self.scans.permits.try_acquire();
        permit.map_err(|_| Error::TooManyScans { limit: MAX_SCANS })
    }

    /// Waits for this scan's turn, then reads a piece from this node's state.
    pub(super) async fn ask_in_turn(&self, query: Query) -> Result<(i64, answer::Kind), Error> {
        let mut turn = self.scans.turn.lock().await;
        if turn.begins > Instant::now() {
            sleep_until(turn.begins).await;
        }
        let began = Instant::now();
        let (revision, answer) = self.ask(query, Consistency::Stale).await?;
        if std::mem::replace(&mut turn.revision, revision) != revision {
            turn.begins = Instant::now() + (began.elapsed() * PAUSE_FACTOR).min(MAX_PAUSE);
        }
        Ok((revision, answer))
    }
}
