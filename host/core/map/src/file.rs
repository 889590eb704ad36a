//! The file of a map, and the queue of flush points that are not written to it yet.

mod background;
mod flush_point;
mod pace;
mod turns;

use std::collections::VecDeque;
use std::fmt;
use std::io;
use std::ops::Bound::Unbounded;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::SyncSender;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

pub use flush_point::FlushPoint;
pub use turns::Turn;

use crate::budget::copied_bytes;
use crate::home::Home;
use crate::tree::{Reader, Tree};
use crate::view::{Layer, merged};
use crate::walk::Walk;
use crate::{MapError, MapId, MapSizes, Stats, View, blocking};
use pace::Pace;

/// A writer that waits longer than this for one flush is reported.
const STALLED_AFTER: Duration = Duration::from_secs(10);

/// How long a flush waits for the readers of the view that it has replaced.
const MAX_READ_TIME: Duration = Duration::from_millis(100);

/// Encodes the metadata that records the map's position in the log. The flush calls it, and it may
/// block until everything that a restart from that position needs is durable.
pub type EncodeMeta = Box<dyn FnOnce() -> io::Result<Vec<u8>> + Send>;

/// The resource usage and activity of a map on this node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct FileUsage {
    /// The disk space of the file.
    pub file_bytes: u64,
    /// The memory of the flush points that are not flushed yet.
    pub waiting_bytes: u64,
    /// Whether a flush waits for room on the disk.
    pub waits_for_room: bool,
    /// The number of flushes since the file was opened.
    pub flushes: u64,
    /// The number of scrubs completed since the file was opened.
    pub scrubs: u64,
}

/// The file of a map.
pub struct MapFile {
    /// `None` for an anonymous temporary file.
    home: Option<Home>,
    queue: Mutex<Queue>,
    /// Locked while the file is written.
    writing: Mutex<Writing>,
    failure: OnceLock<MapError>,
    wants_scrub: AtomicBool,
    /// Whether the file was deleted, moved or replaced while open.
    is_lost: AtomicBool,
    /// The memory of the writes since the last flush point.
    unfrozen_bytes: AtomicU64,
    /// The number of keys that were written since the last flush point.
    unfrozen_keys: AtomicU64,
    /// Wakes the flush thread, if there is one.
    more: OnceLock<SyncSender<()>>,
}

struct Queue {
    /// The state at the last flush point. Has one layer for each unflushed flush point.
    view: Arc<View>,
    /// The metadata and the stats of each layer.
    metas: VecDeque<(Option<EncodeMeta>, Stats)>,
    /// The number of flush points written since the file was opened.
    flushed: u64,
    usage: FileUsage,
    blocked_since: Option<Instant>,
    pace: Pace,
}

struct Writing {
    tree: Tree,
    /// The stats as of the last flush.
    stats: Stats,
    may_have_garbage: bool,
    walk: Option<Walk>,
    next_scrub: Instant,
}

impl MapFile {
    pub(crate) fn new(tree: Tree, home: Option<Home>) -> Result<Arc<Self>, MapError> {
        let reader = tree.read()?;
        let (stats, _) = reader.meta()?.unwrap_or_default();
        let view = View {
            tree: Some(Arc::new(reader)),
            layers: Vec::new(),
            stats: stats.clone(),
        };
        Ok(Arc::new(Self {
            home,
            queue: Mutex::new(Queue {
                view: Arc::new(view),
                metas: VecDeque::new(),
                flushed: 0,
                usage: FileUsage::default(),
                blocked_since: None,
                pace: Pace::default(),
            }),
            writing: Mutex::new(Writing {
                tree,
                stats,
                may_have_garbage: true,
                walk: None,
                next_scrub: Instant::now() + background::FIRST_SCRUB,
            }),
            failure: OnceLock::new(),
            wants_scrub: AtomicBool::new(false),
            is_lost: AtomicBool::new(false),
            unfrozen_bytes: AtomicU64::new(0),
            unfrozen_keys: AtomicU64::new(0),
            more: OnceLock::new(),
        }))
    }

