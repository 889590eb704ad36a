//! Snapshots for other nodes. Those that a node keeps only name its maps, so it writes a complete one when a peer needs it.
//!
//! That is newer than the one that openraft offers, and openraft credits the peer only with its own. It goes on with entries
//! that the peer has already, or offers a later snapshot, which the peer accepts at once if it covers that.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rkv_machine::{Machines, Purpose, maps_of};
use rkv_storage::SnapshotFile;

/// How long a copy is kept after a transfer that has broken off, which can continue only with the same file.
const KEPT_AFTER_FAILURE: Duration = Duration::from_secs(60);

/// The time for a peer that has got a copy to begin with the log after it.
const KEPT_AFTER_SUCCESS: Duration = Duration::from_secs(5);

/// A smaller copy takes less time than the log needs to be purged beyond it.
const LARGE_BYTES: u64 = 16 << 20;

/// Writes complete snapshots, and keeps the last one for a while. Clones share it.
#[derive(Debug, Clone)]
pub struct Copies {
    machines: Machines,
    /// Locked while one is written.
    writing: Arc<tokio::sync::Mutex<()>>,
    last: Arc<Mutex<Option<Arc<Copy>>>>,
}

#[derive(Debug)]
struct Copy {
    file: SnapshotFile,
    kept_until: Mutex<Instant>,
}

/// A file that is being sent.
#[derive(Debug)]
pub(crate) struct Sending {
    copy: Arc<Copy>,
    pub(crate) has_arrived: bool,
}

impl Sending {
    pub(crate) fn file(&self) -> &SnapshotFile {
        &self.copy.file
    }
}

impl Drop for Sending {
    fn drop(&mut self) {
        let kept = match self.has_arrived {
            true => KEPT_AFTER_SUCCESS,
            false => KEPT_AFTER_FAILURE,
        };
        *self.copy.kept_until.lock() = Instant::now() + kept;
    }
}

impl Copies {
    pub(crate) fn new(machines: Machines) -> Self {
        Self {
            machines,
            writing: Arc::default(),
            last: Arc::default(),
        }
    }

    /// Whether a peer needs another file than this snapshot of the node.
    pub(crate) async fn is_needed_for(own: &SnapshotFile) -> io::Result<bool> {
        let own = own.clone();
        let maps = tokio::task::spawn_blocking(move || maps_of(&own)).await??;
        Ok(!maps.is_empty())
    }

    /// A snapshot that has all that it needs, and covers at least as much as `own`.
    pub(crate) async fn complete(&self, own: &SnapshotFile) -> io::Result<Sending> {
        let new = |file| {
            let kept_until = Mutex::new(Instant::now());
            Arc::new(Copy { file, kept_until })
        };
        let sending = |copy| Sending {
            copy,
            has_arrived: false,
        };
        if !Self::is_needed_for(own).await? {
            return Ok(sending(new(own.clone())));
        }
        let _turn = self.writing.lock().await;
        let covers = |copy: &Arc<Copy>| copy.file.meta().last_log_id >= own.meta().last_log_id;
        let last = self.last.lock().take().filter(covers);
        let copy = match last {
            Some(copy) => copy,
            None => {
                let started = Instant::now();
                tracing::info!("writing a snapshot for another node");
                let file = self.machines.write_snapshot(Purpose::Transfer).await;
                let file = file.map_err(io::Error::other).inspect_err(|error| {
                    tracing::warn!(%error, "cannot write a snapshot for another node");
                })?;
                tracing::info!(snapshot = %file.id(), elapsed = ?started.elapsed(), "wrote a snapshot for another node");
                new(file)
            }
        };
        *self.last.lock() = Some(Arc::clone(&copy));
        Ok(sending(copy))
    }

    /// Deletes the last copy if it is no longer needed. Returns whether the log has to stay as it is: a peer that gets a
    /// copy needs the entries after it.
    pub fn tidy_up(&self) -> bool {
        let Ok(_turn) = self.writing.try_lock() else {
            return true;
        };
        let is_over = |copy: &mut Arc<Copy>| {
            Arc::strong_count(copy) == 1 && *copy.kept_until.lock() <= Instant::now()
        };
        let mut last = self.last.lock();
        if let Some(over) = last.take_if(is_over) {
            // The system takes a while to free a large file.
            tokio::task::spawn_blocking(|| drop(over));
        }
        last.as_ref().is_some_and(|it| it.file.size() > LARGE_BYTES)
    }
}
