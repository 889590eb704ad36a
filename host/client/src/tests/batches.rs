//! Calls that share a request.

use axum::http::{HeaderMap, Uri};
use bytes::Bytes;
use futures::future::join_all;
use futures::poll;
use rkv_api::batch::Batch;
use serde_json::{Value, json};

use super::*;
use crate::batch::Request as Listed;

/// A request that a [`Mock`] has received.
#[derive(Debug, Clone)]
struct Seen {
    path: String,
    query: String,
    headers: HeaderMap,
    /// Of a lone call, only the idempotency key.
    calls: Vec<Value>,
}

impl Seen {
    fn is_batch(&self) -> bool {
        self.path.ends_with("/batch")
    }

    fn keys(&self) -> Vec<Value> {
        let key_of = |call: &Value| call["idempotency_key"].clone();
        self.calls.iter().map(key_of).collect()
    }

    /// Answers each call with its arguments or its message.
    fn echo(&self) -> Response {
        let result_of = |call: &Value| match call.get("arguments") {
            Some(arguments) => json!({ "result": arguments }),
            None => json!({ "result": call }),
        };
        if self.is_batch() {
            results(self.calls.iter().map(result_of).collect())
        } else {
            "alone".into_response()
        }
    }
}

struct Mock {
    addr: String,
    seen: Arc<Mutex<Vec<Seen>>>,
}

impl Mock {
    /// `answer` gets the number of the request, from 0.
    async fn start(answer: impl Fn(usize, &Seen) -> Response + Send + Sync + 'static) -> Self {
        let seen = Arc::new(Mutex::new(Vec::new()));
        let (all, answer) = (Arc::clone(&seen), Arc::new(answer));
        let handler = move |uri: Uri, headers: HeaderMap, body: Bytes| async move {
            let path = uri.path().to_owned();
            if ["/servers", CLUSTER_ID].contains(&path.as_str()) {
                return StatusCode::NOT_FOUND.into_response();
            }
            let key = headers.get("idempotency-key");
            let mut calls =
                vec![json!({ "idempotency_key": key.map(|key| key.to_str().unwrap()) })];
            if path.ends_with("/batch") {
                serde_json::from_slice::<Batch>(&body).unwrap();
                let batch: Batch<Value> = serde_json::from_slice(&body).unwrap();
                calls = [batch.commands, batch.queries].concat();
            }
            let mut all = all.lock().unwrap();
            all.push(Seen {
                path,
                query: uri.query().unwrap_or_default().to_owned(),
                headers,
                calls,
            });
            answer(all.len() - 1, &all[all.len() - 1])
        };
        let addr = serve_router(Router::new().fallback(handler)).await;
        Self { addr, seen }
    }

    async fn echoing() -> Self {
        Self::start(|_, request| request.echo()).await
    }

    fn client(&self) -> Client {
        client(&[&self.addr]).machine("jobs")
    }

    fn seen(&self) -> Vec<Seen> {
        self.seen.lock().unwrap().clone()
    }

    /// The number of calls in each request.
    fn sizes(&self) -> Vec<usize> {
        let seen = self.seen();
        seen.iter().map(|request| request.calls.len()).collect()
    }
}

fn results(results: Vec<Value>) -> Response {
    json!({ "results": results }).to_string().into_response()
}

fn ok() -> Value {
    json!({ "result": 1 })
}

fn busy() -> Value {
    json!({ "error": { "status": 503, "code": "busy", "retryable": true } })
}

fn unknown() -> Value {
    json!({ "error": { "status": 504, "outcome": "unknown" } })
}

fn denied() -> Value {
    json!({ "error": { "status": 403, "code": "permission_denied" } })
}

fn arguments(number: usize) -> String {
    json!({ "n": number }).to_string()
}

async fn concurrently(client: &Client, count: usize) -> Vec<Result<Bytes, Error>> {
    join_all((0..count).map(|number| client.command_bytes("f", arguments(number)))).await
}

async fn in_order(client: &Client, count: usize) -> Vec<Result<Bytes, Error>> {
    let requests = (0..count).map(|number| Listed::command("f", arguments(number)));
    client.batch(requests.collect()).await
}

fn outcomes(results: &[Result<Bytes, Error>]) -> String {
    let name_of = |result: &Result<Bytes, Error>| match result {
        Ok(_) => "ok",
        Err(Error::Refused { .. }) => "refused",
        Err(Error::Unavailable { .. }) => "unavailable",
        Err(Error::Unknown { .. }) => "unknown",
        Err(error) => panic!("{error}"),
    };
    results.iter().map(name_of).collect::<Vec<_>>().join(" ")
}

