//! Applies `--keep-history`: the leader lifts the store's own limits of the history, and compacts as a client would.
//!
//! The limits that the store had before remain a minimum, so a flag that an earlier release ignored never shortens the
//! history. A lifted limit is [`LIFTED`] plus the earlier limit, so the minimum is replicated without a new kind of state.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use prost::Message;
use rkv_kv_api::etcd::CompactionRequest;
use rkv_kv_api::snapshot::DEFAULT_LIMITS;
use rkv_kv_api::{
    Answer, Command, HistoryLimits, PROTOCOL, Query, StatusQuery, answer, command, query,
};
use rkv_machine::Space;
use rkv_raft::{ClientCommand, Consensus, ProposeError};
use rkv_types::config::Retention;

use super::Warnings;
use super::quota::{FLAG, is_tight};

/// A limit that no store reaches, that no operator would choose, and that JavaScript represents exactly.
const LIFTED: u64 = 7 * MAX_MINIMUM;

/// The highest earlier limit that a lifted limit can carry, plus one.
const MAX_MINIMUM: u64 = 1_000_000_000_000_000;

/// How often a retention in revisions is applied, as in etcd. In between, slow watches can catch up.
const REVISIONS_INTERVAL: Duration = Duration::from_secs(300);

/// A retention in time is applied so many times within its duration.
const STEPS: u32 = 10;

const MAX_SAMPLES: usize = 4 * STEPS as usize;

/// The store on this node at one moment.
#[derive(Debug, Clone, Copy)]
pub(super) struct Seen {
    at: Instant,
    revision: i64,
    oldest_revision: i64,
    limits: HistoryLimits,
}

/// `None` if the machine `main` is no store, or does not answer.
pub(super) async fn observe(consensus: &Consensus) -> Option<Seen> {
    if consensus.main.handle.view().speaks(PROTOCOL) != Some(true) {
        return None;
    }
    let asked = Query::from(query::Kind::Status(StatusQuery {})).encode_to_vec();
    let bytes = consensus.main.reads.stale(None, asked.into()).await.ok()?;
    let decoded = Answer::decode(bytes).ok()?;
    let Some(answer::Kind::Status(status)) = decoded.kind else {
        return None;
    };
    Some(Seen {
        at: Instant::now(),
        revision: decoded.revision,
        oldest_revision: status.compacted_revision,
        limits: status.history_limits?,
    })
}

/// Whether a leader has lifted a limit.
pub(super) fn is_managed(seen: &Seen) -> bool {
    earlier(seen.limits) != seen.limits
}

/// The limits before they were lifted. Zero for a cluster that was founded with the flag.
fn earlier(limits: HistoryLimits) -> HistoryLimits {
    let of = |limit: u64| {
        let earlier = limit.checked_sub(LIFTED);
        earlier
            .filter(|earlier| *earlier < MAX_MINIMUM)
            .unwrap_or(limit)
    };
    HistoryLimits {
        changes: of(limits.changes),
        bytes: of(limits.bytes),
    }
}

fn lifted(earlier: HistoryLimits) -> HistoryLimits {
    let of = |limit: u64| LIFTED + limit.min(MAX_MINIMUM - 1);
    HistoryLimits {
        changes: of(earlier.changes),
        bytes: of(earlier.bytes),
    }
}

/// The limits for a store whose nodes no longer have the flag.
fn restored(limits: HistoryLimits) -> HistoryLimits {
    let or = |limit: u64, default: u64| if limit == 0 { default } else { limit };
    HistoryLimits {
        changes: or(earlier(limits).changes, DEFAULT_LIMITS.changes),
        bytes: or(earlier(limits).bytes, DEFAULT_LIMITS.bytes),
    }
}

/// Whether a store of `used` bytes is too large for a long history on a shared disk. The quota assumes the whole disk, so
/// the history would fill such a disk. A disk that is full already gains nothing from a shorter history.
fn outgrows(used: u64, disk: Space) -> bool {
    disk.share() < disk.total && disk.free >= disk.floor() && used > disk.share() / 4
}

/// The oldest revision that a limit of changes keeps at most: every revision has at least one change.
fn oldest_within(revision: i64, changes: u64) -> i64 {
    revision.saturating_sub_unsigned(changes)
}

/// The state of automatic compaction on one node. A restart forgets the samples, which only delays a compaction.
#[derive(Debug)]
pub(super) struct History {
    started_ms: u64,
    /// Revisions that the store had reached at some time, the latest last.
    samples: VecDeque<(Instant, i64)>,
    /// The oldest revision in the last round as the leader.
    last_oldest: Option<i64>,
}

