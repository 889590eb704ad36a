//! Processes that are killed, paused and restarted.

use std::time::Duration;

use rkv_tests::wait::{TIMEOUT, check};
use tokio::time::sleep;

use super::Nemesis;

/// In milliseconds, up to more than a heartbeat interval.
const SHORT_PAUSE_MS: std::ops::Range<u64> = 0..150;

/// Long, because a debug build has to compile a dozen modules under load.
const COMPILE_TIMEOUT: Duration = Duration::from_secs(300);

/// Whether the process has installed a handler for signal 15.
fn handles_sigterm(pid: u32) -> bool {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    let caught = status.lines().find_map(|line| line.strip_prefix("SigCgt:"));
    let caught = caught.and_then(|caught| u64::from_str_radix(caught.trim(), 16).ok());
    caught.is_some_and(|mask| mask & (1 << 14) != 0)
}

impl Nemesis {
    /// A short pause, so that an operation has begun but is not complete.
    pub(super) async fn short_pause(&mut self) {
        let moment = self.random.u64(SHORT_PAUSE_MS);
        sleep(Duration::from_millis(moment)).await;
    }

    pub(super) async fn kill_leader(&mut self) -> bool {
        let leader = self.leader().await;
        self.kill(leader);
        self.long_pause().await;
        true
    }

    pub(super) async fn kill_follower(&mut self) -> bool {
        let follower = self.follower().await;
        self.kill(follower);
        self.long_pause().await;
        true
    }

    pub(super) async fn kill_majority(&mut self) -> bool {
        let mut ids: Vec<_> = self.ids().into_iter().collect();
        self.random.shuffle(&mut ids);
        let majority = ids.len() / 2 + 1;
        self.kill_together(&ids[..majority]);
        self.long_pause().await;
        true
    }

    pub(super) async fn kill_all(&mut self) -> bool {
        let ids = self.cluster.ids();
        self.kill_together(&ids);
        // In half of the cases the nodes start one after the other, so that the first ones elect a
        // leader without the others.
        if self.random.bool() {
            for id in self.ids() {
                self.start(id);
                self.short_pause().await;
            }
        }
        true
    }

    async fn pause(&mut self, id: u64) -> bool {
        self.cluster.node(id).pause();
        self.long_pause().await;
        self.cluster.node(id).resume();
        true
    }

    pub(super) async fn pause_leader(&mut self) -> bool {
        let leader = self.leader().await;
        self.pause(leader).await
    }

    pub(super) async fn pause_follower(&mut self) -> bool {
        let follower = self.follower().await;
        self.pause(follower).await
    }

    async fn terminate(&mut self, id: u64) -> bool {
        // The last fault may have started this process a moment ago.
        let pid = self.cluster.node(id).pid();
        let is_prepared =
            async |_: &mut Self| check(pid.is_none_or(handles_sigterm), || "no handler".to_owned());
        self.expect("the node handles SIGTERM", is_prepared).await;
        self.cluster.node(id).terminate();
        self.note_down(id);
        let exit = self.cluster.node_mut(id).exit(TIMEOUT).await;
        // Modules may panic.
        let panics = |line: &&str| line.contains("panicked at") && !line.contains("rkv::module");
        let panic = exit.log.lines().find(panics);
        if exit.status.code() != Some(0) || panic.is_some() {
            let status = exit.status;
            self.run.violation(format!(
                "node {id} did not stop cleanly: {status}, {panic:?}"
            ));
        }
        self.long_pause().await;
        true
    }

    pub(super) async fn restart_follower(&mut self) -> bool {
        let follower = self.follower().await;
        self.terminate(follower).await
    }

    /// Replaces each node by one that simulates the next build, and then goes back.
    pub(super) async fn upgrade(&mut self) -> bool {
        let next = self.failpoints_and("next-version=return;other-engine=return");
        for build in [next, self.failpoints.clone()] {
            for id in self.ids() {
                self.terminate(id).await;
                self.start_armed(id, build.clone());
                self.wait_ready(id).await;
            }
            self.long_pause().await;
        }
        true
    }

    /// Waits until a node is ready, as an operator does before upgrading the next one. That takes
    /// long, because a new engine has to compile all modules again.
    async fn wait_ready(&mut self, id: u64) {
        let (node, what) = (self.cluster.client(id), format!("node {id} is ready"));
        let is_ready = async |_: &mut Self| node.passes("/readyz").await;
        self.expect_within(&what, COMPILE_TIMEOUT, is_ready).await;
    }

    /// The failpoints that all nodes have, followed by `others`.
    pub(super) fn failpoints_and(&self, others: &str) -> Option<String> {
        let always = self.failpoints.iter().map(String::as_str);
        Some(always.chain([others]).collect::<Vec<_>>().join(";"))
    }

    /// The clock of one node jumps ahead, that node probably leads for a while, and its clock jumps
    /// back.
    pub(super) async fn clock_ahead(&mut self) -> bool {
        let victim = self.follower().await;
        self.kill(victim);
        self.start_armed(victim, self.failpoints_and("clock-ahead=return"));
        self.long_pause().await;
        let leader = self.leader().await;
        if leader != victim {
            self.terminate(leader).await;
        }
        self.long_pause().await;
        self.kill(victim);
        true
    }

    pub(super) async fn terminate_leader(&mut self) -> bool {
        let leader = self.leader().await;
        self.terminate(leader).await
    }
}