#[tokio::test]
async fn concurrent_calls_share_a_batch_request_and_a_single_call_is_sent_unbatched() {
    let node = Mock::echoing().await;
    let client = node.client();
    assert_eq!(concurrently(&client, 1).await, [Ok("alone".into())]);
    let mut tasks = tokio::task::JoinSet::new();
    for number in 0..40 {
        let client = client.clone();
        tasks.spawn(async move {
            let result = client.command_bytes("f", arguments(number)).await;
            assert_eq!(result.unwrap(), arguments(number));
        });
    }
    tasks.join_all().await;
    concurrently(&client.without_batches(), 2).await;
    assert_eq!(node.sizes(), [1, 40, 1, 1]);
    assert_eq!(node.seen()[0].path, "/machines/jobs/commands/f");
    assert_eq!(node.seen()[1].path, "/machines/jobs/batch");
}

#[tokio::test]
async fn a_batch_is_bounded_by_calls_and_bytes() {
    let node = Mock::echoing().await;
    let client = node.client();
    concurrently(&client, 1_002).await;
    let sizes = [[60 << 10; 8].as_slice(), &[65 << 10]].concat();
    join_all(
        sizes
            .iter()
            .map(|size| client.apply_bytes("x".repeat(*size))),
    )
    .await;
    let mut sizes = node.sizes();
    sizes.sort_unstable();
    assert_eq!(sizes, [1, 2, 2, 6, 1_000]);
}

#[tokio::test]
async fn calls_share_a_batch_only_if_caller_and_machine_and_call_type_and_timeout_match() {
    let node = Mock::echoing().await;
    let plain = node.client();
    let clients = [
        plain.with_token("ann"),
        plain.with_token("bob"),
        plain.as_end_user("1"),
        plain.as_end_user("2"),
        plain.machine("other"),
        plain.with_timeout(TIMEOUT * 2),
        plain.clone(),
    ];
    let commands = join_all(clients.iter().map(|client| concurrently(client, 2)));
    let queries = join_all([1, 2].map(|number| plain.ask_bytes("q", arguments(number))));
    tokio::join!(commands, queries);
    assert_eq!(node.sizes(), [2; 8]);
    let callers: Vec<_> = (node.seen().iter())
        .flat_map(|seen| {
            ["authorization", "rkv-act-as"].map(|name| seen.headers.get(name).cloned())
        })
        .flatten()
        .collect();
    assert_eq!(callers.len(), 4);
    for caller in ["Bearer ann", "Bearer bob", "1", "2"] {
        assert!(callers.iter().any(|seen| seen == caller), "{caller}");
    }
}

