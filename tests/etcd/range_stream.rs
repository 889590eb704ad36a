//! `KV.RangeStream` of etcd 3.7. `hack/clients.sh` also tests it, with the crate `etcd-client`.

use std::ops::Range;

use futures::stream::{self, StreamExt};
use rkv_etcd_api::server::RangeStreamResponse;
use rkv_etcd_api::server::kv_client::KvClient;
use rkv_etcd_api::store::{CompactionRequest, PutRequest, RangeRequest, RangeResponse, SortOrder};
use rkv_tests::Cluster;
use sha2::{Digest, Sha256};
use tonic::transport::Channel;
use tonic::{Code, Request, Status, Streaming};

use crate::strangers::{log_in, secured_with};

/// With a small window, the node reads little ahead of the client.
fn connect(cluster: &Cluster) -> KvClient<Channel> {
    let endpoint = crate::endpoint(cluster.http_addr(1));
    let endpoint = endpoint.initial_stream_window_size(256_u32 << 10);
    KvClient::new(endpoint.connect_lazy()).max_decoding_message_size(64 << 20)
}

fn prefix() -> RangeRequest {
    RangeRequest {
        key: b"app/".to_vec(),
        range_end: b"app0".to_vec(),
        ..RangeRequest::default()
    }
}

async fn fill(client: &KvClient<Channel>, numbers: Range<u32>, value_bytes: usize) {
    let puts = stream::iter(numbers).map(|number| {
        let mut client = client.clone();
        let put = PutRequest {
            key: format!("app/{number:06}").into_bytes(),
            value: number.to_be_bytes().repeat(value_bytes / 4),
            ..PutRequest::default()
        };
        async move { client.put(put).await.map(drop).expect("a put") }
    });
    puts.buffer_unordered(8).collect::<()>().await;
}

/// Joins the chunks, and checks the rules on which Kubernetes relies. Also returns the number of chunks.
async fn merge(
    mut chunks: Streaming<RangeStreamResponse>,
) -> Result<(RangeResponse, usize), Status> {
    let (mut merged, mut count) = (RangeResponse::default(), 0);
    while let Some(message) = chunks.message().await? {
        assert!(merged.header.is_none() && !merged.more && merged.count == 0);
        let mut chunk = message.range_response.expect("a chunk");
        assert!(!chunk.kvs.is_empty() || count == 0 && !chunk.more);
        merged.kvs.append(&mut chunk.kvs);
        (merged.header, merged.more, merged.count) = (chunk.header, chunk.more, chunk.count);
        count += 1;
    }
    Ok((merged, count))
}

#[tokio::test]
async fn a_range_stream_returns_the_same_result_as_a_unary_range_request() {
    let cluster = Cluster::start(1).await;
    let mut client = connect(&cluster);
    // Two values fit a chunk, and the range is far larger than what the node reads ahead.
    fill(&client, 0..35, 100 << 10).await;
    let with = |change: fn(&mut RangeRequest)| {
        let mut request = prefix();
        change(&mut request);
        request
    };
    for (request, chunks) in [
        (prefix(), 18),
        (with(|range| range.limit = 3), 2),
        (with(|range| range.limit = 4), 2),
        (with(|range| range.revision = 2), 1),
        (with(|range| range.keys_only = true), 1),
        (with(|range| range.count_only = true), 1),
        (with(|range| range.range_end.clear()), 1),
    ] {
        let whole = client.range(request.clone()).await.expect("a range");
        let stream = client.range_stream(request.clone()).await;
        let merged = merge(stream.expect("a stream").into_inner()).await;
        let (merged, count) = merged.expect("chunks");
        assert!(merged == whole.into_inner(), "{request:?}");
        assert_eq!(count, chunks, "{request:?}");
    }
    let descending = with(|range| range.sort_order = SortOrder::Descend.into());
    for (request, code) in [
        (descending, Code::Unimplemented),
        (
            with(|range| range.min_mod_revision = 1),
            Code::Unimplemented,
        ),
        (with(|range| range.sort_order = 9), Code::InvalidArgument),
        (with(|range| range.key.clear()), Code::InvalidArgument),
        (with(|range| range.revision = 99), Code::OutOfRange),
    ] {
        let refused = client.range_stream(request).await.expect_err("refused");
        assert_eq!(refused.code(), code, "{refused}");
    }

    let before = client.range(prefix()).await.expect("a range").into_inner();
    let overwritten = client.range_stream(prefix()).await.expect("a stream");
    let compacted = client.range_stream(prefix()).await.expect("a stream");
    fill(&client, 34..36, 4).await;
    let (merged, _) = merge(overwritten.into_inner()).await.expect("chunks");
    assert!(merged == before, "the stream has seen later writes");
    let compaction = CompactionRequest {
        revision: before.header.expect("a header").revision + 2,
        ..CompactionRequest::default()
    };
    client.compact(compaction).await.expect("a compaction");
    let ended = merge(compacted.into_inner()).await.map(drop);
    let ended = ended.expect_err("the revision is gone");
    assert!(ended.message().ends_with("has been compacted"), "{ended}");
}

