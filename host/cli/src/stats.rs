//! The stats of all nodes and their machines. Older nodes omit some fields.

use std::collections::{BTreeMap, BTreeSet};
use std::iter;

use rkv_client::machines::MAIN;
use rkv_client::stored::MapSize;
use rkv_client::{Client, Error};
use serde::{Deserialize, Serialize};

use crate::output::shown;

/// The first log version that needs `rkv upgrade finish`. Nodes raise the log version to earlier ones automatically.
const FIRST_FINISHED_BY_HAND: u32 = 6;

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Cluster {
    pub(crate) nodes: Vec<Node>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Node {
    pub(crate) id: u64,
    /// `None` if the node does not answer.
    pub(crate) stats: Option<Stats>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Stats {
    pub(crate) state: String,
    pub(crate) last_log_index: Option<u64>,
    pub(crate) applied_index: Option<u64>,
    pub(crate) fsm: Fsm,
    machines: BTreeMap<String, Fsm>,
    warnings: Vec<String>,
    #[serde(skip_serializing)]
    time_ms: Option<i64>,
    #[serde(skip_serializing)]
    receiving: Option<Receiving>,
    log_version: u32,
    newest_log_version: u32,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Fsm {
    pub(crate) commands: u64,
    pub(crate) queries: u64,
    pub(crate) memory_bytes: u64,
    memory_limit_bytes: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) map: Option<MapSize>,
    quarantine: Option<String>,
    warnings: Vec<String>,
    loading: bool,
}

#[derive(Debug, Deserialize)]
struct Receiving {
    bytes: u64,
    total_bytes: u64,
}

/// The size of a machine, on the node where it is largest.
#[derive(Debug, Serialize)]
pub(crate) struct Usage<'a> {
    machine: &'a str,
    memory_bytes: u64,
    memory_limit_bytes: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    map: Option<MapSize>,
}

impl Usage<'_> {
    pub(crate) fn line(&self) -> String {
        let room = room(self.memory_bytes, self.memory_limit_bytes, self.map);
        format!("machine {}: {room}", self.machine)
    }
}

/// Formats usage and limit: the quota for a stored machine, and the memory for a memory machine.
pub(crate) fn room(memory_bytes: u64, limit: Option<u64>, map: Option<MapSize>) -> String {
    match map {
        Some(map) => memory(map.used_bytes, Some(map.quota_bytes)),
        None => memory(memory_bytes, limit),
    }
}

/// Rounds up to MiB, so that a small state does not look empty.
pub(crate) fn memory(bytes: u64, limit: Option<u64>) -> String {
    let mib = |bytes: u64| bytes.div_ceil(1 << 20);
    match limit.filter(|limit| *limit > 0) {
        Some(limit) => format!("{} of {} MiB", mib(bytes), mib(limit)),
        None => format!("{} MiB", mib(bytes)),
    }
}

impl Stats {
    fn machines(&self) -> impl Iterator<Item = (&str, &Fsm)> {
        let others = self.machines.iter().map(|(name, fsm)| (name.as_str(), fsm));
        iter::once((MAIN, &self.fsm)).chain(others)
    }
}

impl Cluster {
    pub(crate) async fn ask(client: &Client) -> Result<Self, Error> {
        client.get_json("/stats?scope=cluster").await
    }

    pub(crate) fn answering(&self) -> impl Iterator<Item = (u64, &Stats)> {
        let nodes = self.nodes.iter();
        nodes.filter_map(|node| Some((node.id, node.stats.as_ref()?)))
    }

