//! SIGTERM: the node transfers leadership, completes its requests and exits with 0.

use std::time::Instant;

use rkv_tests::{Cluster, StreamEnd, Workload, assert_exit};

async fn terminate(cluster: &mut Cluster, id: u64) {
    let exit = cluster.node_mut(id).stop().await;
    assert_exit(&exit, 0, &[]);
    assert!(!exit.log.contains("panicked at"), "{}", exit.log);
}

#[tokio::test]
async fn nodes_that_stop_one_after_the_other_exit_with_0() {
    let mut cluster = Cluster::start_electing(3, &[]).await;
    cluster.client(1).put("stopped", "x").await;
    for id in cluster.ids() {
        terminate(&mut cluster, id).await;
    }
    cluster.start_each(&cluster.ids());
    cluster.ready().await;
    cluster.client(3).assert_value("stopped", "x").await;
}

#[tokio::test]
async fn a_leader_transfers_leadership_before_it_exits() {
    let mut cluster = Cluster::start_electing(3, &[]).await;
    let old = cluster.leader().await;
    cluster.client(old).put("before", "x").await;
    let rest = cluster.others(old);
    terminate(&mut cluster, old).await;
    let gone = Instant::now();
    let new = cluster.leader().await;
    cluster.client(new).put("after", "x").await;
    eprintln!(
        "the first write after the leader's exit took {:?}",
        gone.elapsed()
    );
    assert!(rest.contains(&new));
    assert_eq!(cluster.client(new).keys().await, ["after", "before"]);
}

#[tokio::test]
async fn a_rolling_restart_under_load_loses_no_acknowledged_write() {
    let mut cluster = Cluster::start_electing(3, &[]).await;
    let workload = Workload::start(&cluster, "rolling", 4);
    for id in cluster.ids() {
        workload.progress(50).await;
        terminate(&mut cluster, id).await;
        workload.progress(20).await;
        cluster.restart(id).await;
    }
    let history = workload.stop().await;
    history.verify_everywhere(&mut cluster).await;
}

#[tokio::test]
async fn a_node_without_a_quorum_exits() {
    let mut cluster = Cluster::start_electing(3, &[]).await;
    let last = cluster.leader().await;
    cluster.kill_each(&cluster.others(last));
    terminate(&mut cluster, last).await;
}

#[tokio::test]
async fn event_streams_do_not_delay_the_exit() {
    let (mut cluster, client) = Cluster::single(&[]).await;
    let mut streams = Vec::new();
    for _ in 0..3 {
        let mut stream = client.stream("/fsm/events").await;
        stream.next_block().await.expect("an id to go on from");
        streams.push(stream);
    }
    let exit = cluster.node_mut(1).stop().await;
    assert_eq!(exit.status.code(), Some(0), "{}", exit.log);
    // The node logs this if requests were still running at the end of the grace period.
    assert!(!exit.log.contains("still under way"), "{}", exit.log);
    for stream in streams {
        assert_eq!(stream.end().await, StreamEnd::Complete);
    }
}

#[tokio::test]
async fn idle_connections_do_not_delay_the_exit() {
    let mut cluster = Cluster::start(1).await;
    let address = cluster.http_addr(1);
    let mut idle = rkv_tests::Connection::open(address).await;
    let request = "GET /health HTTP/1.1\r\nhost: idle\r\n\r\n";
    idle.exchange(request).await.expect(200);
    let half = "POST /keys/half HTTP/1.1\r\nhost: half\r\ncontent-le";
    let _half = rkv_tests::Connection::begin(address, half).await;
    terminate(&mut cluster, 1).await;
}

#[tokio::test]
async fn sighup_does_not_stop_a_node() {
    let mut cluster = Cluster::start(1).await;
    cluster.node(1).hang_up();
    cluster.client(1).put("after", "x").await;
    terminate(&mut cluster, 1).await;
}