impl History {
    pub(super) fn new(started_ms: u64) -> Self {
        Self {
            started_ms,
            samples: VecDeque::new(),
            last_oldest: None,
        }
    }

    /// Notes the revision, if a sample is due.
    pub(super) fn sample(&mut self, seen: &Seen, retentions: &[Retention]) {
        let intervals = retentions.iter().map(|retention| match *retention {
            Retention::Millis(ms) => Duration::from_millis(ms) / STEPS,
            Retention::All | Retention::Revisions(_) => REVISIONS_INTERVAL,
        });
        let interval = intervals.max().unwrap_or(REVISIONS_INTERVAL);
        let last = self.samples.back();
        if last.is_none_or(|(at, _)| seen.at.duration_since(*at) >= interval) {
            if self.samples.len() == MAX_SAMPLES {
                self.samples.pop_front();
            }
            self.samples.push_back((seen.at, seen.revision));
        }
    }

    /// The oldest revision that a retention or the minimum keeps.
    fn oldest_kept(&self, seen: &Seen, retentions: &[Retention]) -> i64 {
        let of = |retention: &Retention| match *retention {
            Retention::All => None,
            Retention::Millis(ms) => {
                let age = Duration::from_millis(ms);
                let mut samples = self.samples.iter().rev();
                let old_enough = samples.find(|(at, _)| seen.at.duration_since(*at) >= age);
                old_enough.map(|(_, revision)| *revision)
            }
            Retention::Revisions(count) => {
                let last = self.samples.back();
                last.map(|(_, revision)| oldest_within(*revision, count))
            }
        };
        let kept = retentions
            .iter()
            .map(|retention| of(retention).unwrap_or_default());
        let minimum = oldest_within(seen.revision, earlier(seen.limits).changes);
        kept.fold(minimum, i64::min)
    }

    /// Does the leader's work. `retentions` is `None` while the flags of a voter are unknown.
    pub(super) async fn apply(
        &mut self,
        consensus: &Consensus,
        seen: Option<&Seen>,
        retentions: Option<&[Retention]>,
        warnings: &mut Warnings,
    ) {
        let Some(seen) = seen else {
            return;
        };
        let has_flag = retentions.is_some_and(|retentions| !retentions.is_empty())
            || consensus.node.store_flags.keep_history.is_some();
        if !has_flag && !is_managed(seen) {
            return;
        }
        let view = consensus.main.handle.view();
        // A store in memory does not compact near its limit, so a long history would fill that store.
        let (used, quota) = view.room();
        let is_crowded = outgrows(used, consensus.node.smallest_disk());
        let applies = has_flag && view.is_stored() && !is_crowded;
        if is_crowded && is_managed(seen) {
            warnings.log(
                "the store has outgrown its share of a disk that other programs use too, and keeps less history than its \
                 retention asks for: free some space"
                    .to_owned(),
            );
        }
        if has_flag && !view.is_stored() {
            warnings.log(
                "--keep-history has no effect, because the store keeps its state in memory: run `rkv upgrade store`".to_owned(),
            );
        }
        let oldest = match retentions {
            Some(retentions) if applies => self.oldest_kept(seen, retentions),
            Some(_) if is_managed(seen) => {
                // Spares the store from trimming a long history in one call.
                oldest_within(seen.revision, restored(seen.limits).changes)
            }
            Some(_) => 0,
            None if consensus.node.store_flags.keep_history == Some(Retention::All) => 0,
            None => {
                warnings.log(
                    "the history is not compacted until every voter has reported its --keep-history: start or remove the \
                     nodes that are down"
                        .to_owned(),
                );
                0
            }
        };
        let before = self.last_oldest.replace(seen.oldest_revision);
        let is_cut = before.is_some_and(|before| seen.oldest_revision > before.max(oldest));
        if applies && is_cut && is_tight(used, quota) {
            warnings.log(format!(
                "the store is near its quota, and keeps less history than its retention asks for: raise {FLAG}, or delete keys"
            ));
        }

        let first = view.history.first().or(view.active.as_deref());
        let founded_ms = first.and_then(|first| first.time_ms);
        let is_new = founded_ms.is_some_and(|ms| ms >= self.started_ms);
        let limits = match applies {
            true if is_new && seen.limits == DEFAULT_LIMITS => lifted(HistoryLimits::default()),
            true => lifted(earlier(seen.limits)),
            false if retentions.is_some() && is_managed(seen) => restored(seen.limits),
            false => seen.limits,
        };
        if let Err(error) = change(consensus, seen, oldest, limits).await {
            warnings.log(format!("--keep-history is not applied yet: {error}"));
        }
    }
}