    /// The map's id. `None` for a temporary file.
    pub fn id(&self) -> Option<MapId> {
        self.home.as_ref().map(|home| home.id)
    }

    /// Fails if a write or a sync has failed, or any reader has found damage.
    pub fn check(&self) -> Result<(), MapError> {
        self.failure.get().cloned().map_or(Ok(()), Err)?;
        let reader = self.queue.lock().view.tree.clone();
        reader.map_or(Ok(()), |reader| reader.damage().check())
    }

    /// How long the writer has been waiting for a flush, if that is too long although the disk has room.
    pub fn stalled_for(&self) -> Option<Duration> {
        Some(self.blocked_for()).filter(|waited| *waited > STALLED_AFTER && !self.waits_for_room())
    }

    pub(crate) fn blocked_for(&self) -> Duration {
        let since = self.queue.lock().blocked_since;
        since.map_or(Duration::ZERO, |since| since.elapsed())
    }

    fn waits_for_room(&self) -> bool {
        let is_waiting = |home: &Home| home.wait_for_space.is_waiting.load(Ordering::Relaxed);
        self.home.as_ref().is_some_and(is_waiting)
    }

    /// A one-line message for the operator during [`Self::stalled_for`].
    pub fn stall(&self) -> Option<String> {
        self.stalled_for().map(|_| {
            format!(
                "commands and queries have been waiting for a flush for over {} s: check the disk",
                STALLED_AFTER.as_secs()
            )
        })
    }

    /// A one-line warning for the operator if the file is damaged, unwritable, stalled or lost.
    pub fn warning(&self) -> Option<String> {
        let is_lost = |_: &&Home| self.is_lost.load(Ordering::Relaxed);
        let damage = self.check().err().map(|error| error.to_string());
        let damage = damage.or_else(|| self.stall());
        damage.or_else(|| self.home.as_ref().filter(is_lost).map(Home::loss_warning))
    }

    /// The current disk and memory usage, and the counters.
    pub fn usage(&self) -> FileUsage {
        let usage = self.queue.lock().usage;
        FileUsage {
            file_bytes: self.home.as_ref().map_or(0, Home::allocated),
            waits_for_room: self.waits_for_room(),
            ..usage
        }
    }

    pub(crate) fn sizes(&self) -> MapSizes {
        let (usage, view) = (self.usage(), self.view());
        MapSizes {
            file: usage.file_bytes,
            data: view.stats.data_bytes(),
            in_pieces: view.tree.as_ref().map_or(0, |tree| tree.piece_bytes),
            unflushed: usage.waiting_bytes + self.unfrozen_bytes.load(Ordering::Relaxed),
        }
    }

    /// Records the size of the writes since the last flush point.
    pub(crate) fn set_unfrozen(&self, layer: &Layer) {
        self.unfrozen_bytes.store(layer.bytes, Ordering::Relaxed);
        self.unfrozen_keys.store(layer.keys(), Ordering::Relaxed);
    }

    /// Whether there are writes since the last flush point.
    pub fn has_unfrozen_writes(&self) -> bool {
        self.unfrozen_keys.load(Ordering::Relaxed) > 0
    }

    /// The most pages that flushing all writes so far copies, in bytes.
    pub fn copied_bytes(&self) -> u64 {
        let view = self.view();
        let frozen: u64 = view.layers.iter().map(|layer| layer.keys()).sum();
        let keys = frozen + self.unfrozen_keys.load(Ordering::Relaxed);
        copied_bytes(keys, view.stats.data_bytes())
    }

    /// Requests a scrub, which verifies all pairs against their checksums and the map's tally.
    pub fn scrub(&self) {
        self.wants_scrub.store(true, Ordering::Relaxed);
        self.wake();
    }

