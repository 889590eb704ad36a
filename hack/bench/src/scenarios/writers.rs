//! Writers that write without pauses, measure interruptions and detect lost writes.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use tokio::task::JoinSet;

use crate::client::Connection;
use crate::node::Node;
use crate::store;

/// Pause of a writer after an error.
const RETRY_PAUSE: Duration = Duration::from_millis(2);

/// The results of writers in a period.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Impact {
    pub(crate) writes: u64,
    /// Requests with a 5xx status.
    pub(crate) refused: u64,
    /// The longest time between two acknowledgements of the same writer.
    pub(crate) longest_pause: Duration,
    pub(crate) duration: Duration,
}

impl Impact {
    pub(crate) fn add(&mut self, other: Self) {
        self.writes += other.writes;
        self.refused += other.refused;
        self.longest_pause = self.longest_pause.max(other.longest_pause);
        self.duration += other.duration;
    }
}

/// Writers with their own connections and keys. They overwrite keys, so the state does not grow.
#[derive(Debug)]
pub(crate) struct Writers {
    idle: Vec<Writer>,
}

impl Writers {
    /// Creates `count` writers that share the first `keys` keys, which must exist.
    pub(crate) async fn connect(node: &Node, count: u64, keys: u64) -> Result<Self> {
        let share = keys / count;
        ensure!(share > 0, "{keys} keys are too few for {count} writers");
        let mut idle = Vec::new();
        for writer in 0..count {
            idle.push(Writer {
                connection: node.connect()?,
                first: writer * share,
                slots: vec![Slot::default(); share as usize],
                count: 0,
            });
        }
        Ok(Self { idle })
    }

    /// Writes while `work` runs.
    pub(crate) async fn during<T>(
        &mut self,
        work: impl Future<Output = Result<T>>,
    ) -> Result<(T, Impact)> {
        let begin = Instant::now();
        let stop = Arc::new(AtomicBool::new(false));
        let mut busy = JoinSet::new();
        for writer in self.idle.drain(..) {
            busy.spawn(writer.write_until(Arc::clone(&stop)));
        }
        let done = tokio::select! {
            done = work => done?,
            Some(ended) = busy.join_next() => {
                ended??;
                bail!("a writer ended too early");
            }
        };
        stop.store(true, Ordering::Relaxed);
        let mut impact = Impact::default();
        while let Some(writer) = busy.join_next().await {
            let (writer, own) = writer??;
            self.idle.push(writer);
            impact.add(own);
        }
        impact.duration = begin.elapsed();
        Ok((done, impact))
    }

    /// Reads every key that was written since the last call, and returns how many have lost an
    /// acknowledged write.
    pub(crate) async fn verify(&mut self) -> Result<u64> {
        let mut readers = JoinSet::new();
        for writer in self.idle.drain(..) {
            readers.spawn(writer.verify());
        }
        let mut lost = 0;
        while let Some(reader) = readers.join_next().await {
            let (writer, own) = reader??;
            self.idle.push(writer);
            lost += own;
        }
        Ok(lost)
    }
}

/// The writes of one key.
#[derive(Debug, Clone, Copy, Default)]
struct Slot {
    acknowledged: u64,
    /// The last write of unknown outcome, if it is newer.
    attempted: u64,
    unread: bool,
}

impl Slot {
    fn may_hold(self, count: Option<u64>) -> bool {
        count.is_some_and(|count| (self.acknowledged..=self.attempted).contains(&count))
    }
}

#[derive(Debug)]
struct Writer {
    connection: Connection,
    first: u64,
    slots: Vec<Slot>,
    count: u64,
}

impl Writer {
    async fn write_until(mut self, stop: Arc<AtomicBool>) -> Result<(Self, Impact)> {
        let mut impact = Impact::default();
        let mut last = Instant::now();
        while !stop.load(Ordering::Relaxed) {
            match self.write().await? {
                200 => {
                    impact.writes += 1;
                    impact.longest_pause = impact.longest_pause.max(last.elapsed());
                    last = Instant::now();
                }
                _ => {
                    impact.refused += 1;
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
            }
        }
        // Includes the time since the last acknowledgement.
        impact.longest_pause = impact.longest_pause.max(last.elapsed());
        Ok((self, impact))
    }

    /// Overwrites the next key and returns the status: 200 or 5xx.
    async fn write(&mut self) -> Result<u16> {
        self.count += 1;
        let place = (self.count % self.slots.len() as u64) as usize;
        let path = format!("/keys/{}", store::key(self.first + place as u64));
        let slot = &mut self.slots[place];
        slot.attempted = self.count;
        slot.unread = true;
        let value = store::value(self.count);
        let response = self.connection.post(&path, value.as_bytes()).await;
        let response = response.context("a writer lost its connection")?;
        match response.status {
            200 => slot.acknowledged = self.count,
            500.. => {}
            _ => bail!(response.summary()),
        }
        Ok(response.status)
    }

    async fn verify(mut self) -> Result<(Self, u64)> {
        let mut lost = 0;
        for (number, slot) in (self.first..).zip(&mut self.slots) {
            if !std::mem::take(&mut slot.unread) {
                continue;
            }
            let path = format!("/keys/{}", store::key(number));
            let response = self.connection.get(&path).await?;
            let found = match response.status {
                200 => store::count_of(&response.body),
                404 => None,
                _ => bail!(response.summary()),
            };
            lost += u64::from(!slot.may_hold(found));
        }
        Ok((self, lost))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_has_its_last_acknowledged_write_or_a_later_one_of_unknown_outcome() {
        let slot = Slot {
            acknowledged: 7,
            attempted: 9,
            unread: true,
        };
        for (found, fits) in [(None, false), (Some(6), false), (Some(7), true)] {
            assert_eq!(slot.may_hold(found), fits, "{found:?}");
        }
        assert!(slot.may_hold(Some(9)) && !slot.may_hold(Some(10)));
    }

    #[test]
    fn merging_writer_statistics_sums_the_writes_and_keeps_the_longest_pause() {
        let impact = |millis| Impact {
            writes: 2,
            longest_pause: Duration::from_millis(millis),
            ..Impact::default()
        };
        let mut sum = impact(3);
        sum.add(impact(9));
        sum.add(impact(1));
        assert_eq!((sum.writes, sum.longest_pause.as_millis()), (6, 9));
    }
}
