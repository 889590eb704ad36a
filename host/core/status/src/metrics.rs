//! The metrics of a node, except those of its HTTP server.

use openraft::Instant as _;

use rkv_machine::{MachineHandle, MachineStatus, MapStatus};
use rkv_metrics::Page;
use rkv_raft::{NodeStatus, RaftNode};
use rkv_storage::LogStore;
use rkv_types::{LogIndex, NodeId};

/// Writes the metrics of a node.
pub(crate) fn write(node: &RaftNode, handle: &MachineHandle, status: &NodeStatus, page: &mut Page) {
    page.flag(
        "rkv_ready",
        "Whether this node passes all checks of /readyz.",
        status.checks.values().all(Option::is_none),
    );
    write_raft(node, status, page);
    write_log(&node.log, page);
    write_disk(status, page);
    write_machines(handle, status, page);
    crate::service_metrics::write(node, page);
    write_snapshots(node, handle, page);
}

fn write_raft(node: &RaftNode, status: &NodeStatus, page: &mut Page) {
    page.gauge("rkv_raft_term", "The term.", status.term as f64);
    page.flag(
        "rkv_raft_is_leader",
        "Whether this node leads, and a majority answers it.",
        status.leader == Some(status.id),
    );
    page.flag(
        "rkv_raft_has_leader",
        "Whether this node knows a leader that can commit.",
        status.leader.is_some(),
    );
    page.flag(
        "rkv_raft_is_voter",
        "Whether this node votes.",
        status.voters.contains(&status.id),
    );
    page.gauge(
        "rkv_raft_voters",
        "Members that vote.",
        status.voters.len() as f64,
    );
    page.gauge(
        "rkv_raft_learners",
        "Members that do not vote.",
        status.learners.len() as f64,
    );
    page.flag(
        "rkv_raft_stopped",
        "Whether an error has stopped this node.",
        status.stopped.is_some(),
    );
    page.index(
        "rkv_raft_last_log_index",
        "The last entry in the log.",
        status.last_log_index,
    );
    page.index(
        "rkv_raft_committed_index",
        "The last entry known to be committed.",
        status.committed_index,
    );
    page.index(
        "rkv_raft_applied_index",
        "The last entry applied.",
        status.applied_index,
    );
    page.index(
        "rkv_raft_snapshot_index",
        "The last entry that the newest snapshot covers.",
        status.snapshot_index,
    );
    page.index(
        "rkv_raft_purged_index",
        "The last entry purged from the log.",
        status.purged_index,
    );
    write_followers(node, page);
    page.gauge(
        "rkv_raft_proposals_pending",
        "Proposals of this node in flight.",
        node.proposals_pending() as f64,
    );
    node.recorder.write(page);
}

/// Writes the metrics of the members that this node replicates to, if it leads.
fn write_followers(node: &RaftNode, page: &mut Page) {
    let view = node.view();
    let members = view.metrics.replication.iter().flat_map(|all| all.keys());
    let ids = Vec::from_iter(members.copied().filter(|id| *id != view.metrics.id));
    let last = view.metrics.last_log_index;
    page.gauges(
        "rkv_raft_peer_lag_entries",
        "Entries that a peer lacks, reported by the leader.",
        ids.iter()
            .map(|id| ([("peer", id)], lag(last, view.matched(*id)) as f64)),
    );
    let silence = |id: NodeId| Some(([("peer", id)], view.acked(id)?.elapsed().as_secs_f64()));
    page.gauges(
        "rkv_raft_peer_silence_seconds",
        "Time since a peer last answered, reported by the leader.",
        ids.iter().copied().filter_map(silence),
    );
    node.network.metrics().write_round_trips(&ids, page);
}

fn write_log(log: &LogStore, page: &mut Page) {
    log.metrics().write(page);
    let running = log.running().unwrap_or_default();
    page.gauge(
        "rkv_log_running_commit_seconds",
        "Duration of the running commit so far.",
        running.as_secs_f64(),
    );
    page.flag(
        "rkv_log_failed",
        "Whether a write to the log has failed. No further write is tried.",
        log.failure().is_some(),
    );
}

/// Takes the sizes from the status, which does not wait for a volume that hangs.
fn write_disk(status: &NodeStatus, page: &mut Page) {
    if let Some(room) = status.disk_room_bytes {
        let help = "Bytes of commands that the disk has room for. Below 0 on a majority, writes are refused.";
        page.gauge("rkv_disk_room_bytes", help, room as f64);
    }
    if let Some(space) = status.disk() {
        let help = "Size of the disk of the data directory.";
        page.gauge("rkv_disk_size_bytes", help, space.total as f64);
    }
}