#[tokio::test]
async fn batched_messages_keep_their_bytes_and_malformed_arguments_are_sent_unbatched() {
    let node = Mock::echoing().await;
    let client = node.client();
    let messages = [&b"\xff\0"[..], b"\"a\"\n", b"\x01", b""];
    let answers = join_all(messages.map(|message| client.query_bytes(message))).await;
    assert_eq!(answers, messages.map(|message| Ok(message.into())));
    let malformed = ["{", "null", r#"{},"function":"g""#];
    join_all(malformed.map(|json| client.command_bytes("f", json))).await;
    assert_eq!(node.sizes(), [4, 1, 1, 1]);
}

#[tokio::test]
async fn each_batched_call_has_its_own_error_and_is_retried_with_its_idempotency_key() {
    let refusal = json!({ "error": {
        "status": 422, "code": "refused", "failure": { "code": 7, "message": "no" }, "data": [1],
    } });
    let node = Mock::start(move |number, _| match number {
        0 => results(vec![
            json!({}),
            refusal.clone(),
            busy(),
            unknown(),
            unknown(),
        ]),
        _ => results(vec![ok(); 3]),
    });
    let node = node.await;
    // With several addresses, no pause separates the retries.
    let client = client(&[&node.addr, &node.addr.replace("127.0.0.1", "a.localhost")]);
    let settled = client.expect_one_cluster(answer::Limit::of(TIMEOUT));
    settled.await.unwrap();
    let all = concurrently(&client, 5).await;
    assert_eq!(outcomes(&all), "ok refused ok ok ok");
    assert_eq!(all[0], Ok("null".into()));
    assert_eq!(all[1].as_ref().unwrap_err().data(), Some(json!([1])));
    let seen = node.seen();
    let retried = seen[1].keys();
    assert!(seen[0].keys()[2..].iter().all(|key| retried.contains(key)));
}

#[tokio::test]
async fn after_a_refused_batch_each_call_is_sent_separately_with_the_same_idempotency_key() {
    for status in [404, 413, 429] {
        let node = Mock::start(move |number, request| match number {
            0 | 4 => problem(status, &format!("\"retryable\":{}", status == 429)),
            _ => request.echo(),
        });
        let node = node.await;
        let client = node.client().single_round();
        assert_eq!(outcomes(&concurrently(&client, 3).await), "ok ok ok");
        assert_eq!(outcomes(&in_order(&client, 3).await), "ok ok ok");
        assert_eq!(node.sizes(), [3, 1, 1, 1, 3, 1, 1, 1]);
        let keys: Vec<Value> = node.seen().iter().flat_map(Seen::keys).collect();
        assert!(keys[..3].iter().all(|key| keys[3..6].contains(key)));
        assert_eq!(keys[6..9], keys[9..]);
    }
}

#[tokio::test]
async fn a_refused_retry_of_a_batch_whose_response_was_lost_leaves_the_outcome_unknown() {
    let start = || {
        Mock::start(|number, _| match number {
            0 => StatusCode::BAD_GATEWAY.into_response(),
            _ => problem(403, "\"code\":\"permission_denied\""),
        })
    };
    let all = concurrently(&start().await.client(), 2).await;
    assert_eq!(outcomes(&all), "unknown unknown");
    let all = in_order(&start().await.client(), 2).await;
    assert_eq!(outcomes(&all), "unknown unknown");
    let skipped = all[1].as_ref().unwrap_err().to_string();
    assert!(!skipped.contains("send this one again"), "{skipped}");
}

#[tokio::test]
async fn calls_are_sent_separately_if_their_batch_gets_no_usable_response() {
    let node = Mock::start(|_, _| results(Vec::new())).await;
    assert_eq!(outcomes(&concurrently(&node.client(), 2).await), "ok ok");
    assert_eq!(outcomes(&in_order(&node.client(), 2).await), "ok ok");
}

#[tokio::test]
async fn queries_that_a_node_skips_in_a_batch_are_resent_without_counting_as_a_retry() {
    let node = Mock::start(|_, request| {
        let mut all = vec![busy(); request.calls.len()];
        all[0] = ok();
        results(all)
    });
    let node = node.await;
    let client = node.client().single_round();
    let all = join_all([(); 3].map(|()| client.ask_bytes("q", "{}"))).await;
    assert_eq!(outcomes(&all), "ok ok ok");
    assert_eq!(node.sizes(), [3, 2, 1]);
}

#[tokio::test]
async fn a_dropped_call_does_not_stop_the_others() {
    let node = Mock::echoing().await;
    let client = node.client();
    let call = |number| Box::pin(client.command_bytes("f", arguments(number)));
    let [mut opener, mut sender, mut idle, mut last] = [0, 1, 2, 3].map(call);
    for call in [&mut opener, &mut sender, &mut idle, &mut last] {
        assert!(poll!(call).is_pending());
    }
    drop(opener);
    assert!(poll!(&mut sender).is_pending());
    drop(sender);
    assert_eq!(last.await.unwrap(), arguments(3));
    assert_eq!(idle.await.unwrap(), arguments(2));
    assert_eq!(node.sizes(), [3]);
}

#[tokio::test]
async fn a_call_does_not_wait_for_an_earlier_batch() {
    let node = Mock::echoing().await;
    let client = node.client();
    let mut stalled = Box::pin(concurrently(&client, 2));
    for _ in 0..2 {
        assert!(poll!(&mut stalled).is_pending());
    }
    assert_eq!(outcomes(&concurrently(&client, 3).await), "ok ok ok");
    assert!(node.sizes().contains(&3));
}

#[tokio::test]
async fn an_ordered_batch_retries_a_command_only_if_no_later_command_has_succeeded() {
    let node = Mock::start(|number, _| match number {
        0 => results(vec![ok(), denied(), unknown(), busy(), busy(), busy()]),
        1 => results(vec![ok(), busy(), ok(), busy()]),
        _ => results(vec![ok()]),
    });
    let node = node.await;
    let mut requests = vec![Listed::command("f", "{}"); 6];
    requests.push(Listed::ask("q", "{}"));
    let all = node.client().batch(requests).await;
    let expected = "ok refused ok unavailable ok ok unavailable";
    assert_eq!(outcomes(&all), expected);
    assert_eq!(node.sizes(), [6, 4, 1]);
    assert_eq!(node.seen()[0].keys()[2..], node.seen()[1].keys());
}

#[tokio::test]
async fn an_ordered_batch_is_retried_as_long_as_each_attempt_completes_a_call() {
    let node = Mock::start(|_, request| {
        let mut all = vec![busy(); request.calls.len()];
        all[0] = ok();
        results(all)
    });
    let node = node.await;
    let all = in_order(&node.client(), 100).await;
    assert!(all.iter().all(Result::is_ok));
    let wait_ms = node.seen()[0].query.replace("wait=", "").replace("ms", "");
    assert!(wait_ms.parse::<u128>().unwrap() < (TIMEOUT / 4).as_millis());
}

#[tokio::test]
async fn an_ordered_batch_is_split_where_calls_cannot_share_a_request() {
    let node = Mock::echoing().await;
    let (command, query) = (Listed::command("f", "{}"), Listed::ask("q", "{}"));
    let mut requests = vec![command.clone(); 1_002];
    requests.extend([Listed::command("f", "{"), command, query.clone(), query]);
    assert!(
        node.client()
            .batch(requests)
            .await
            .iter()
            .all(Result::is_ok)
    );
    assert_eq!(node.sizes(), [1_000, 2, 1, 1, 2]);
}

#[tokio::test]
async fn a_client_with_a_password_sends_no_batch_before_it_has_logged_in() {
    let mock = Mock::echoing().await;
    concurrently(&mock.client().with_password("ann", "pw"), 3).await;
    assert_eq!(mock.sizes(), [1, 1, 1]);
}
