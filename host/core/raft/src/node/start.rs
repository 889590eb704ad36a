//! Starts openraft with the settings of a node.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, FutureExt};
use openraft::{Raft, SnapshotPolicy};
use rkv_machine::StateMachine;
use rkv_storage::LogStore;
use rkv_types::NodeId;
use rkv_types::config::{Config, RaftTiming};
use rkv_wire::TypeConfig;

use crate::peers::Network;

/// Limit on the entries of one append. The log reader also limits the bytes.
const MAX_PAYLOAD_ENTRIES: u64 = 4_096;

type Started = Result<Raft<TypeConfig, StateMachine>, Box<dyn Error + Send + Sync>>;

/// Starts openraft on the log and the state machine of a node.
///
/// The future is boxed, because openraft is generic: without a box, each program that awaits this
/// function would compile openraft again.
pub fn start(
    id: NodeId,
    config: &Config,
    network: Network,
    log: LogStore,
    state_machine: StateMachine,
) -> BoxFuture<'static, Started> {
    let config = raft_config(id, &config.timing, config.snapshots.keep_entries);
    async move {
        let config = Arc::new(config.validate()?);
        let raft = Raft::new(id, config, network, log, state_machine).await?;
        // Until openraft's core has run once, the metrics say term 0 and no members, and a member
        // that restarts would try to join again.
        raft.with_raft_state(|_| ()).await?;
        Ok(raft)
    }
    .boxed()
}

fn raft_config(id: NodeId, timing: &RaftTiming, keep_entries: u64) -> openraft::Config {
    let ms = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    // openraft starts no elections here, but still uses these timeouts: it grants no vote for
    // `lease` after the last heartbeat, and waits `vote_timeout` for votes. The last heartbeats of
    // a failed leader reach the nodes up to one heartbeat interval apart, so the lease is shortened
    // by one interval.
    let lease = timing.election_timeout_min - timing.heartbeat;
    let vote_timeout = lease - Duration::from_millis(1);
    openraft::Config {
        cluster_name: format!("rkv-{id}"),
        heartbeat_interval: ms(timing.heartbeat),
        // See `elections`.
        enable_elect: false,
        election_timeout_min: ms(vote_timeout),
        election_timeout_max: ms(lease),
        install_snapshot_timeout: ms(timing.snapshot_timeout),
        max_payload_entries: MAX_PAYLOAD_ENTRIES,
        // The daemon takes snapshots by the size of the log, which openraft does not know.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: keep_entries,
        // A leader that restarts would stand for election without a pre-vote, and before it has checked its data directory.
        enable_leader_restore: Some(false),
        ..openraft::Config::default()
    }
}
