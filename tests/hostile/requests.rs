//! Randomly changed requests.

use rkv_tests::wait::TIMEOUT;
use rkv_tests::{Answer, Cluster, Connection, Ended};
use tokio::task::JoinSet;

/// Number of requests, and how many are sent at the same time.
const REQUESTS: usize = 1_500;
const AT_ONCE: usize = 50;

/// Short timeouts, because many of the requests are incomplete.
const SHORT_TIMEOUTS: [&str; 4] = ["--head-timeout-ms", "1000", "--body-timeout-ms", "1000"];

const SEED: u64 = 2026;

fn valid_requests() -> Vec<Vec<u8>> {
    let module = "0123456789abcdef".repeat(4);
    let of_module = format!("/fsm/modules/{module}");
    let dry_run = format!("{of_module}/dry-run");
    let activate = format!("/fsm/activate?module={module}&state=reset&fuel=9");
    let query = "/fsm/query?consistency=linearizable";
    let targets = [
        ("GET", "/health", ""),
        ("GET", "/servers", ""),
        ("GET", "/stats?scope=cluster", ""),
        ("GET", "/state", ""),
        ("GET", "/keys?prefix=a&after=b&limit=3", ""),
        ("POST", "/keys", r#"{"a":"1","b":"\u00e9"}"#),
        ("GET", "/keys/a%2Fb?consistency=stale", ""),
        ("POST", "/keys/a?val=%00+%ff", ""),
        ("POST", "/key/b", "value"),
        ("DELETE", "/keys/a", ""),
        ("POST", "/nodes/7?addr=nowhere", ""),
        ("DELETE", "/join/7?addr=nowhere", ""),
        ("POST", "/fsm/apply", "\u{1}\u{1}\u{1}a\u{3}xyz"),
        ("POST", query, "\u{1}\u{1}\u{1}a"),
        ("POST", "/fsm/modules", "\0asm\r\0\u{1}\0"),
        ("GET", &of_module, ""),
        ("POST", &dry_run, ""),
        ("POST", &activate, ""),
        ("POST", "/fsm/rollback?state=previous", ""),
    ];
    let request = |(method, target, body): &(&str, &str, &str)| {
        let length = body.len();
        let head = format!("{method} {target} HTTP/1.1\r\nhost: a\r\ncontent-length: {length}");
        format!("{head}\r\nconnection: close\r\n\r\n{body}").into_bytes()
    };
    targets.iter().map(request).collect()
}

fn mutate(request: &mut Vec<u8>, rng: &mut fastrand::Rng) {
    let at = rng.usize(..request.len().max(1));
    let end = (at + rng.usize(..8)).min(request.len());
    match rng.u8(..5) {
        0 if at < request.len() => request[at] ^= 1 << rng.u8(..8),
        1 if at < request.len() => request[at] = rng.u8(..),
        2 => {
            request.splice(at..end, []);
        }
        3 => {
            let copied = request[at..end].to_vec();
            request.splice(at..at, copied);
        }
        _ => {
            let word = [
                &b"%"[..],
                b"%00",
                b"%zz",
                b"\r\n",
                b"\n",
                b" ",
                b"?",
                b"&",
                b"/",
                b"//",
                b"..",
                b"\0",
                b"18446744073709551616",
                b"-1",
                b"\xff\xfe",
                b"transfer-encoding: chunked\r\n",
                b"#",
            ];
            let word = word[rng.usize(..word.len())];
            request.splice(at..end, word.iter().copied());
        }
    }
}

/// Sends a request. `None` if the connection was closed without an answer.
async fn attempt(mut connection: Connection, request: Vec<u8>) -> (Vec<u8>, Option<Answer>) {
    if connection.send(&request).await.is_err() {
        return (request, connection.answered());
    }
    match connection.answer(TIMEOUT).await {
        Ok(answer) => (request, Some(answer)),
        Err(Ended::Closed) => (request, None),
        Err(Ended::StillOpen) => panic!("no answer to {:?}", bytes::Bytes::from(request)),
    }
}

#[tokio::test]
async fn no_invalid_request_causes_an_internal_error() {
    let cluster = Cluster::start_with(1, &SHORT_TIMEOUTS).await;
    let address = cluster.http_addr(1);
    let whole = valid_requests();
    let mut rng = fastrand::Rng::with_seed(SEED);
    let mut running = JoinSet::new();
    let mut answered = std::collections::BTreeMap::new();
    for round in 0..REQUESTS + AT_ONCE {
        if round < REQUESTS {
            let mut request = whole[rng.usize(..whole.len())].clone();
            for _ in 0..rng.u8(1..4) {
                mutate(&mut request, &mut rng);
            }
            running.spawn(attempt(Connection::open(address).await, request));
        }
        if round < AT_ONCE {
            continue;
        }
        let Some(done) = running.join_next().await else {
            break;
        };
        let (request, answer) = done.expect("no panic");
        let status = answer.as_ref().map_or(0, |answer| answer.status);
        *answered.entry(status).or_insert(0) += 1;
        if let Some(answer) = answer {
            let request = bytes::Bytes::from(request);
            assert_ne!(answer.status, 500, "seed {SEED}: {request:?}: {answer}");
            // hyper itself answers data that is not HTTP, without a body.
            if answer.status >= 400 && !answer.body.is_empty() {
                let status = answer.status;
                answer.problem(status);
            }
        }
    }
    println!("answers by status (0: closed): {answered:?}");
    let log = cluster.node(1).log();
    assert!(!log.contains("panicked"), "{log}");
    cluster.client(1).put("afterwards", "x").await;
}
