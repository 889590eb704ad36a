//! Slows down a writer that is faster than the flushes.
//!
//! A flush frees its layers only at its end, which can be seconds away. A writer that reached a limit would wait for all of
//! that time. So the room below the limits is spread over the time that the flush still needs, in many short pauses.

use std::time::{Duration, Instant};

use super::{MapFile, Queue, wait_until};
use crate::blocking;
use crate::view::Layer;

/// The limit for the memory of unflushed writes, in bytes.
const MAX_WAITING_BYTES: u64 = 128 << 20;

/// The limit for the time that unflushed commands took to apply. It bounds the replay after a crash, at the price of smaller
/// flushes. The slowest layer does not count, so that any layer can be flushed while the next one is written.
const MAX_WAITING_TIME: Duration = Duration::from_secs(3);

/// The share of a limit from which a map is behind. Up to there the writer never pauses: the time of a flush is only an
/// estimate, and readers wait for a follower that is slower than its leader.
const BEHIND: f64 = 0.5;

/// The share of a limit that counts as free even in a full backlog, so that small commands never pause for long.
const MIN_ROOM: f64 = 1.0 / 32.0;

/// The time by which a writer may get ahead of its pace in a burst.
const BURST: Duration = Duration::from_millis(20);

/// Shorter pauses are added up, because each pause hands the thread's tasks over.
const MIN_PAUSE: Duration = Duration::from_millis(5);
const MAX_PAUSE: Duration = Duration::from_secs(1);

/// Limits the estimate from a much smaller flush, whose time was mostly fixed costs.
const MAX_GROWTH: f64 = 4.0;

/// A longer flush is probably stuck. The writer then runs into a limit, where its wait is reported.
const LONGEST_FLUSH: Duration = Duration::from_secs(20);

/// Unflushed writes, as shares of the limits.
#[derive(Debug, Clone, Copy, Default)]
struct Backlog {
    memory: f64,
    replay: f64,
}

impl Backlog {
    fn of<'a>(layers: impl IntoIterator<Item = &'a Layer>) -> Self {
        let (mut bytes, mut time, mut slowest) = (0, Duration::ZERO, Duration::ZERO);
        for layer in layers {
            bytes += layer.bytes;
            time += layer.apply_time;
            slowest = slowest.max(layer.apply_time);
        }
        Self {
            memory: bytes as f64 / MAX_WAITING_BYTES as f64,
            replay: (time - slowest).div_duration_f64(MAX_WAITING_TIME),
        }
    }

    /// The share of the nearer limit.
    fn share(self) -> f64 {
        self.memory.max(self.replay)
    }

    /// The share of the room above `earlier` that was used up since then.
    fn used_since(self, earlier: Self) -> f64 {
        let used = |now: f64, earlier: f64| (now - earlier) / (1.0 - earlier).max(MIN_ROOM);
        let (memory, replay) = (
            used(self.memory, earlier.memory),
            used(self.replay, earlier.replay),
        );
        memory.max(replay).clamp(0.0, 1.0)
    }
}

/// Decides on the writer's pauses. Reads no clock.
#[derive(Debug, Default)]
pub(super) struct Pace {
    /// The bytes and the duration of the previous flush.
    previous: Option<(u64, Duration)>,
    running: Option<Flush>,
}

#[derive(Debug)]
struct Flush {
    bytes: u64,
    started: Instant,
    /// The backlog after the writer's last commands, and the time at which the writer could go on.
    writer: Option<(Backlog, Instant)>,
}

impl Pace {
    pub(super) fn begin_flush(&mut self, bytes: u64, now: Instant) {
        self.running = Some(Flush {
            bytes,
            started: now,
            writer: None,
        });
    }

    pub(super) fn end_flush(&mut self, now: Instant) {
        if let Some(flush) = self.running.take() {
            self.previous = Some((flush.bytes, now - flush.started));
        }
    }

    /// The pause after commands that have left this `backlog`. There is none during the first flush, so that a start does
    /// not wait for a flush.
    fn pause(&mut self, backlog: Backlog, now: Instant) -> Option<Duration> {
        let (flush, (bytes, took)) = self.running.as_mut().zip(self.previous)?;
        let elapsed = Some(now - flush.started).filter(|elapsed| *elapsed < LONGEST_FLUSH)?;
        let growth = (flush.bytes as f64 / bytes.max(1) as f64).min(MAX_GROWTH);
        let expected = took.mul_f64(growth).min(LONGEST_FLUSH / 2);
        // An overestimate: a flush that ends on time leaves a quarter of the room, and a late one still leaves some.
        let time_left = expected.max(elapsed) - elapsed / 2;
        let (earlier, mut due) = flush.writer.unwrap_or((backlog, now));
        if backlog.share() > BEHIND {
            due += time_left.mul_f64(backlog.used_since(earlier));
        }
        let due = due.clamp(now.checked_sub(BURST).unwrap_or(now), now + MAX_PAUSE);
        flush.writer = Some((backlog, due));
        Some(due.saturating_duration_since(now)).filter(|pause| *pause >= MIN_PAUSE)
    }
}