/// Writes the metrics of all state machines. Machines other than `main` have a label with
/// their name.
fn write_machines(handle: &MachineHandle, status: &NodeStatus, page: &mut Page) {
    handle.metrics().write(page);
    let mut machines: Vec<Labelled<'_>> = vec![(None, &status.fsm)];
    for (name, machine) in &status.machines {
        machines.push((Some(("machine", name.as_str())), machine));
    }
    let each = |figure: fn(&MachineStatus) -> f64| {
        let row = move |(labels, machine): &(_, &MachineStatus)| (*labels, figure(machine));
        machines.iter().map(row)
    };
    page.counters(
        "rkv_fsm_commands_total",
        "Commands applied.",
        each(|machine| machine.commands as f64),
    );
    page.counters(
        "rkv_fsm_queries_total",
        "Queries answered.",
        each(|machine| machine.queries as f64),
    );
    page.counters(
        "rkv_fsm_traps_total",
        "Commands that trapped.",
        each(|machine| machine.traps as f64),
    );
    page.counters(
        "rkv_fsm_repairs_total",
        "Repairs that replaced this node's state by a peer's snapshot.",
        each(|machine| machine.repairs as f64),
    );
    page.gauges(
        "rkv_fsm_memory_bytes",
        "Linear memory of the module.",
        each(|machine| machine.memory_bytes as f64),
    );
    page.gauges(
        "rkv_fsm_memory_limit_bytes",
        "Limit of the module's linear memory. Commands are refused above 90 % of it.",
        each(|machine| machine.memory_limit_bytes as f64),
    );
    page.gauges(
        "rkv_fsm_quarantined",
        "Whether this node's state is wrong or missing.",
        each(|machine| f64::from(u8::from(machine.quarantine.is_some()))),
    );
    page.gauges(
        "rkv_fsm_warnings",
        "Warnings about the state machine, which /readyz lists.",
        each(|machine| machine.warnings.len() as f64),
    );
    write_maps(&machines, page);
    let modules = machines.iter().filter_map(|(label, machine)| {
        let module = [
            ("name", machine.name.clone().unwrap_or_default()),
            ("version", machine.version.clone().unwrap_or_default()),
            ("sha256", machine.module?.to_string()),
        ];
        let label = label.map(|(label, name)| (label, name.to_owned()));
        Some((label.into_iter().chain(module), 1.0))
    });
    page.gauges("rkv_fsm_module_info", "The active module.", modules);
}

/// A state machine with its label. `main` has none.
type Labelled<'a> = (Option<(&'static str, &'a str)>, &'a MachineStatus);

/// Writes the metrics of the stored machines among `machines`.
fn write_maps(machines: &[Labelled<'_>], page: &mut Page) {
    let each = |figure: fn(&MapStatus) -> u64| {
        let row = move |(labels, machine): &(_, &MachineStatus)| {
            Some((*labels, figure(machine.map.as_ref()?) as f64))
        };
        machines.iter().filter_map(row)
    };
    page.gauges("rkv_map_pairs", "Pairs in the map.", each(|map| map.pairs));
    page.gauges(
        "rkv_map_used_bytes",
        "What the map counts as for its quota.",
        each(|map| map.used_bytes),
    );
    page.gauges(
        "rkv_map_quota_bytes",
        "The quota of the map.",
        each(|map| map.quota_bytes),
    );
    page.gauges(
        "rkv_map_file_bytes",
        "What the file of the map takes of the disk.",
        each(|map| map.file_bytes),
    );
    page.gauges(
        "rkv_map_unflushed_bytes",
        "Memory of the flush points that are not in the file yet. Commands wait above 128 MiB.",
        each(|map| map.unflushed_bytes),
    );
    page.gauges(
        "rkv_map_waiting_for_disk",
        "Whether a flush waits for room on the disk.",
        each(|map| map.waits_for_room.into()),
    );
    page.counters(
        "rkv_map_flushes_total",
        "Flushes of the map.",
        each(|map| map.flushes),
    );
    page.counters(
        "rkv_map_scrubs_total",
        "Scrubs of the map that have found nothing.",
        each(|map| map.scrubs),
    );
}

fn write_snapshots(node: &RaftNode, handle: &MachineHandle, page: &mut Page) {
    handle.metrics().write_snapshots(page);
    node.network.metrics().write_snapshots(page);
    let sizes = node.snapshots.sizes();
    page.gauge(
        "rkv_snapshots_kept",
        "Snapshots on disk.",
        sizes.len() as f64,
    );
    if let Some(newest) = sizes.last() {
        page.gauge(
            "rkv_snapshot_bytes",
            "Size of the newest snapshot.",
            *newest as f64,
        );
    }
}

/// The number of entries after `reached`, up to `last`.
pub(crate) fn lag(last: Option<LogIndex>, reached: Option<LogIndex>) -> u64 {
    let count = |index: Option<LogIndex>| index.map_or(0, |index| index + 1);
    count(last).saturating_sub(count(reached))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lag_is_the_number_of_entries_behind_and_is_never_negative() {
        assert_eq!(lag(None, None), 0);
        assert_eq!(lag(Some(0), None), 1);
        assert_eq!(lag(Some(7), Some(5)), 2);
        assert_eq!(lag(Some(5), Some(7)), 0);
    }
}
