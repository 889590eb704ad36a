//! Checks that a cluster is healthy.

use rkv_tests::SteadyCluster;

/// Checks that writes and reads work, and that no node has panicked or is quarantined.
pub(crate) async fn assert_healthy(steady: &SteadyCluster, key: &str) {
    let [leader, follower] = steady.roles();
    leader.put(key, "x").await;
    follower.assert_value(key, "x").await;
    for id in steady.cluster().ids() {
        let stats = steady.cluster().client(id).stats().await;
        assert_eq!(stats.fsm.quarantine, None, "node {id}");
        let log = steady.cluster().node(id).log();
        assert!(!log.contains("panicked"), "node {id} panicked");
    }
}

/// Waits until the log of a node contains `reason`.
pub(crate) async fn wait_for_log(steady: &SteadyCluster, id: u64, reason: &str) {
    steady.cluster().node(id).wait_for_log(reason).await;
}
