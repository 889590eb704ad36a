//! Long answers, and many of them on one connection.

use std::net::SocketAddr;
use std::time::Duration;

use futures::future::join_all;
use rkv_etcd_api::lock::lock_client::LockClient;
use rkv_etcd_api::lock::{LockRequest, UnlockRequest};
use rkv_etcd_api::server::kv_client::KvClient;
use rkv_etcd_api::server::watch_client::WatchClient;
use rkv_etcd_api::server::watch_request::RequestUnion;
use rkv_etcd_api::server::{WatchCreateRequest, WatchRequest, WatchResponse};
use rkv_etcd_api::store::RangeRequest;
use rkv_tests::wait::{TIMEOUT, check, eventually};
use rkv_tests::{Client, Cluster, assert_contains};
use tonic::transport::Channel;
use tonic::{Request, Streaming};

/// More than any default limit of calls on a connection.
const WATCHES: usize = 5_000;
const WAITERS: usize = 500;

async fn connect(node: SocketAddr) -> Channel {
    let endpoint = crate::endpoint(node);
    endpoint.connect().await.expect("the node answers")
}

/// A watch of one key that ends when there is no leader, as those of Kubernetes.
async fn watch(channel: &Channel, key: &str) -> Streaming<WatchResponse> {
    watch_from(channel, key, 0).await
}

async fn watch_from(channel: &Channel, key: &str, start_revision: i64) -> Streaming<WatchResponse> {
    let create = WatchCreateRequest {
        key: key.into(),
        start_revision,
        ..WatchCreateRequest::default()
    };
    let create = WatchRequest {
        request_union: Some(RequestUnion::CreateRequest(create)),
    };
    let requests =
        futures::StreamExt::chain(futures::stream::iter([create]), futures::stream::pending());
    let mut request = Request::new(requests);
    let metadata = request.metadata_mut();
    metadata.insert("hasleader", "true".parse().expect("a value"));
    let opened = WatchClient::new(channel.clone()).watch(request).await;
    let mut responses = opened.expect("a stream").into_inner();
    let created = responses.message().await.expect("no error").expect("open");
    assert!(created.created, "{created:?}");
    responses
}

async fn expect_change(watch: &mut Streaming<WatchResponse>, value: &str) {
    let response = watch.message().await.expect("the watch goes on");
    let events = response.expect("it does not end").decode_events();
    let mut events = events.expect("events");
    let kv = events.pop().and_then(|event| event.kv).expect("a change");
    assert_eq!(String::from_utf8_lossy(&kv.value), value);
}

#[tokio::test]
#[ignore = "needs much time"]
async fn a_connection_carries_thousands_of_waiting_calls() {
    let cluster = Cluster::start(1).await;
    let channel = connect(cluster.http_addr(1)).await;
    let lock = |name: &str| LockRequest {
        name: name.into(),
        lease: 0,
    };
    let owned = LockClient::new(channel.clone()).lock(lock("busy")).await;
    let key = owned.expect("it is free").into_inner().key;
    let mut watches = join_all((0..WATCHES).map(|_| watch(&channel, "a"))).await;
    let waiting = (0..WAITERS).map(async |_| {
        let mut client = LockClient::new(channel.clone());
        let key = client.lock(lock("busy")).await?.into_inner().key;
        client.unlock(UnlockRequest { key }).await
    });
    let rest = async {
        let range = RangeRequest {
            key: b"a".to_vec(),
            ..RangeRequest::default()
        };
        KvClient::new(channel.clone()).range(range).await?;
        cluster.client(1).put("a", "1").await;
        for watch in &mut watches {
            expect_change(watch, "1").await;
        }
        // Each waiter passes the lock on to the next one.
        LockClient::new(channel.clone())
            .unlock(UnlockRequest { key })
            .await
    };
    let (waited, unlocked) = tokio::join!(join_all(waiting), rest);
    unlocked.expect("a call gets through beside those that wait");
    for waiter in waited {
        waiter.expect("every waiter has had the lock");
    }
}

/// The connection was closed with all its watches, as if the client wanted to flood the node.
#[tokio::test]
async fn calls_that_time_out_together_do_not_end_the_connection() {
    let cluster = Cluster::start(1).await;
    let channel = connect(cluster.http_addr(1)).await;
    let mut open = watch(&channel, "a").await;
    let lock = || LockRequest {
        name: b"busy".to_vec(),
        lease: 0,
    };
    let owned = LockClient::new(channel.clone()).lock(lock()).await;
    owned.expect("it is free");
    let calls = (0..100).map(async |_| {
        let mut client = LockClient::new(channel.clone());
        let waited = tokio::time::timeout(Duration::from_millis(500), client.lock(lock()));
        assert!(waited.await.is_err(), "the lock is taken");
    });
    join_all(calls).await;
    cluster.client(1).put("a", "1").await;
    expect_change(&mut open, "1").await;
}

