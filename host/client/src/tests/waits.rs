//! Nodes that fall silent.

use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::*;
use crate::watch::News;

const BRIEF: Duration = Duration::from_millis(500);

const HEAD: &str = "HTTP/1.1 200 OK\r\ncontent-length: 1000000\r\n\r\n";

/// The beginning of a request. It is empty if the connection has failed.
async fn read_request(stream: &mut tokio::net::TcpStream) -> String {
    let mut request = [0; 1_024];
    let length = stream.read(&mut request).await.unwrap_or(0);
    String::from_utf8_lossy(&request[..length]).into_owned()
}

/// Answers each request with a head and this beginning, and then sends `drip` again and again.
async fn stalling(beginning: &'static str, drip: &'static str) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addr = listener.local_addr().unwrap().to_string();
    let serve = async move {
        let mut connections = tokio::task::JoinSet::new();
        while let Ok((mut stream, _)) = listener.accept().await {
            connections.spawn(async move {
                let request = read_request(&mut stream).await;
                if request.contains("/servers") || request.contains(CLUSTER_ID) {
                    return;
                }
                let mut text = format!("{HEAD}{beginning}");
                while stream.write_all(text.as_bytes()).await.is_ok() {
                    tokio::time::sleep(Duration::from_millis(50)).await;
                    text = drip.to_owned();
                }
            });
        }
    };
    #[allow(
        clippy::disallowed_methods,
        reason = "the task ends with the test's runtime"
    )]
    tokio::spawn(serve);
    addr
}

async fn ends<T>(request: impl Future<Output = T>) -> T {
    let ended = tokio::time::timeout(TIMEOUT, request).await;
    ended.expect("it does not hang")
}

fn is_unavailable<T>(result: Result<T, Error>) -> bool {
    matches!(result, Err(Error::Unavailable { .. }))
}

#[tokio::test]
async fn a_stalled_response_body_times_out() {
    for drip in ["", " "] {
        let client = client(&[&stalling("{", drip).await]).with_timeout(BRIEF);
        // A read has no outcome that could be unknown.
        assert!(is_unavailable(ends(client.get("a")).await));
        assert!(is_unavailable(ends(client.query_bytes("q")).await));
        assert!(is_unavailable(
            ends(client.check_health(HealthCheck::Live)).await
        ));
        let put = ends(client.put("a", "1")).await;
        assert!(matches!(put, Err(Error::Unknown { .. })), "{put:?}");
    }
}

#[tokio::test]
async fn a_stalled_list_or_backup_stream_times_out() {
    let client = client(&[&stalling("{", "").await]).with_timeout(BRIEF);
    assert!(is_unavailable(ends(client.list("")).await));
    let backup = async {
        let mut backup = client.backup().await?;
        while backup.next().await?.is_some() {}
        Ok(())
    };
    assert!(is_unavailable(ends(backup).await));
}

#[tokio::test]
async fn the_next_node_is_asked_if_a_body_stalls() {
    let (stalling, good) = (stalling("{", "").await, node(|_, _| done()).await);
    let client = client(&[&stalling, &good]).with_timeout(Duration::from_secs(8));
    assert_eq!(ends(client.put("a", "1")).await, Ok(7));
}

/// A client whose second node has the change after the revision 4.
async fn watching(first: &String) -> crate::watch::Watch {
    let good = node(|_, request| match request.uri().query() {
        Some(query) if query.ends_with("after=4") => {
            "event: change\nid: 5\ndata: {\"revision\":5,\"changes\":[]}\n\n".into_response()
        }
        _ => StatusCode::NOT_FOUND.into_response(),
    });
    let mut watch = client(&[first, &good.await]).watch("");
    assert_eq!(watch.next().await, Ok(News::Begin));
    assert_eq!(watch.next().await, Ok(News::Complete));
    watch
}

#[tokio::test]
async fn a_watch_fails_over_when_its_node_goes_silent() {
    let silent = stalling("event: synced\nid: 4\ndata: {}\n\n", "").await;
    let mut watch = watching(&silent).await;
    tokio::time::pause();
    // A caller that has other things to do does not put off the deadline.
    for _ in 0..19 {
        let next = tokio::time::timeout(Duration::from_secs(1), watch.next());
        assert!(next.await.is_err());
    }
    tokio::time::resume();
    let next = tokio::time::timeout(Duration::from_secs(15), watch.next());
    assert_eq!(next.await, Ok(Ok(News::Changed(Vec::new()))));
}

