//! Nodes that exit at a failpoint, which is like `kill -9` at exactly that line.

use tokio::time::{Instant, sleep};

use super::Nemesis;
use super::inject::PAUSE;

/// Failpoints that any node passes under load, with frequent snapshots.
const GENERAL_FAILPOINTS: [&str; 13] = [
    "log-write-fails",
    "log-before-commit",
    "log-after-commit",
    "apply-before",
    "apply-after",
    "map-flush",
    "snapshot-before-publish",
    "snapshot-after-publish",
    "snapshot-send",
    "snapshot-receive",
    "snapshot-received",
    "install-before",
    "install-after",
];

/// Failpoints that a node passes while the state machine is switched.
pub(super) const SWITCH_FAILPOINTS: [&str; 3] =
    ["activate-before", "activate-with-state", "activate-after"];

/// How often a node passes the failpoint before it exits, at most.
const MAX_SKIPPED: u32 = 30;

impl Nemesis {
    pub(super) async fn failpoint(&mut self) -> bool {
        let victim = self.random_of(&self.ids());
        let skipped = self.random.u32(..MAX_SKIPPED);
        self.arm(victim, &GENERAL_FAILPOINTS, skipped);
        let wait = self.random_long_pause();
        let armed = Instant::now();
        while self.cluster.node_mut(victim).is_running() && armed.elapsed() < wait {
            sleep(PAUSE).await;
        }
        self.kill_armed(victim);
        true
    }

    /// Restarts a node with one of these failpoints, chosen at random. It exits when it reaches the
    /// failpoint after passing it `skipped` times.
    pub(super) fn arm(&mut self, victim: u64, failpoints: &[&str], skipped: u32) {
        let name = failpoints[self.random.usize(..failpoints.len())];
        self.kill(victim);
        let armed = self.failpoints_and(&format!("{name}={skipped}*off->1*return"));
        self.start_armed(victim, armed);
    }

    /// Kills a node that [`Self::arm`] has started, if it has not reached its failpoint.
    pub(super) fn kill_armed(&mut self, victim: u64) {
        self.cluster.node_mut(victim).kill9();
        self.run.note_kill(victim);
        self.note_down(victim);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::fs;
    use std::path::Path;

    use super::*;

    /// Tested by `modules/crash.rs`: reached once for each module.
    const UPLOADING: [&str; 3] = ["module-chunk", "module-before-store", "module-after-store"];

    /// Tested by `recovery/`: reached by tools that run while the node is stopped.
    const RECOVERING: [&str; 10] = [
        "migrate-after-replay",
        "migrate-before-replay",
        "recover-after-log",
        "recover-before-log",
        "recover-before-purge",
        "recover-before-vote",
        "restore-before-check",
        "restore-before-log",
        "restore-before-name",
        "restore-before-snapshot",
    ];

    /// Tested by `cluster/names.rs`: reached once by a node with a name.
    const JOINING: [&str; 1] = ["enrolled-before-identity"];

    /// Tested by `modules/deadly.rs`: ends every node.
    const DEADLY: [&str; 1] = ["poisoned-command"];

    /// Collects the names in calls of `crash_at`.
    fn named_in(folder: &Path, names: &mut BTreeSet<String>) {
        for entry in fs::read_dir(folder).expect("the daemon's sources") {
            let path = entry.expect("an entry").path();
            if path.is_dir() {
                named_in(&path, names);
                continue;
            }
            if path.extension().is_none_or(|extension| extension != "rs") {
                continue;
            }
            let text = fs::read_to_string(&path).expect("a source file");
            let calls = text.split("crash_at(\"").skip(1);
            names.extend(calls.filter_map(|call| Some(call.split_once('"')?.0.to_owned())));
        }
    }

    #[test]
    fn every_failpoint_that_ends_a_node_is_tested() {
        let sources = Path::new(env!("CARGO_MANIFEST_DIR")).join("../host");
        let mut names = BTreeSet::new();
        named_in(&sources, &mut names);
        assert!(names.contains("log-before-commit"), "{names:?}");
        let tried = GENERAL_FAILPOINTS
            .iter()
            .chain(&SWITCH_FAILPOINTS)
            .chain(&UPLOADING);
        let tried = tried.chain(&RECOVERING).chain(&JOINING).chain(&DEADLY);
        for name in tried {
            names.remove(*name);
        }
        assert!(names.is_empty(), "in no list here: {names:?}");
    }
}
