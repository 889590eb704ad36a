//! Many watches on few connections.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use futures::future::join_all;
use rkv_etcd_api::server::watch_client::WatchClient;
use rkv_etcd_api::server::watch_create_request::FilterType;
use rkv_etcd_api::server::watch_request::RequestUnion;
use rkv_etcd_api::server::{
    WatchCancelRequest, WatchCreateRequest, WatchProgressRequest, WatchRequest, WatchResponse,
};
use rkv_tests::command_line::addresses;
use rkv_tests::wait::TIMEOUT;
use rkv_tests::{Client, Cluster};
use tokio::sync::mpsc;
use tonic::Streaming;

/// A stream of watches.
struct Watches {
    requests: mpsc::UnboundedSender<WatchRequest>,
    responses: Streaming<WatchResponse>,
}

impl Watches {
    async fn open(node: SocketAddr) -> Self {
        let endpoint = crate::endpoint(node);
        let channel = endpoint.connect().await.expect("the node answers");
        let (requests, sent) = mpsc::unbounded_channel();
        let sent = futures::stream::unfold(sent, async |mut sent: mpsc::UnboundedReceiver<_>| {
            Some((sent.recv().await?, sent))
        });
        let responses = WatchClient::new(channel).watch(sent).await;
        Self {
            requests,
            responses: responses.expect("a stream").into_inner(),
        }
    }

    fn send(&self, request: RequestUnion) {
        let request_union = Some(request);
        let sent = self.requests.send(WatchRequest { request_union });
        sent.expect("the stream is open");
    }

    async fn next(&mut self) -> WatchResponse {
        let response = self.responses.message().await.expect("no error");
        response.expect("the stream goes on")
    }

    /// Watches all keys with a prefix, and returns the id.
    async fn create(&mut self, prefix: &str, request: WatchCreateRequest) -> i64 {
        self.send(RequestUnion::CreateRequest(WatchCreateRequest {
            key: prefix.into(),
            range_end: rkv_kv_api::prefix_end(prefix.as_bytes()),
            ..request
        }));
        let created = self.next().await;
        assert!(created.created && !created.canceled, "{created:?}");
        created.watch_id
    }
}

/// Writes `count` values to each of `prefixes`, over several connections.
async fn write(node: &Client, prefixes: usize, count: usize) {
    const WRITERS: usize = 64;
    // With connections that stay: a new one for each write costs more than the write.
    let http = rkv_tests::http_builder().timeout(TIMEOUT).build();
    let http = http.expect("a client");
    let writers = (0..WRITERS).map(async |writer| {
        for number in 0..count {
            for prefix in (writer..prefixes).step_by(WRITERS) {
                let url = format!("{}/keys/{prefix:05}%2Fkey", node.base());
                let answer = http.post(url).body(number.to_string()).send().await;
                assert_eq!(answer.expect("an answer").status(), 200);
            }
        }
    });
    join_all(writers).await;
}

/// Each watch gets the changes of its own prefix, all of them, in order and once.
async fn watch_all(streams: usize, watches: usize) {
    const WRITES: usize = 3;
    let (cluster, client) = Cluster::single(&[]).await;
    let node = cluster.http_addr(1);
    let following = (0..streams).map(async |stream| {
        let mut open = Watches::open(node).await;
        let mut prefixes = BTreeMap::new();
        for prefix in (stream..watches).step_by(streams) {
            let request = WatchCreateRequest::default();
            let id = open.create(&format!("{prefix:05}/"), request).await;
            prefixes.insert(id, prefix);
        }
        (open, prefixes)
    });
    let following = join_all(following).await;
    let seen = following.into_iter().map(async |(mut open, prefixes)| {
        let mut seen: BTreeMap<i64, usize> = BTreeMap::new();
        let mut left = prefixes.len() * WRITES;
        while left > 0 {
            let response = open.next().await;
            for event in response.decode_events().expect("events") {
                let kv = event.kv.expect("a key");
                let key = format!("{:05}/key", prefixes[&response.watch_id]);
                assert_eq!(String::from_utf8_lossy(&kv.key), key);
                let number = seen.entry(response.watch_id).or_default();
                assert_eq!(String::from_utf8_lossy(&kv.value), number.to_string());
                *number += 1;
                left -= 1;
            }
        }
    });
    tokio::join!(join_all(seen), write(&client, watches, WRITES));
}

#[tokio::test]
async fn a_thousand_watches_on_one_connection_get_their_events_once_and_in_order() {
    watch_all(1, 1_000).await;
}

#[tokio::test]
#[ignore = "needs much time"]
async fn ten_thousand_watches_on_ten_connections_get_their_events_once_and_in_order() {
    watch_all(10, 10_000).await;
}

#[tokio::test]
async fn an_idle_watch_gets_progress_notifications() {
    let (cluster, client) = Cluster::single(&["--watch-progress-ms", "50"]).await;
    let mut watches = Watches::open(cluster.http_addr(1)).await;
    let with_progress = |start_revision| WatchCreateRequest {
        start_revision,
        progress_notify: true,
        ..WatchCreateRequest::default()
    };
    let from_now = watches.create("a", with_progress(0)).await;
    let later = watches.create("a", with_progress(5)).await;
    for revision in 1..4 {
        // Responses of the revision before may be under way.
        let progress = loop {
            let response = watches.next().await;
            if response.header.expect("a header").revision == revision {
                break response.watch_id;
            }
        };
        assert_eq!(progress, from_now);
        client.put("b", "1").await;
    }
    let mut told = Vec::new();
    for _ in 0..20 {
        told.push(watches.next().await.watch_id);
    }
    assert!(told.contains(&later), "{told:?}");
}