/// A node without a leader accepts the next request, too.
#[tokio::test]
async fn a_watch_fails_over_when_its_node_reports_a_failure() {
    const EVENTS: &str = "event: synced\nid: 4\ndata: {}\n\nevent: failed\ndata: {}\n\n";
    let mut watch = watching(&node(|_, _| EVENTS.into_response()).await).await;
    assert_eq!(ends(watch.next()).await, Ok(News::Changed(Vec::new())));
}

#[tokio::test]
async fn a_malformed_change_makes_a_watch_fail_instead_of_being_skipped() {
    let node = node(|_, _| "event: change\nid: 5\ndata: nonsense\n\n".into_response()).await;
    let mut watch = client(&[&node]).watch("");
    assert_eq!(watch.next().await, Ok(News::Begin));
    let next = ends(watch.next()).await;
    assert!(matches!(next, Err(Error::Answer { .. })), "{next:?}");
}

#[tokio::test]
async fn a_lease_that_cannot_be_renewed_is_considered_lost_before_its_ttl_ends() {
    let node = node(|number, _| match number {
        0 => r#"{"id":"5","ttl":2}"#.into_response(),
        _ => problem(403, "\"code\":\"permission_denied\""),
    });
    let lease = client(&[&node.await]).lease(Duration::from_secs(2)).await;
    let (lease, granted) = (lease.unwrap(), std::time::Instant::now());
    ends(lease.lost()).await;
    let tenure = lease.tenure();
    assert!(tenure.until <= granted + Duration::from_millis(1_800));
    assert!(tenure.trouble.unwrap().contains("the reason"));
}

#[tokio::test]
async fn a_backup_may_take_longer_than_the_timeout_to_begin() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let client = client(&[&listener.local_addr().unwrap().to_string()]).with_timeout(BRIEF);
    let serve = async {
        loop {
            let (mut stream, _) = listener.accept().await.unwrap();
            if read_request(&mut stream).await.starts_with("GET /backup") {
                tokio::time::sleep(2 * BRIEF).await;
                let _ = stream.write_all(HEAD.as_bytes()).await;
            }
        }
    };
    tokio::select! {
        backup = ends(client.backup()) => drop(backup.unwrap()),
        () = serve => {}
    }
}

#[tokio::test]
async fn a_dry_run_may_take_longer_than_the_per_attempt_timeout() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let client = client(&[&listener.local_addr().unwrap().to_string()]);
    let client = client.with_timeout(Duration::from_secs(4));
    // Only the first dry run gets an answer, and later than a quarter of the timeout.
    let node = async move {
        loop {
            let (mut stream, _) = listener.accept().await.unwrap();
            if read_request(&mut stream).await.contains("dry-run") {
                tokio::time::sleep(Duration::from_millis(1_300)).await;
                let body = r#"{"accepted":true,"state_bytes":1,"elapsed_ms":1,"state_changed":false,"stops":[]}"#;
                let head = format!("HTTP/1.1 200 OK\r\ncontent-length: {}", body.len());
                let answer = format!("{head}\r\nconnection: close\r\n\r\n{body}");
                return stream.write_all(answer.as_bytes()).await;
            }
        }
    };
    let (tried, _) = tokio::join!(client.dry_run("m"), node);
    assert!(tried.unwrap().accepted);
}

#[tokio::test]
async fn a_module_activation_times_out_if_the_node_stops_responding() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let client = Client {
        timeout: 4 * BRIEF,
        ..Client::connect(&listener.local_addr().unwrap().to_string()).unwrap()
    };
    let activate = || ends(client.activate("abcdef", machine::Start::State));
    let answer_once = async {
        let (mut stream, _) = listener.accept().await.unwrap();
        assert!(stream.read(&mut [0; 1_024]).await.unwrap() > 0);
        stream
            .write_all(b"HTTP/1.1 204 No Content\r\n\r\n")
            .await
            .unwrap();
        stream
    };
    let (activated, _open) = tokio::join!(activate(), answer_once);
    assert!(
        matches!(activated, Err(Error::Unknown { .. })),
        "{activated:?}"
    );
    assert!(is_unavailable(activate().await));
}