    /// Makes current and future flushes fail on a full disk instead of waiting for space.
    pub fn stop_waiting(&self) {
        if let Some(home) = &self.home {
            home.wait_for_space.waits.store(false, Ordering::Relaxed);
        }
    }

    fn wake(&self) {
        // If the channel is full, a wake-up is already pending.
        let _ = self.more.get().map(|more| more.try_send(()));
    }

    pub(crate) fn view(&self) -> Arc<View> {
        Arc::clone(&self.queue.lock().view)
    }

    pub(crate) fn last_flush_point(self: &Arc<Self>) -> FlushPoint {
        let queue = self.queue.lock();
        FlushPoint {
            view: View::clone(&queue.view),
            file: Arc::clone(self),
            number: queue.flushed + queue.metas.len() as u64,
        }
    }

    /// Flushes all flush points so far, and returns the file's state and metadata.
    pub(crate) fn settled(self: &Arc<Self>) -> Result<(View, Vec<u8>), MapError> {
        self.last_flush_point().flushed()?;
        let reader = self.writing.lock().tree.read()?;
        view_of(reader)
    }

    pub(crate) fn add(
        &self,
        layer: Layer,
        stats: Stats,
        meta: Option<EncodeMeta>,
    ) -> Result<(), MapError> {
        let (is_full, oldest) = {
            let queue = &mut *self.queue.lock();
            queue.usage.waiting_bytes += layer.bytes;
            self.set_unfrozen(&Layer::default());
            queue.metas.push_back((meta, stats.clone()));
            let view = Arc::make_mut(&mut queue.view);
            view.layers.push(Arc::new(layer));
            view.stats = stats;
            let is_full = self.backlog(queue) > 1.0;
            queue.blocked_since = is_full.then(Instant::now);
            (is_full, queue.flushed + 1)
        };
        self.wake();
        if !is_full {
            return self.check();
        }
        let flushed = self.flush_upto(oldest);
        self.queue.lock().blocked_since = None;
        flushed
    }

    fn is_flushed(&self, number: u64) -> bool {
        self.queue.lock().flushed >= number
    }

    fn flush_upto(&self, number: u64) -> Result<(), MapError> {
        if self.is_flushed(number) {
            return self.check();
        }
        let flush = |writing: &mut Writing| {
            while !self.is_flushed(number) && self.flush(writing)? {}
            Ok(())
        };
        blocking(|| self.write(flush))
    }

    /// Runs `work` under the write lock. After the first error, all further writes fail.
    fn write<T>(
        &self,
        work: impl FnOnce(&mut Writing) -> Result<T, MapError>,
    ) -> Result<T, MapError> {
        let mut writing = self.writing.lock();
        self.check()?;
        let result = work(&mut writing).inspect_err(|error| {
            tracing::error!(map = ?self.id(), %error, "a map cannot be used any more");
            self.failure.get_or_init(|| error.clone());
        });
        // Otherwise the flush thread would retake the lock ahead of callers that wait for a flush.
        parking_lot::MutexGuard::unlock_fair(writing);
        result
    }

