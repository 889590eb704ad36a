//! The stats of all nodes and their machines.

use std::collections::{BTreeMap, BTreeSet};
use std::iter;

use rkv_api::cluster::Outage;
use rkv_client::machines::MAIN;
use rkv_client::status::{Resources, Server};
use rkv_client::stored::MapSize;
use rkv_client::{Client, Error};
use serde::{Deserialize, Serialize};

use crate::common::output::shown;

/// The most memory that a module of 32-bit WebAssembly can have.
const MAX_MEMORY_MIB: u64 = 4096;

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Cluster {
    pub(crate) nodes: Vec<NodeEntry>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) no_majority: Option<Outage>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct NodeEntry {
    pub(crate) id: u64,
    /// `None` if the node does not answer.
    pub(crate) stats: Option<Stats>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Stats {
    pub(crate) state: String,
    pub(crate) last_log_index: Option<u64>,
    pub(crate) applied_index: Option<u64>,
    pub(crate) fsm: Fsm,
    #[serde(default)]
    machines: BTreeMap<String, Fsm>,
    warnings: Vec<String>,
    #[serde(skip_serializing)]
    checks: BTreeMap<String, Option<String>>,
    #[serde(skip_serializing)]
    time_ms: i64,
    #[serde(skip_serializing)]
    receiving: Option<Receiving>,
    #[serde(skip_serializing)]
    server: Option<Server>,
    #[serde(default)]
    pub(crate) resources: Option<Resources>,
    log_version: u32,
    newest_log_version: u32,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Fsm {
    #[serde(skip_serializing)]
    module: Option<String>,
    pub(crate) commands: u64,
    pub(crate) queries: u64,
    pub(crate) memory_bytes: u64,
    memory_limit_bytes: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) map: Option<MapSize>,
    quarantine: Option<String>,
    warnings: Vec<String>,
    loading: bool,
    /// Whether only kept states are left of the machine.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    removed: bool,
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
    memory_limit_bytes: u64,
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
pub(crate) fn room(memory_bytes: u64, limit: u64, map: Option<MapSize>) -> String {
    match map {
        Some(map) => memory(map.used_bytes, map.quota_bytes),
        None => memory(memory_bytes, limit),
    }
}

/// Rounds up to MiB, so that a small state does not look empty. A `limit` of 0 is not shown.
pub(crate) fn memory(bytes: u64, limit: u64) -> String {
    let mib = |bytes: u64| bytes.div_ceil(1 << 20);
    match limit {
        0 => format!("{} MiB", mib(bytes)),
        limit => format!("{} of {} MiB", mib(bytes), mib(limit)),
    }
}

impl Fsm {
    /// Adds the command that doubles the limit, or the size if that is more, to the warning of a full machine.
    fn with_advice(&self, name: &str, warning: &str) -> String {
        let doubled = |bytes: u64| 2 * bytes.div_ceil(1 << 20);
        let flags = match (self.map, self.memory_limit_bytes) {
            (Some(map), _) if warning.starts_with("quota: ") => Some(format!(
                "--quota-mb {}",
                doubled(map.quota_bytes.max(map.used_bytes))
            )),
            (None, limit) if warning.starts_with("memory: ") => {
                let mib = doubled(limit).min(MAX_MEMORY_MIB);
                ((mib << 20) > limit).then(|| format!("--memory-mb {mib} --from-snapshot"))
            }
            _ => None,
        };
        match (&self.module, flags) {
            (Some(id), Some(flags)) => {
                format!("{warning}: `rkv machine activate {name} {id} {flags}`")
            }
            _ => warning.to_owned(),
        }
    }
}

impl Stats {
    /// The failed checks that the rest of the status does not show, and that do not pass by waiting for a moment.
    fn failures(&self) -> impl Iterator<Item = &String> {
        let is_shown = move |name: &str| match name {
            "applied" | "module" | "digest" | "leader" => true,
            "voter" => self.state == "Learner",
            _ => false,
        };
        let checks = self.checks.iter().filter(move |(name, _)| !is_shown(name));
        let reasons = checks.filter_map(|(_, reason)| reason.as_ref());
        let has_warning = |reason: &str| self.warnings.iter().any(|text| text.ends_with(reason));
        reasons.filter(move |reason| !has_warning(reason))
    }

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
        let machines = self.answering().flat_map(|(_, stats)| stats.machines());
        for (name, fsm) in machines.filter(|(_, fsm)| !fsm.removed) {
            let known = most.entry((name != MAIN, name)).or_insert((0, 0, None));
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
        let times = self.answering().map(|(id, stats)| (stats.time_ms, id));
        let mut times: Vec<(i64, u64)> = times.collect();
        times.sort_unstable();
        let middle = times
            .get(times.len().saturating_sub(1) / 2)
            .map_or(0, |(time, _)| *time);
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
                let warnings = fsm.warnings.iter().map(|text| fsm.with_advice(name, text));
                all.extend(warnings.map(|warning| match name {
                    MAIN => warning,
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
                let arrived = memory(bytes, total_bytes);
                all.insert(format!("node {id} is receiving a snapshot: {arrived}"));
            }
            for failure in stats.failures() {
                all.insert(format!("node {id} is not ready: {failure}"));
            }
            // `rkv status` has its own warning for an open cluster.
            let of_server = stats.server.iter().flat_map(|server| &server.warnings);
            let of_server = of_server.filter(|warning| !warning.starts_with("open: "));
            for warning in stats.warnings.iter().chain(of_server) {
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
        let used = stats().map(|node| node.log_version).max();
        let newest = stats().map(|node| node.newest_log_version).min();
        stats().count() == self.nodes.len() && used < newest
    }
}

pub(crate) fn warning_line(warning: &str) -> String {
    format!("warning: {}", shown(warning.as_bytes()))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// Adds the fields of `defaults` that `given` lacks.
    fn fill(given: &mut Value, defaults: &Value) {
        let given = given.as_object_mut().unwrap();
        for (name, value) in defaults.as_object().unwrap() {
            given.entry(name).or_insert_with(|| value.clone());
        }
    }

    /// Each node is healthy and idle, except for the given fields. `null` is a node that does not answer.
    fn cluster(stats: &[Value]) -> Cluster {
        let healthy = json!({
            "state": "Follower", "fsm": {}, "machines": {}, "warnings": [], "checks": {}, "time_ms": 0,
            "log_version": 12, "newest_log_version": 12,
        });
        let idle = json!({
            "commands": 0, "queries": 0, "memory_bytes": 0, "memory_limit_bytes": 0, "warnings": [], "loading": false,
        });
        let node = |(id, mut stats): (u64, Value)| {
            if !stats.is_null() {
                fill(&mut stats, &healthy);
                fill(&mut stats["fsm"], &idle);
                for machine in stats["machines"].as_object_mut().unwrap().values_mut() {
                    fill(machine, &idle);
                }
            }
            json!({ "id": id, "stats": stats })
        };
        let nodes: Vec<Value> = (1..).zip(stats.iter().cloned()).map(node).collect();
        serde_json::from_value(json!({ "nodes": nodes })).unwrap()
    }

    #[test]
    fn an_upgrade_can_be_finished_once_all_members_support_a_newer_log_version() {
        let node =
            |used: u32, newest: u32| json!({ "log_version": used, "newest_log_version": newest });
        assert!(cluster(&[node(12, 13), node(12, 13)]).awaits_finish());
        for other in [node(13, 13), node(12, 12), Value::Null] {
            assert!(!cluster(&[node(12, 13), other]).awaits_finish());
        }
        assert!(!cluster(&[]).awaits_finish());
    }

    #[test]
    fn the_warning_for_a_full_machine_suggests_a_command_that_raises_the_limit() {
        let map = json!({ "used_bytes": 15 << 20, "quota_bytes": 16 << 20 });
        let main =
            json!({ "module": "abc", "map": map, "warnings": ["quota: full", "timers: late"] });
        let jobs =
            json!({ "module": "def", "memory_limit_bytes": 8 << 20, "warnings": ["memory: full"] });
        let cluster = cluster(&[json!({ "fsm": main, "machines": { "jobs": jobs } })]);
        let expected = [
            "machine jobs: memory: full: `rkv machine activate jobs def --memory-mb 16 --from-snapshot`",
            "quota: full: `rkv machine activate main abc --quota-mb 32`",
            "timers: late",
        ];
        assert_eq!(Vec::from_iter(cluster.warnings()), expected);
    }

    #[test]
    fn server_warnings_are_listed_except_the_open_access_warning() {
        let server = json!({
            "requests": { "count": 0, "errors": 0, "within_us": [] },
            "warnings": ["open: to all", "audit: lines are lost"],
        });
        let warnings = cluster(&[json!({ "server": server })]).warnings();
        assert_eq!(Vec::from_iter(warnings), ["node 1: audit: lines are lost"]);
    }

    #[test]
    fn a_failed_readiness_check_is_listed_as_a_warning() {
        let cluster = cluster(&[
            json!({ "state": "Leader", "checks": { "disk": "stalled", "quorum": null } }),
            json!({ "state": "Learner", "checks": { "voter": "not promoted", "applied": "behind" } }),
            json!({ "checks": { "voter": "a rival" }, "warnings": ["members: a rival"] }),
        ]);
        let expected = ["members: a rival", "node 1 is not ready: stalled"];
        assert_eq!(Vec::from_iter(cluster.warnings()), expected);
    }

    #[test]
    fn memory_usage_and_warnings_are_listed_for_every_machine() {
        let jobs = |mib: u64| json!({ "memory_bytes": mib << 20, "memory_limit_bytes": 16 << 20, "warnings": ["full"] });
        let gone = json!({ "removed": true, "warnings": ["damaged"] });
        let cluster = cluster(&[
            json!({ "machines": { "jobs": jobs(15), "gone": gone }, "warnings": ["too much", "machine jobs: full"] }),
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
            "machine gone: damaged",
            "machine jobs: full",
            "machine main is out of order on node 2: differs",
            "node 1: too much",
        ];
        assert_eq!(Vec::from_iter(cluster.warnings()), expected);
    }
}