async fn write(cluster: &mut Cluster, value: &'static str) {
    cluster.leader_client().await.put("a", value).await;
}

#[tokio::test]
async fn a_new_watch_on_an_idle_follower_does_not_report_an_earlier_write() {
    let mut cluster = Cluster::start(3).await;
    let follower = cluster.follower().await;
    let channel = connect(cluster.http_addr(follower)).await;
    let leader = cluster.leader_client().await;
    // A follower is idle one second after its last read. Its response to the first put tells the leader.
    tokio::time::sleep(Duration::from_millis(1_500)).await;
    leader.put("a", "first").await;
    leader.put("a", "earlier").await;
    let mut open = watch(&channel, "a").await;
    leader.put("a", "later").await;
    let response = open.message().await.expect("the watch goes on");
    let events = response.expect("it does not end").decode_events();
    let first = events.expect("events").remove(0).kv.expect("a change");
    assert_eq!(first.value, b"later");
}

/// The Go client does not resume a watch after "no leader", so a Kubernetes API server would build all its caches anew.
#[tokio::test]
async fn a_watch_survives_a_short_loss_of_the_quorum_and_of_the_leader() {
    let mut cluster = Cluster::start_electing(3, &[]).await;
    let mut watches = Vec::new();
    for id in cluster.ids() {
        let channel = connect(cluster.http_addr(id)).await;
        watches.push((id, watch(&channel, "a").await));
    }
    let paused: Vec<u64> = cluster.ids().into_iter().take(2).collect();
    for id in &paused {
        cluster.node(*id).pause();
    }
    tokio::time::sleep(Duration::from_secs(2)).await;
    for id in &paused {
        cluster.node(*id).resume();
    }
    write(&mut cluster, "1").await;
    for (_, watch) in &mut watches {
        expect_change(watch, "1").await;
    }
    let leader = cluster.leader().await;
    cluster.node_mut(leader).kill9();
    write(&mut cluster, "2").await;
    watches.retain(|(id, _)| *id != leader);
    for (_, watch) in &mut watches {
        expect_change(watch, "2").await;
    }
}

/// It was open for ever, and a new one was served and silent.
#[tokio::test]
async fn streams_of_a_removed_node_end() {
    let mut cluster = Cluster::start_electing(3, &[]).await;
    let follower = cluster.follower().await;
    let spec = cluster.node(follower).spec();
    let (node, raft_addr) = (spec.http_addr, spec.raft_addr);
    let client: Client = cluster.client(follower);
    let channel = connect(node).await;
    let mut of_etcd = watch(&channel, "a").await;
    let paths = ["/keys/a?watch=true&after=1", "/fsm/events"];
    let mut streams = Vec::new();
    for path in paths {
        streams.push(client.stream(path).await);
    }
    let waiting = client.clone();
    #[allow(clippy::disallowed_methods, reason = "awaited below")]
    let waits = tokio::spawn(async move { waiting.get("/keys/a?after=0&wait=10m").await });
    let leader = cluster.leader_client().await;
    let remove = format!("/nodes/{follower}?addr={raft_addr}");
    let removed = leader.delete(&remove).await;
    removed.expect(200);
    let ended = of_etcd.message().await.expect_err("the watch ends");
    assert!(ended.message().contains("removed"), "{ended:?}");
    for stream in &mut streams {
        let last = tokio::time::timeout(TIMEOUT, async {
            loop {
                let event = stream.next().await;
                if event.event == "failed" {
                    return event.data;
                }
            }
        });
        let last = last.await.expect("the stream ends");
        assert_contains!(last, "removed");
    }
    waits.await.expect("it ends").problem(503);
    eventually("new streams are refused", async || {
        let refused = client.listen(paths[1], None).await.err();
        let status = refused.map(|answer| answer.status);
        check(status == Some(503), || format!("{status:?}"))
    })
    .await;
}

#[tokio::test]
async fn a_watch_from_before_a_state_reset_is_canceled_without_further_writes() {
    let (cluster, node) = Cluster::single(&[]).await;
    node.put("key", "lost").await;
    let store = node.upload("rkv-kv").await.module();
    let reset = format!("/fsm/activate?module={store}&state=reset");
    node.post_ok(&reset, "").await;
    let channel = connect(cluster.http_addr(1)).await;
    let mut watch = watch_from(&channel, "key", 3).await;
    let response = tokio::time::timeout(TIMEOUT, watch.message()).await;
    let response = response.expect("a response").expect("no error");
    assert!(response.is_some_and(|response| response.canceled && response.compact_revision > 0));
}
