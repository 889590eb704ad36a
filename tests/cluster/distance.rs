//! Nodes that are far apart.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;
use rkv_tests::{Cluster, Traffic};

/// The heartbeat interval is shorter than the round trip. A busy test host does not reach the election timeouts.
const TIMING: [&str; 3] = [
    "--heartbeat-ms=100",
    "--election-timeout-min-ms=2500",
    "--election-timeout-max-ms=3000",
];

/// Each read takes a round trip, so this many reads in a row outlast the time after which a leader without answers to its
/// heartbeats steps down: three times the longest election timeout.
const READS_WITHOUT_WRITES: usize = 70;

#[tokio::test]
async fn with_a_round_trip_of_150_ms_the_leader_stays_and_reads_see_all_writes() {
    let (mut cluster, links) = Cluster::start_linked(3, &TIMING).await;
    let leader = cluster.leader().await;
    let term = cluster.client(leader).stats().await.term;
    let ids = cluster.ids();
    let all: BTreeSet<u64> = ids.iter().copied().collect();
    let delay = Traffic::Delay {
        fixed: Duration::from_millis(75),
        jitter: Duration::from_millis(5),
    };
    links.set_each(&all, &all, delay);

    let on_leader = cluster.client(leader);
    on_leader.put("first", "x").await;
    for _ in 0..READS_WITHOUT_WRITES {
        on_leader.assert_value("first", "x").await;
    }

    // The clients drift apart, so that their reads fall into rounds that overlap.
    let (cluster, ids) = (&cluster, &ids);
    let clients = (0..9_usize).map(|client| async move {
        let key = format!("key-{client}");
        for step in 0..6_usize {
            let value = step.to_string();
            let writer = cluster.client(ids[client % 3]);
            writer.put(&key, value.clone()).await;
            let reader = cluster.client(ids[(client / 3 + step) % 3]);
            reader.assert_value(&key, &value).await;
        }
    });
    join_all(clients).await;

    for &id in ids {
        let stats = cluster.client(id).stats().await;
        assert_eq!((stats.leader, stats.term), (Some(leader), term));
    }
}