    /// Writes the queued flush points in one transaction, or as many as the disk has room for. Returns whether there were
    /// any.
    fn flush(&self, writing: &mut Writing) -> Result<bool, MapError> {
        let mut view = View::clone(&self.view());
        if view.layers.is_empty() {
            return Ok(false);
        }
        let room = self
            .home
            .as_ref()
            .map(|home| home.budget.disk().room_for_pages());
        let (mut keys, data) = (0, writing.stats.data_bytes());
        let fitting = view.layers.iter().take_while(|layer| {
            keys += layer.keys();
            room.is_none_or(|room| copied_bytes(keys, data) <= room)
        });
        view.layers.truncate(fitting.count().max(1));
        let meta = {
            let queue = &mut *self.queue.lock();
            let bytes = view.layers.iter().map(|layer| layer.bytes).sum();
            queue.pace.begin_flush(bytes, Instant::now());
            let (meta, stats) = &mut queue.metas[view.layers.len() - 1];
            view.stats.clone_from(stats);
            meta.take()
        };
        let meta = meta.map(|meta| meta()).transpose()?;
        let writes = || {
            let layers = view.layers.iter().map(|layer| &**layer);
            // Pairs of a discarded rollback state would only take disk space, which may be why it was discarded.
            let mut stats = view.stats.clone();
            merged(layers, (Unbounded, Unbounded), false)
                .map(move |(key, value)| (key, value.filter(|_| stats.tally_of(key).is_some())))
        };
        if let (Some(walk), Some(before)) = (&mut writing.walk, &view.tree) {
            walk.follow(before, writes())?;
        }
        writing.tree.commit(|writer| {
            writer.write_all(writes())?;
            writer.set_meta(meta.as_deref().map(|meta| (&view.stats, meta)))
        })?;
        // A rollback state may also have been created and discarded between two flushes.
        writing.may_have_garbage = true;
        writing.stats.clone_from(&view.stats);
        self.publish(writing, view.layers.len())?;
        Ok(true)
    }

    /// Switches readers to the last commit, and drops the oldest `layers`, which it contains.
    fn publish(&self, writing: &Writing, layers: usize) -> Result<(), MapError> {
        let tree = Some(Arc::new(writing.tree.read()?));
        // Freed after the lock is released.
        let (_metas, old) = {
            let queue = &mut *self.queue.lock();
            let view = View {
                tree,
                layers: queue.view.layers[layers..].to_vec(),
                stats: queue.view.stats.clone(),
            };
            queue.usage.waiting_bytes = view.layers.iter().map(|layer| layer.bytes).sum();
            queue.usage.flushes += u64::from(layers > 0);
            queue.flushed += layers as u64;
            queue.pace.end_flush(Instant::now());
            let metas: Vec<_> = queue.metas.drain(..layers).collect();
            (metas, std::mem::replace(&mut queue.view, Arc::new(view)))
        };
        if layers > 0 {
            drop_last(old, MAX_READ_TIME);
        }
        Ok(())
    }
}

/// Drops `shared` after its other owners, or after `limit`. The last owner of a view frees its layers, which takes so long
/// that it should not be a command.
fn drop_last<T>(shared: Arc<T>, limit: Duration) {
    wait_until(limit, || Arc::strong_count(&shared) == 1);
}

fn wait_until(limit: Duration, is_done: impl Fn() -> bool) {
    let started = Instant::now();
    while !is_done() && started.elapsed() < limit {
        std::thread::sleep(Duration::from_millis(1));
    }
}

/// The state and the metadata of a commit.
pub(crate) fn view_of(reader: Reader) -> Result<(View, Vec<u8>), MapError> {
    let unfinished = || MapError::damaged("it was never filled to its end");
    let (stats, meta) = reader.meta()?.ok_or_else(unfinished)?;
    let view = View {
        tree: Some(Arc::new(reader)),
        layers: Vec::new(),
        stats,
    };
    Ok((view, meta))
}

impl Drop for MapFile {
    /// redb writes when it closes the file, and that must not block on a full disk.
    fn drop(&mut self) {
        self.stop_waiting();
    }
}

impl fmt::Debug for MapFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("MapFile").field(&self.id()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dropping_a_shared_value_waits_for_its_other_references_until_the_timeout() {
        let reader = Arc::new(());
        drop_last(Arc::clone(&reader), Duration::from_millis(5));
        let replaced = Arc::clone(&reader);
        let flush = std::thread::spawn(|| drop_last(replaced, Duration::MAX));
        std::thread::sleep(Duration::from_millis(20));
        assert_eq!(Arc::strong_count(&reader), 2);
        drop(reader);
        flush.join().unwrap();
    }
}