/// Compacts the history before the revision `oldest`, and sets the limits.
async fn change(
    consensus: &Consensus,
    seen: &Seen,
    oldest: i64,
    limits: HistoryLimits,
) -> Result<(), ProposeError> {
    if oldest > seen.oldest_revision.max(1) {
        let request = CompactionRequest {
            revision: oldest,
            physical: false,
        };
        propose(consensus, command::Kind::Compact(request)).await?;
        tracing::debug!(revision = oldest, "compacted the history");
    }
    if limits != seen.limits {
        propose(consensus, command::Kind::LimitHistory(limits)).await?;
        match earlier(limits) {
            own if own == limits => tracing::info!(
                "--keep-history is not in effect, so the store keeps {} changes",
                own.changes
            ),
            minimum if minimum.changes == 0 => tracing::info!("--keep-history is in effect"),
            minimum => tracing::info!(
                "--keep-history is in effect. The store also keeps the last {} changes, as before: \
                 `PUT /history?max_changes=1` ends that",
                minimum.changes
            ),
        }
    }
    Ok(())
}

async fn propose(consensus: &Consensus, kind: command::Kind) -> Result<(), ProposeError> {
    let proposed = ClientCommand {
        bytes: Command::from(kind).encode_to_vec().into(),
        protocol: Some(PROTOCOL.to_owned()),
        is_small: true,
        auth_revision: consensus.auth().checked_revision(),
        ..ClientCommand::default()
    };
    consensus.main.commands.propose(proposed).await.map(drop)
}

#[cfg(test)]
mod tests {
    use rkv_types::config::Retention::{All, Millis, Revisions};

    use super::*;

    const HOUR: u64 = 3_600_000;

    /// The oldest revision that is kept after so many minutes with 1,000 revisions each.
    fn oldest_after(minutes: u32, retentions: &[Retention], minimum: u64) -> i64 {
        let (start, mut history) = (Instant::now(), History::new(0));
        let seen = |minute: u32| Seen {
            at: start + Duration::from_secs(60) * minute,
            revision: 1_000 * i64::from(minute),
            oldest_revision: 0,
            limits: lifted(HistoryLimits {
                changes: minimum,
                bytes: 0,
            }),
        };
        for minute in 0..=minutes {
            history.sample(&seen(minute), retentions);
        }
        history.oldest_kept(&seen(minutes), retentions)
    }

    #[test]
    fn auto_compaction_keeps_the_longest_configured_retention_and_a_minimum_of_revisions() {
        let table: [(u32, &[Retention], u64, i64); 8] = [
            (470, &[Millis(8 * HOUR)], 0, 0),
            (4_800, &[Millis(8 * HOUR)], 0, 4_320_000),
            (4_847, &[Millis(8 * HOUR)], 0, 4_320_000),
            (4_800, &[Millis(HOUR), Millis(8 * HOUR)], 0, 4_320_000),
            (4_800, &[Millis(HOUR), All], 0, 0),
            (604, &[Revisions(10)], 0, 599_990),
            (600, &[Revisions(10)], 100_000, 500_000),
            (600, &[Millis(HOUR)], 100_000, 500_000),
        ];
        for (minutes, retentions, minimum, expected) in table {
            let oldest = oldest_after(minutes, retentions, minimum);
            assert_eq!(oldest, expected, "{minutes} minutes, {retentions:?}");
        }
    }

    #[test]
    fn history_retention_is_shortened_only_when_a_shared_disk_is_low_on_space_but_not_full() {
        let outgrows_gib = |used: u64, free: u64, foreign: u64| {
            let [total, free, foreign] = [100, free, foreign].map(|gib| gib << 30);
            outgrows(
                used << 30,
                Space {
                    total,
                    free,
                    foreign,
                },
            )
        };
        assert!(outgrows_gib(3, 6, 90));
        assert!(!outgrows_gib(2, 7, 90));
        assert!(!outgrows_gib(40, 50, 0), "the quota decides");
        assert!(
            !outgrows_gib(3, 0, 96),
            "another program has filled the disk"
        );
    }

    #[test]
    fn history_size_limits_that_were_raised_can_be_restored_to_their_original_values() {
        let own = HistoryLimits {
            changes: 5,
            bytes: 1 << 40,
        };
        assert_eq!(earlier(own), own);
        assert_eq!(restored(lifted(own)), own);
        assert_eq!(restored(lifted(HistoryLimits::default())), DEFAULT_LIMITS);
        let endless = HistoryLimits {
            changes: u64::MAX,
            bytes: u64::MAX,
        };
        let once = lifted(earlier(endless));
        assert_eq!(lifted(earlier(once)), once);
        assert!(oldest_within(1 << 40, earlier(once).changes) < 0);
    }
}
