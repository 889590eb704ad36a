//! Requests whose first answer is lost.

use super::*;

type Requests = Arc<Mutex<Vec<String>>>;

fn lost() -> Response {
    problem(504, "\"outcome\":\"unknown\"")
}

fn applied() -> Response {
    problem(409, "\"code\":\"already_applied\",\"outcome\":\"applied\"")
}

fn overview(active: &str, before: &str) -> Response {
    let activation = |module: &str, since: u64| {
        serde_json::json!({
            "module": module, "since": since, "name": "jobs", "version": "1", "schema": 1, "reads_schemas": [1],
        })
    };
    let body = serde_json::json!({
        "active": activation(active, 9),
        "history": [activation(before, 1)],
        "previous": { "module": before, "bytes": 1, "commands_since": 4, "last_copy": false },
        "nodes": [],
    });
    body.to_string().into_response()
}

/// A node whose module `new` has followed `old`, and that loses the response to the first rollback.
async fn rolling_back(old: &'static str) -> (Client, Requests) {
    let requests = Requests::default();
    let seen = Arc::clone(&requests);
    let node = node(move |_, request| match request.uri().path() {
        "/machines/main" => overview("new", old),
        "/machines/main/rollback" => {
            let mut seen = seen.lock().unwrap();
            seen.push(request.uri().query().unwrap_or_default().to_owned());
            let repeated = r#"{"module":"old","index":10,"changed":false,"dropped_commands":0}"#;
            if seen.len() == 1 {
                lost()
            } else {
                repeated.into_response()
            }
        }
        _ => StatusCode::NOT_FOUND.into_response(),
    });
    (client(&[&node.await]), requests)
}

#[tokio::test]
async fn a_retried_module_rollback_sends_the_same_precondition_on_the_active_module() {
    let (client, requests) = rolling_back("old").await;
    assert_eq!(client.roll_back(true).await.unwrap().module, "old");
    assert_eq!(*requests.lock().unwrap(), ["state=previous&expect=new"; 2]);
}

#[tokio::test]
async fn a_rollback_to_the_already_active_module_is_not_retried_after_a_lost_response() {
    let (client, requests) = rolling_back("new").await;
    let done = client.roll_back(true).await;
    assert!(matches!(done, Err(Error::Unknown { .. })), "{done:?}");
    assert_eq!(requests.lock().unwrap().len(), 1);
}

#[tokio::test]
async fn a_retried_write_whose_response_was_lost_reports_already_applied_not_refused() {
    let node = node(|number, _| if number == 0 { lost() } else { applied() }).await;
    let error = client(&[&node]).add("n", 1).await.unwrap_err();
    assert!(error.is_applied() && !matches!(error, Error::Refused { .. }));
    assert_eq!(error.code(), Some("already_applied"));
    assert!(error.to_string().contains("has applied"), "{error}");
}

#[tokio::test]
async fn try_lock_succeeds_when_its_writes_are_reported_as_already_applied() {
    let node = node(|number, _| {
        match number {
        0 => r#"{"revision":7,"items":[],"more":false}"#.into_response(),
        1 | 3 => applied(),
        2 => r#"{"id":"5","ttl":600}"#.into_response(),
        _ => r#"{"revision":8,"items":[{"key":"l","value":"me","revision":8,"lease":"5"}],"more":false}"#.into_response(),
    }
    });
    let client = client(&[&node.await]);
    let lock = client.try_lock("l", "me", Duration::from_secs(600)).await;
    assert_eq!(lock.unwrap().unwrap().token(), 8);
}

#[tokio::test]
async fn a_refused_retry_after_a_lost_response_leaves_the_outcome_unknown() {
    for (status, code) in [(403, "permission_denied"), (507, "full"), (501, "not_kv")] {
        let node = node(move |number, _| match number {
            0 => lost(),
            _ => problem(status, &format!("\"code\":\"{code}\"")),
        });
        let error = client(&[&node.await]).put("a", "1").await.unwrap_err();
        assert!(matches!(error, Error::Unknown { .. }), "{error}");
        assert!(!error.is_applied() && error.to_string().contains("refused"));
    }
}

#[tokio::test]
async fn a_retry_refused_by_the_state_machine_has_a_known_outcome_only_if_it_is_idempotent() {
    let node = node(|number, _| match number % 2 {
        0 => lost(),
        _ => problem(422, "\"code\":\"refused\""),
    });
    let client = client(&[&node.await]);
    assert_eq!(
        client.add("n", 1).await.unwrap_err().code(),
        Some("refused")
    );
    assert_eq!(client.get("n").await.unwrap_err().code(), Some("refused"));
    let without_key = client.remove_node(2, "a:1").await;
    assert!(matches!(without_key, Err(Error::Unknown { .. })));
}
