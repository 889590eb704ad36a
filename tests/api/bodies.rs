//! Bodies and headers as tools and people send them.

use std::net::SocketAddr;
use std::time::Duration;

use reqwest::Method;
use rkv_tests::{SteadyCluster, assert_contains, key_path};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

rkv_tests::on_one_cluster!(
    a_body_that_is_not_the_whole_value_is_refused,
    a_byte_order_mark_before_json_is_skipped,
    a_key_may_have_slashes_in_the_path,
    the_wait_of_a_preference_may_be_quoted,
    answers_are_not_kept_by_caches_and_proxies,
);

/// `curl -C 10 -T file` sends the rest of a file, which would replace the whole value.
async fn a_body_that_is_not_the_whole_value_is_refused(steady: &SteadyCluster) {
    let leader = steady.leader();
    leader.put("bodies-part", "0123456789").await;
    let path = "/keys/bodies-part";
    for (header, status) in [
        (("content-range", "bytes 10-19/20"), 400),
        (("content-encoding", "gzip"), 415),
        (("content-type", "multipart/form-data; boundary=x"), 415),
        (("x-http-method-override", "DELETE"), 400),
    ] {
        let answer = leader.send_with(Method::PUT, path, &[header], "rest").await;
        let problem = answer.problem(status);
        assert_eq!(
            problem.outcome.as_deref(),
            Some("not_applied"),
            "{header:?}"
        );
    }
    leader.assert_value("bodies-part", "0123456789").await;
}

async fn a_byte_order_mark_before_json_is_skipped(steady: &SteadyCluster) {
    let leader = steady.leader();
    let marked = |text: &str| format!("\u{feff}{text}");
    let pairs = marked(r#"{"bodies-mark":"1"}"#);
    leader.post("/keys", pairs).await.expect(200);
    let txn = marked(r#"{"then":[{"get":{"key":"bodies-mark"}}]}"#);
    leader.post("/txn", txn).await.expect(200);
    let range = marked(r#"{"key":"YQ=="}"#);
    leader.post("/v3/kv/range", range).await.expect(200);
}

/// Proxies decode `%2F`, or refuse it.
async fn a_key_may_have_slashes_in_the_path(steady: &SteadyCluster) {
    let [leader, follower] = steady.roles();
    for key in ["bodies/a/b", "bodies/a/", "/bodies", "bodies//a"] {
        let path = format!("/keys/{key}");
        let written = follower.send(Method::PUT, &path, key.to_owned()).await;
        written.expect(200);
        leader.assert_value(key, &key).await;
        assert_eq!(leader.get(&path).await.expect(200).text(), key);
        assert_eq!(key_path(key).matches('/').count(), 2);
        leader.send(Method::DELETE, &path, "").await.expect(200);
        assert_eq!(leader.value(key).await, None);
    }
}

async fn the_wait_of_a_preference_may_be_quoted(steady: &SteadyCluster) {
    let leader = steady.leader();
    for (key, prefer) in [("quoted", "wait=\"60\""), ("capital", "Wait=60")] {
        let key = format!("bodies-wait-{key}");
        leader.put(&key, "1").await;
        let path = key_path(&key);
        let tag = leader.get(&path).await.header("etag").to_owned();
        let headers = [("if-none-match", &tag[..]), ("prefer", prefer)];
        let waits = leader.send_with(Method::GET, &path, &headers, "");
        let writes = async {
            // Write late: a read that did not wait would get a 304.
            tokio::time::sleep(Duration::from_millis(200)).await;
            leader.put(&key, "2").await;
        };
        let (answer, ()) = tokio::join!(waits, writes);
        assert_eq!(answer.expect(200).text(), "2");
    }
}

/// Without `Cache-Control`, a cache could store a response and serve the old value to the next reader.
async fn answers_are_not_kept_by_caches_and_proxies(steady: &SteadyCluster) {
    let leader = steady.leader();
    leader.put("bodies-cache", "1").await;
    let answer = leader.get("/keys/bodies-cache").await;
    assert_eq!(answer.header("cache-control"), "no-cache");
    let missing = leader.get("/keys/bodies-none").await;
    assert_eq!(missing.header("cache-control"), "no-cache");
    let node = steady.cluster().http_addr(1);
    for path in ["/keys?watch=true&prefix=bodies-", "/fsm/events"] {
        let head = head_of(node, path).await;
        assert_contains!(head, "x-accel-buffering: no\r\n");
    }
}

/// Reads the head of a streaming response.
async fn head_of(node: SocketAddr, path: &str) -> String {
    let mut stream = TcpStream::connect(node).await.expect("connects");
    let request = format!("GET {path} HTTP/1.1\r\nhost: localhost\r\n\r\n");
    stream.write_all(request.as_bytes()).await.expect("sends");
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(stream.read_u8().await.expect("answers"));
    }
    String::from_utf8(head).expect("text")
}