impl MapFile {
    /// Whether the unflushed flush points have reached half of a limit, so that the writer may soon have to wait.
    pub fn is_behind(&self) -> bool {
        self.backlog(&self.queue.lock()) > BEHIND
    }

    /// The share of the nearer limit that the unflushed flush points take. Time does not count before the first flush, so
    /// that startup does not wait for one, nor without a flush thread, so that tests flush deterministically.
    pub(super) fn backlog(&self, queue: &Queue) -> f64 {
        let backlog = Backlog::of(queue.view.layers.iter().map(|layer| &**layer));
        if self.more.get().is_some() && queue.flushed > 0 {
            backlog.share()
        } else {
            backlog.memory
        }
    }

    /// See [`Map::keep_pace`](crate::Map::keep_pace). `top` has the writes since the last flush point.
    pub(crate) fn keep_pace(&self, top: &Layer) {
        let mut queue = self.queue.lock();
        // A full disk is not helped by pauses, and they would delay the deletes that make room.
        if queue.pace.running.is_none() || self.waits_for_room() {
            return;
        }
        let backlog = Backlog::of(queue.view.layers.iter().map(|layer| &**layer).chain([top]));
        let (pause, oldest) = (queue.pace.pause(backlog, Instant::now()), queue.flushed + 1);
        drop(queue);
        if let Some(pause) = pause {
            blocking(|| wait_until(pause, || self.is_flushed(oldest)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(count: u64) -> Duration {
        Duration::from_millis(count)
    }

    /// The results of [`simulate`].
    #[derive(Debug, Default)]
    struct Seen {
        layers: u32,
        fullest: f64,
        longest_pause: Duration,
    }

    /// Five minutes of a writer whose commands each write `bytes` in 4 ms, with a flush point after 200 commands. The flushes
    /// take the times of `per_layer` in turn.
    fn simulate(bytes: u64, per_layer: &[Duration]) -> Seen {
        let (mut pace, mut seen, start) = (Pace::default(), Seen::default(), Instant::now());
        let (mut frozen, mut top) = (Vec::<Layer>::new(), Layer::default());
        let (mut now, mut flush, mut per_layer) = (start, None, per_layer.iter().cycle());
        while now - start < Duration::from_secs(300) {
            if let Some((layers, end)) = flush.take_if(|(_, end)| *end <= now) {
                pace.end_flush(end);
                frozen.drain(..layers);
            }
            if flush.is_none() && !frozen.is_empty() {
                pace.begin_flush(frozen.iter().map(|layer| layer.bytes).sum(), now);
                let took = *per_layer.next().unwrap() * frozen.len() as u32;
                flush = Some((frozen.len(), now + took));
            }
            now += ms(4);
            top.bytes += bytes;
            top.apply_time += ms(4);
            if top.apply_time == ms(800) {
                frozen.push(std::mem::take(&mut top));
                seen.layers += 1;
            }
            let backlog = Backlog::of(frozen.iter().chain([&top]));
            let pause = pace.pause(backlog, now).unwrap_or_default();
            now += pause;
            seen.fullest = seen.fullest.max(backlog.share());
            seen.longest_pause = seen.longest_pause.max(pause);
        }
        seen
    }

    #[test]
    fn a_writer_does_not_pause_while_the_flushes_keep_up() {
        for bytes in [100, 160 << 10] {
            let seen = simulate(bytes, &[ms(100), ms(750), ms(600)]);
            assert_eq!((seen.layers, seen.longest_pause), (375, Duration::ZERO));
        }
    }

    #[test]
    fn throttling_keeps_a_fast_writer_below_the_backlog_limit_and_near_full_flush_throughput() {
        for bytes in [100, 160 << 10] {
            for per_layer in [[1_500; 3], [2_000; 3], [1_200, 2_400, 1_800]] {
                let seen = simulate(bytes, &per_layer.map(ms));
                let possible = 3 * 300_000 / per_layer.iter().sum::<u64>();
                assert!(seen.fullest < 1.0, "{seen:?}");
                assert!(seen.longest_pause < ms(150), "{seen:?}");
                assert!(u64::from(seen.layers) > possible * 9 / 10, "{seen:?}");
            }
        }
    }

    #[test]
    fn a_writer_is_paused_for_a_bounded_time_once_the_flush_backlog_exceeds_half_its_limit() {
        let (mut pace, start) = (Pace::default(), Instant::now());
        let backlog = |memory| Backlog {
            memory,
            replay: 0.0,
        };
        pace.begin_flush(0, start);
        pace.end_flush(start + ms(600_000));
        let start = start + ms(600_000);
        pace.begin_flush(1 << 20, start);
        assert_eq!(pace.pause(backlog(0.1), start), None);
        assert_eq!(pace.pause(backlog(BEHIND), start), None);
        assert_eq!(pace.pause(backlog(1.5), start), Some(MAX_PAUSE));
        assert_eq!(pace.pause(backlog(1.500_001), start + MAX_PAUSE), None);
        assert_eq!(pace.pause(backlog(2.0), start + LONGEST_FLUSH), None);
    }
}
