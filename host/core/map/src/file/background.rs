//! The flush thread, and its work between flushes: garbage collection, scrubs, and the copy that shrinks a file.

use std::io;
use std::ops::Bound::{Excluded, Included};
use std::sync::atomic::Ordering;
use std::sync::mpsc::{Receiver, RecvTimeoutError, sync_channel};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use super::turns::{Previous, Turn};
use super::{MapFile, Writing};
use crate::MapError;
use crate::stats::{ROLLBACK, end_of, rollback_key};
use crate::walk::Walk;

/// The maximum number of pairs of discarded rollback states that one commit deletes.
const GARBAGE_PAIRS: usize = 16_384;

/// How often an idle flush thread looks for other work, such as a scrub.
const IDLE_PAUSE: Duration = Duration::from_secs(1);

/// The first scrub of a process is early, for nodes that are restarted every day.
pub(super) const FIRST_SCRUB: Duration = Duration::from_secs(60 * 60);
const SCRUB_INTERVAL: Duration = Duration::from_secs(24 * 60 * 60);

impl MapFile {
    /// Starts a thread that calls `work` until the file is dropped.
    pub(crate) fn work_in_background(self: &Arc<Self>, turn: Turn) -> io::Result<()> {
        let (more, news) = sync_channel(1);
        let file = Arc::downgrade(self);
        let thread = std::thread::Builder::new().name("rkv-flush".to_owned());
        thread.spawn(move || serve(&file, &news, &turn))?;
        self.more.get_or_init(|| more);
        Ok(())
    }

    /// Flushes the queued flush points, and does one step of garbage collection, scrubbing or
    /// shrinking. Returns whether there was anything to do.
    pub fn work(&self) -> Result<bool, MapError> {
        self.write(|writing| {
            let has_flushed = self.flush(writing)?;
            Ok(self.collect_garbage(writing)? || self.walk(writing)? || has_flushed)
        })
    }

    /// Whether a flush point waits for its flush.
    fn has_layers(&self) -> bool {
        !self.view().layers.is_empty()
    }

    /// Deletes some pairs of discarded rollback states. Returns whether there were any.
    fn collect_garbage(&self, writing: &mut Writing) -> Result<bool, MapError> {
        if !writing.may_have_garbage {
            return Ok(false);
        }
        let (mut keys, reader) = (Vec::new(), writing.tree.read()?);
        let kept = || writing.stats.rollbacks.iter().map(|state| state.since);
        let starts = [vec![ROLLBACK]].into_iter().chain(kept().map(end_of));
        let ends = kept().map(|since| rollback_key(since, &[]).to_vec());
        for (start, end) in starts.zip(ends.chain([vec![ROLLBACK + 1]])) {
            if start < end && keys.len() < GARBAGE_PAIRS {
                reader.scan((Included(&start), Excluded(&end)), false, |key, _| {
                    keys.push(key.to_vec());
                    keys.len() < GARBAGE_PAIRS
                })?;
            }
        }
        writing.may_have_garbage = keys.len() == GARBAGE_PAIRS;
        if keys.is_empty() {
            return Ok(false);
        }
        let deletes = || keys.iter().map(|key| (&key[..], None));
        if let Some(walk) = &mut writing.walk {
            walk.follow(&reader, deletes())?;
        }
        drop(reader);
        let tree = &writing.tree;
        tree.commit(|writer| writer.write_all(deletes()))?;
        self.publish(writing, 0)?;
        Ok(true)
    }

    /// Does a step of a scrub or of the copy that replaces the file. Returns whether one is under way.
    fn walk(&self, writing: &mut Writing) -> Result<bool, MapError> {
        let Some(home) = &self.home else {
            return Ok(false);
        };
        let is_lost = home.is_lost();
        if !self.is_lost.swap(is_lost, Ordering::Relaxed) && is_lost {
            tracing::warn!("{}", home.loss_warning());
        }
        if writing.walk.is_none() {
            let is_due = self.wants_scrub.swap(false, Ordering::Relaxed)
                || Instant::now() >= writing.next_scrub;
            let copying = Walk::copying(home, &writing.stats, is_lost);
            writing.walk = copying.or_else(|| is_due.then(Walk::default));
        }
        let Some(walk) = &mut writing.walk else {
            return Ok(false);
        };
        let reader = writing.tree.read()?;
        if !walk.step(&reader)?
            && let Some(walk) = writing.walk.take()
        {
            if let Some(copy) = walk.finish(&reader, &writing.stats)? {
                writing.tree = copy;
                self.publish(writing, 0)?;
            }
            writing.next_scrub = Instant::now() + SCRUB_INTERVAL;
            self.queue.lock().usage.scrubs += 1;
        }
        Ok(true)
    }
}

fn serve(file: &Weak<MapFile>, news: &Receiver<()>, turn: &Turn) {
    let (mut pause, mut previous) = (Duration::ZERO, None::<Previous>);
    while news.recv_timeout(pause) != Err(RecvTimeoutError::Disconnected) {
        let due = Instant::now();
        let is_due = file.upgrade().is_some_and(|file| file.has_layers());
        if let Some(previous) = previous.as_ref().filter(|_| is_due) {
            let end = due + previous.delay(turn, due);
            let has_time = || file.upgrade().is_some_and(|file| !file.is_behind());
            let left = || end.checked_duration_since(Instant::now());
            while has_time() && left().is_some_and(|left| news.recv_timeout(left).is_ok()) {}
        }
        let Some(file) = file.upgrade() else { return };
        // Ask again: during the delay, a waiting caller may have run the flush.
        let (started, flushes) = (Instant::now(), file.has_layers());
        let worked = file.work();
        let took = started.elapsed();
        if flushes {
            previous = Some(Previous { due, took });
        }
        pause = match worked {
            // Pause as long as the work took, so that background work uses at most half a core. A
            // new flush point ends the pause.
            Ok(true) => took.min(IDLE_PAUSE),
            Ok(false) => IDLE_PAUSE,
            Err(_) => return,
        };
    }
}
