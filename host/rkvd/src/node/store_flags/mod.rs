//! Applies `--quota-bytes` and `--keep-history` to the store.
//!
//! The store's limits are replicated, so the leader changes them through the log. It decides from the flags of all
//! members, so that a change of the leader changes nothing.

mod history;
mod quota;

pub(super) use quota::expect_reachable_quota;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rkv_raft::{Consensus, NodeStatus};
use rkv_switch::Switches;
use rkv_types::NodeId;
use rkv_types::config::{MAX_BODY_BYTES, RequestLimits, StoreFlags};

use crate::memory;
use history::History;

const ROUND_INTERVAL: Duration = Duration::from_secs(1);

/// A follower asks for the members' flags once in so many rounds, so that it knows the flags of a leader that fails.
const FOLLOWER_ROUNDS: u64 = 30;

/// How long a warning is not repeated.
const WARNING_INTERVAL: Duration = Duration::from_secs(3_600);

/// About how many copies of a value the store's module holds while it replaces the value.
const VALUE_COPIES: u64 = 6;

/// Logs warnings about conditions that last, each once in [`WARNING_INTERVAL`].
#[derive(Debug, Default)]
struct Warnings(BTreeMap<String, Instant>);

impl Warnings {
    fn log(&mut self, warning: String) {
        self.0.retain(|_, at| at.elapsed() < WARNING_INTERVAL);
        self.0.entry(warning).or_insert_with_key(|warning| {
            tracing::warn!("{warning}");
            Instant::now()
        });
    }
}

/// Warns if this node cannot carry requests of `--max-request-bytes`.
pub(super) fn check_request_size(limits: &RequestLimits) {
    let wanted = limits.max_request_bytes;
    if wanted > MAX_BODY_BYTES {
        tracing::warn!(
            "--max-request-bytes is {wanted}, but requests are limited to {MAX_BODY_BYTES} bytes, the maximum for a log entry"
        );
    }
    let carried = memory::for_modules().each / VALUE_COPIES;
    if wanted.min(MAX_BODY_BYTES) as u64 > carried {
        tracing::warn!(
            "this node has too little memory for --max-request-bytes: values of more than {carried} bytes may be refused"
        );
    }
}

/// Runs until the node's tasks end. `started_ms` is the wall clock at the start of this node.
pub(super) async fn apply(switches: Switches, started_ms: u64) {
    let consensus = Arc::clone(&switches.consensus);
    let node = &consensus.node;
    let has_flags = node.store_flags != StoreFlags::default();
    let (mut history, mut warnings) = (History::new(started_ms), Warnings::default());
    let mut known: BTreeMap<NodeId, StoreFlags> = BTreeMap::new();
    // The term in which this node, as a leader without flags, has found nothing to do.
    let mut idle_term = None;
    let mut round = 0_u64;
    loop {
        tokio::time::sleep(ROUND_INTERVAL).await;
        let (is_leader, term) = (node.view().is_leader(), node.term());
        let is_needed = has_flags || (is_leader && idle_term != Some(term));
        if !is_needed || !consensus.main.is_loaded() || consensus.main.handle.active().is_none() {
            continue;
        }
        let seen = history::observe(&consensus).await;
        if !has_flags && !seen.as_ref().is_some_and(history::is_managed) {
            idle_term = Some(term);
            continue;
        }
        let mut answers: Vec<Option<NodeStatus>> = Vec::new();
        if is_leader || round.is_multiple_of(FOLLOWER_ROUNDS) || lacks_voter(&consensus, &known) {
            let members = consensus.node.member_statuses().await;
            known.retain(|id, _| members.iter().any(|member| member.id == *id));
            answers.extend(members.into_iter().map(|member| member.stats));
            let reported = answers.iter().flatten();
            known
                .extend(reported.map(|status| (status.id, status.store_flags.unwrap_or_default())));
        }
        round += 1;
        let retentions: Vec<_> = known
            .values()
            .filter_map(|flags| flags.keep_history)
            .collect();
        if let Some(seen) = &seen {
            history.sample(seen, &retentions);
        }
        if !is_leader {
            continue;
        }
        quota::apply(&switches, answers, &mut warnings).await;
        let complete = (!lacks_voter(&consensus, &known)).then_some(&retentions[..]);
        history
            .apply(&consensus, seen.as_ref(), complete, &mut warnings)
            .await;
    }
}

fn lacks_voter(consensus: &Consensus, known: &BTreeMap<NodeId, StoreFlags>) -> bool {
    let voters = consensus.node.view().voters();
    voters.iter().any(|id| !known.contains_key(id))
}