#[tokio::test]
async fn a_request_for_progress_waits_until_all_watches_have_caught_up() {
    let cluster = Cluster::start(1).await;
    cluster.client(1).put("a", "1").await;
    let mut watches = Watches::open(cluster.http_addr(1)).await;
    for watch_id in 0..50 {
        watches.send(RequestUnion::CreateRequest(WatchCreateRequest {
            key: b"b".into(),
            start_revision: 1,
            ..WatchCreateRequest::default()
        }));
        watches.send(RequestUnion::ProgressRequest(WatchProgressRequest {}));
        let created = watches.next().await;
        assert_eq!((created.created, created.watch_id), (true, watch_id));
        let progress = tokio::time::timeout(TIMEOUT, watches.next()).await;
        assert_eq!(progress.expect("a response").watch_id, -1);
    }
}

#[tokio::test]
async fn a_watch_honors_filters_prev_kv_start_revision_progress_and_cancel_requests() {
    let (cluster, client) = Cluster::single(&[]).await;
    let mut watches = Watches::open(cluster.http_addr(1)).await;
    let deletes = WatchCreateRequest {
        filters: vec![FilterType::Noput.into()],
        prev_kv: true,
        ..WatchCreateRequest::default()
    };
    let deletes = watches.create("a", deletes).await;
    client.put("a", "1").await;
    client.remove("a").await;
    let response = watches.next().await;
    assert_eq!((response.watch_id, response.events.len()), (deletes, 1));
    let events = response.decode_events().expect("events");
    let previous = events[0].prev_kv.as_ref().expect("it is wanted");
    assert_eq!(previous.value, b"1");

    // From the history, and then progress that covers it.
    let all = WatchCreateRequest {
        start_revision: 2,
        ..WatchCreateRequest::default()
    };
    let all = watches.create("", all).await;
    let response = watches.next().await;
    assert_eq!((response.watch_id, response.events.len()), (all, 2));
    watches.send(RequestUnion::ProgressRequest(WatchProgressRequest {}));
    let progress = watches.next().await;
    assert_eq!((progress.watch_id, progress.events.len()), (-1, 0));
    assert_eq!(progress.header.expect("a header").revision, 3);

    let watch_id = all;
    watches.send(RequestUnion::CancelRequest(WatchCancelRequest { watch_id }));
    let cancelled = watches.next().await;
    assert!(
        cancelled.canceled && cancelled.watch_id == all,
        "{cancelled:?}"
    );
    client
        .post("/history/compact?revision=3", "")
        .await
        .expect(200);
    watches.send(RequestUnion::CreateRequest(WatchCreateRequest {
        key: b"a".into(),
        start_revision: 1,
        ..WatchCreateRequest::default()
    }));
    assert!(watches.next().await.created);
    let compacted = watches.next().await;
    assert!(compacted.canceled, "{compacted:?}");
    assert_eq!(compacted.compact_revision, 3);
}

#[tokio::test]
async fn an_oversized_revision_cancels_only_the_watch_that_exceeds_the_size_limit() {
    let cluster = Cluster::start(1).await;
    let (node, address) = (cluster.client(1), addresses(&cluster)[0]);
    for key in 0..45 {
        node.put(&format!("k{key}"), vec![b'x'; 1_500_000]).await;
    }
    let (mut plain, mut with_previous) =
        (Watches::open(address).await, Watches::open(address).await);
    plain.create("k", WatchCreateRequest::default()).await;
    let request = WatchCreateRequest {
        prev_kv: true,
        ..WatchCreateRequest::default()
    };
    with_previous.create("k", request).await;
    let all = r#"{"then": [{"delete": {"prefix": "k"}}]}"#;
    node.post("/txn", all).await.expect(200);
    assert_eq!(plain.next().await.events.len(), 45);
    let ended = with_previous.next().await;
    assert!(
        ended.canceled && ended.cancel_reason.contains("60 MiB"),
        "{ended:?}"
    );
    assert_eq!(ended.compact_revision, 48);
}

#[tokio::test]
#[ignore = "needs much time"]
async fn deleting_a_range_too_large_for_one_revision_succeeds_and_a_watch_gets_all_events() {
    let cluster = Cluster::start(1).await;
    let (node, address) = (cluster.client(1), addresses(&cluster)[0]);
    for batch in 0..45 {
        let pair = |key| (format!("k{batch}/{key}") + &"x".repeat(4_000), "");
        let pairs: BTreeMap<_, _> = (0..100).map(pair).collect();
        let body = serde_json::to_string(&pairs).expect("JSON");
        node.post("/keys", body).await.expect(200);
    }
    let mut watches = Watches::open(address).await;
    let request = WatchCreateRequest {
        fragment: true,
        ..WatchCreateRequest::default()
    };
    watches.create("k", request).await;
    // `k` and `l` in base64.
    let deleted = node.post(
        "/v3/kv/deleterange",
        r#"{"key": "aw==", "range_end": "bA=="}"#,
    );
    let deleted: serde_json::Value = deleted.await.expect(200).json();
    assert_eq!(deleted["deleted"], "4500");
    let mut events = 0;
    while events < 4_500 {
        let response = watches.next().await;
        assert!(!response.canceled, "{response:?}");
        events += response.events.len();
    }
    assert_eq!(events, 4_500);
}