#[tokio::test]
async fn a_stream_needs_the_right_to_read_its_whole_range() {
    let cluster = secured_with(&[]).await;
    let token = log_in(&cluster.client(1), "alice").await;
    let mut client = connect(&cluster);
    for (range_end, refusal) in [("app0", None), ("z", Some(Code::PermissionDenied))] {
        let mut request = Request::new(RangeRequest {
            range_end: range_end.into(),
            ..prefix()
        });
        let metadata = request.metadata_mut();
        metadata.insert("token", token.parse().expect("a value"));
        let opened = client.range_stream(request).await;
        assert_eq!(opened.err().map(|status| status.code()), refusal);
    }
}

fn add_keys(hash: &mut Sha256, response: &RangeResponse) {
    for kv in &response.kvs {
        hash.update(&kv.key);
        hash.update(kv.mod_revision.to_be_bytes());
        hash.update(&kv.value);
    }
}

#[tokio::test]
#[ignore = "needs much time"]
async fn a_gigabyte_streams_in_bounded_memory() {
    let (mut cluster, node) = Cluster::single(&[]).await;
    let store = node.active_module().await;
    let activate = format!("/fsm/activate?module={store}&quota_mb=2048");
    node.post_ok(&activate, "").await;
    let client = connect(&cluster);
    fill(&client, 0..50_000, 10_000).await;
    fill(&client, 50_000..50_334, 1_500_000).await;
    // The restart empties the caches, and frees the memory of the writes.
    cluster.node_mut(1).stop().await;
    cluster.restart(1).await;

    // The pages come first, because the node replays and flushes the end of its log meanwhile. That takes up to 200 MiB.
    let mut client = connect(&cluster);
    let (mut paged, mut request) = (Sha256::new(), prefix());
    request.limit = 20;
    loop {
        let page = client.range(request.clone()).await;
        let page = page.expect("a page").into_inner();
        add_keys(&mut paged, &page);
        match page.kvs.last() {
            Some(last) if page.more => request.key = [&last.key[..], b"\0"].concat(),
            _ => break,
        }
    }

    let before = cluster.node(1).resident_bytes();
    let chunks = client.range_stream(prefix()).await;
    let mut chunks = chunks.expect("a stream").into_inner();
    let (mut streamed, mut count, mut most) = (Sha256::new(), 0, before);
    while let Some(message) = chunks.message().await.expect("a chunk") {
        let chunk = message.range_response.expect("a chunk");
        add_keys(&mut streamed, &chunk);
        count = chunk.count;
        most = most.max(cluster.node(1).resident_bytes());
    }
    assert_eq!(count, 50_334);
    let added = (most - before) >> 20;
    assert!(added < 64, "the stream has added {added} MiB");
    assert_eq!(streamed.finalize(), paged.finalize());
}