    /// Every state machine, the main one first.
    pub(crate) fn usage(&self) -> Vec<Usage<'_>> {
        let mut most = BTreeMap::new();
        for (name, fsm) in self.answering().flat_map(|(_, stats)| stats.machines()) {
            let known = most.entry((name != MAIN, name)).or_insert((0, None, None));
            *known = (fsm.memory_bytes, fsm.memory_limit_bytes, fsm.map).max(*known);
        }
        let usage = |((_, machine), (memory_bytes, memory_limit_bytes, map))| Usage {
            machine,
            memory_bytes,
            memory_limit_bytes,
            map,
        };
        most.into_iter().map(usage).collect()
    }

    /// A warning for each clock that differs from the median by a minute or more.
    fn wrong_clocks(&self) -> impl Iterator<Item = String> {
        let times = self
            .answering()
            .filter_map(|(id, stats)| Some((stats.time_ms?, id)));
        let mut times: Vec<(i64, u64)> = times.collect();
        times.sort_unstable();
        let middle = times
            .get(times.len().saturating_sub(1) / 2)
            .map_or(0, |it| it.0);
        times.into_iter().filter_map(move |(time, id)| {
            let side = if time > middle { "ahead" } else { "behind" };
            let ms = time.abs_diff(middle);
            (ms >= 60_000).then(|| {
                format!("the clock of node {id} is {} minutes {side}: tokens and certificates expire by it", (ms + 30_000) / 60_000)
            })
        })
    }

    /// The problems of all machines and nodes. A warning that several nodes report for one machine appears once.
    pub(crate) fn warnings(&self) -> BTreeSet<String> {
        let mut all: BTreeSet<String> = self.wrong_clocks().collect();
        for (id, stats) in self.answering() {
            for (name, fsm) in stats.machines() {
                all.extend(fsm.warnings.iter().map(|warning| match name {
                    MAIN => warning.clone(),
                    name => format!("machine {name}: {warning}"),
                }));
                if let Some(reason) = &fsm.quarantine {
                    all.insert(format!(
                        "machine {name} is out of order on node {id}: {reason}"
                    ));
                }
                if fsm.loading {
                    all.insert(format!("machine {name} is loading on node {id}"));
                }
            }
            if let Some(Receiving { bytes, total_bytes }) = stats.receiving {
                let arrived = memory(bytes, Some(total_bytes));
                all.insert(format!("node {id} is receiving a snapshot: {arrived}"));
            }
            for warning in &stats.warnings {
                // The text names the member, and several nodes may report it, so omit the reporting node.
                if warning.starts_with("members: ") {
                    all.insert(warning.clone());
                } else if !all.contains(warning) {
                    all.insert(format!("node {id}: {warning}"));
                }
            }
        }
        all
    }

    /// Whether every member could use a newer log version than the cluster does.
    pub(crate) fn awaits_finish(&self) -> bool {
        let stats = || self.answering().map(|(_, stats)| stats);
        let used = stats().map(|it| it.log_version).max().unwrap_or_default();
        let newest = stats().map(|it| it.newest_log_version).min();
        stats().count() == self.nodes.len()
            && newest.is_some_and(|newest| newest >= FIRST_FINISHED_BY_HAND && used < newest)
    }
}

pub(crate) fn warning_line(warning: &str) -> String {
    format!("warning: {}", shown(warning.as_bytes()))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn cluster(stats: &[Value]) -> Cluster {
        let node = |(id, stats)| json!({ "id": id, "stats": stats });
        let nodes: Vec<Value> = (1_u64..).zip(stats).map(node).collect();
        serde_json::from_value(json!({ "nodes": nodes })).unwrap()
    }

    #[test]
    fn an_upgrade_can_be_finished_once_all_members_are_new() {
        let node =
            |used: u32, newest: u32| json!({ "log_version": used, "newest_log_version": newest });
        assert!(cluster(&[node(5, 6), node(5, 6)]).awaits_finish());
        for other in [node(6, 6), node(5, 5), Value::Null] {
            assert!(!cluster(&[node(5, 6), other]).awaits_finish());
        }
        assert!(!cluster(&[node(1, 5)]).awaits_finish());
        assert!(!cluster(&[]).awaits_finish());
    }

    #[test]
    fn every_machine_has_its_memory_and_its_troubles() {
        let jobs = |mib: u64| json!({ "memory_bytes": mib << 20, "memory_limit_bytes": 16 << 20, "warnings": ["full"] });
        let cluster = cluster(&[
            json!({ "machines": { "jobs": jobs(15) }, "warnings": ["too much", "machine jobs: full"] }),
            json!({ "fsm": { "quarantine": "differs" }, "machines": { "jobs": jobs(14), "a": { "loading": true } } }),
        ]);
        let lines: Vec<String> = cluster.usage().iter().map(Usage::line).collect();
        let expected = [
            "machine main: 0 MiB",
            "machine a: 0 MiB",
            "machine jobs: 15 of 16 MiB",
        ];
        assert_eq!(lines, expected);
        let expected = [
            "machine a is loading on node 2",
            "machine jobs: full",
            "machine main is out of order on node 2: differs",
            "node 1: too much",
        ];
        assert_eq!(Vec::from_iter(cluster.warnings()), expected);
    }
}
