mod batches;
mod clusters;
mod logins;
mod remedies;
mod repeats;
mod waits;

use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use axum::Router;
use axum::extract::Request;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use tokio::net::TcpListener;

use super::*;

const TIMEOUT: Duration = Duration::from_secs(60);

/// Where a client asks for the id of the cluster.
const CLUSTER_ID: &str = "/v3/auth/status";

/// Serves HTTP with a function from the number of the request, from 0, and the request.
async fn node(answer: impl Fn(usize, Request) -> Response + Send + Sync + 'static) -> String {
    let count = AtomicUsize::new(0);
    serve(move |request| match request.uri().path() {
        // Clients ask for these by themselves.
        "/servers" | CLUSTER_ID => StatusCode::NOT_FOUND.into_response(),
        _ => answer(count.fetch_add(1, Ordering::SeqCst), request),
    })
    .await
}

async fn serve(answer: impl Fn(Request) -> Response + Send + Sync + 'static) -> String {
    let answer = Arc::new(answer);
    serve_router(Router::new().fallback(move |request| std::future::ready(answer(request)))).await
}

async fn serve_router(router: Router) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addr = listener.local_addr().unwrap().to_string();
    #[allow(
        clippy::disallowed_methods,
        reason = "the task ends with the test's runtime"
    )]
    tokio::spawn(async move { axum::serve(listener, router).await });
    addr
}

fn problem(status: u16, rest: &str) -> Response {
    let body = format!("{{\"status\":{status},\"detail\":\"the reason\",{rest}}}");
    let content_type = [(header::CONTENT_TYPE, "application/problem+json")];
    let status = StatusCode::from_u16(status).unwrap();
    (status, content_type, body).into_response()
}

fn done() -> Response {
    r#"{"succeeded":true,"revision":7,"results":[{}]}"#.into_response()
}

/// An address at which nothing listens. No other test uses this host, so none can take the port.
async fn nobody() -> String {
    let listener = TcpListener::bind("127.0.0.2:0").await.unwrap();
    listener.local_addr().unwrap().to_string()
}

fn client(nodes: &[&String]) -> Client {
    Client::new(nodes, TIMEOUT).unwrap()
}

#[tokio::test]
async fn a_redirect_leads_to_the_leader() {
    let leader = node(|_, _| done()).await;
    let location = format!("http://{leader}/txn");
    let follower = node(move |_, _| {
        let location = [(header::LOCATION, location.clone())];
        (StatusCode::TEMPORARY_REDIRECT, location).into_response()
    });
    let follower = follower.await;
    assert_eq!(client(&[&follower]).put("a", "1").await, Ok(7));
}

#[tokio::test]
async fn a_subdomain_of_localhost_connects_to_loopback() {
    let addr = node(|_, _| done()).await;
    let name = addr.replace("127.0.0.1", "node-1.localhost");
    assert_eq!(client(&[&name]).put("a", "1").await, Ok(7));
}

#[tokio::test]
async fn a_redirect_loop_gives_an_unavailable_error() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addr = listener.local_addr().unwrap().to_string();
    let location = format!("http://{addr}/");
    let answer = move || async move {
        (
            StatusCode::TEMPORARY_REDIRECT,
            [(header::LOCATION, location)],
        )
            .into_response()
    };
    let router = Router::new().fallback(answer);
    #[allow(
        clippy::disallowed_methods,
        reason = "the task ends with the test's runtime"
    )]
    tokio::spawn(async move { axum::serve(listener, router).await });
    let error = client(&[&addr])
        .single_round()
        .put("a", "1")
        .await
        .unwrap_err();
    assert!(matches!(&error, Error::Unavailable { reason, .. } if reason.contains("redirects")));
}

#[tokio::test]
async fn the_next_node_is_asked_until_one_succeeds_or_refuses() {
    let (down, good) = (nobody().await, node(|_, _| done()).await);
    let busy = node(|_, _| problem(503, "\"retryable\":true")).await;
    assert_eq!(client(&[&down, &busy, &good]).put("a", "1").await, Ok(7));
    let refusing = node(|_, _| problem(409, "\"code\":\"conflict\"")).await;
    let refused = client(&[&busy, &refusing, &good]).put("a", "1").await;
    assert_eq!(refused.unwrap_err().code(), Some("conflict"));
    let removed = node(|_, _| problem(503, "\"code\":\"removed\"")).await;
    assert_eq!(client(&[&removed, &good]).put("a", "1").await, Ok(7));
    let none: [&String; 0] = [];
    assert_eq!(client(&none).put("a", "1").await, Err(Error::NoNodes));
    let error = client(&[&down, &busy]).single_round().put("a", "1").await;
    assert!(matches!(error, Err(Error::Unavailable { node, .. }) if node == down));
}

/// The node may have carried out the first request, and recognises the second one.
#[tokio::test]
async fn a_write_is_retried_with_the_same_idempotency_key_until_its_outcome_is_known() {
    let keys = Arc::new(Mutex::new(Vec::new()));
    let seen = Arc::clone(&keys);
    let slow = node(move |number, request| {
        let key = request.headers().get("idempotency-key").cloned();
        seen.lock().unwrap().push(key);
        match number {
            0 => problem(504, "\"outcome\":\"unknown\""),
            // A proxy in between.
            1 => StatusCode::BAD_GATEWAY.into_response(),
            _ => done(),
        }
    });
    let slow = slow.await;
    assert_eq!(client(&[&slow]).put("a", "1").await, Ok(7));
    let keys = keys.lock().unwrap();
    assert_eq!(keys.len(), 3);
    assert!(keys[0].is_some() && keys.iter().all(|key| *key == keys[0]));
}

#[tokio::test]
async fn a_non_idempotent_request_that_times_out_reports_an_unknown_outcome() {
    let late = node(|_, _| problem(504, "\"outcome\":\"unknown\"")).await;
    let activated = client(&[&late]).activate("m", machine::Start::State).await;
    assert!(matches!(activated, Err(Error::Unknown { .. })));
    // Without an answer, too: the read of the body fails, not the request.
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addr = silent.local_addr().unwrap().to_string();
    let brief = client(&[&addr]).with_timeout(Duration::from_millis(500));
    let activated = brief.activate("m", machine::Start::State).await;
    let error = activated.unwrap_err().to_string();
    assert!(error.contains("nothing within"), "{error}");
}

#[tokio::test]
async fn requests_use_the_url_path_of_the_selected_state_machine() {
    let requests = Arc::new(Mutex::new(Vec::new()));
    let seen = Arc::clone(&requests);
    let node = node(move |_, request| {
        let line = format!("{} {}", request.method(), request.uri());
        let is_stream = line.contains("/events");
        seen.lock().unwrap().push(line);
        match is_stream {
            true => problem(400, "\"code\":\"bad_request\""),
            // Both the result of a switch and an overview.
            false => r#"{"module":"m","index":7,"dropped_commands":0,"history":[],"nodes":[]}"#
                .into_response(),
        }
    });
    let client = client(&[&node.await]);
    for (machine, path) in [
        (client.clone(), "/machines/main"),
        (client.machine("jobs"), "/machines/jobs"),
        (client.machine("jobs").machine("main"), "/machines/main"),
        (client.machine("a/b"), "/machines/a%2Fb"),
    ] {
        machine.apply_bytes("c").await.unwrap();
        machine.query_bytes("q").await.unwrap();
        machine.activate("m", machine::Start::Empty).await.unwrap();
        machine.roll_back(true).await.unwrap();
        let refused = machine.listen("k/", Some("3.1")).next().await;
        assert_eq!(refused.unwrap_err().code(), Some("bad_request"));
        let expected = [
            format!("POST {path}/apply"),
            format!("POST {path}/query"),
            format!("POST {path}/activate?module=m&state=reset"),
            "GET /machines".to_owned(),
            format!("GET {path}"),
            format!("POST {path}/rollback?state=previous"),
            format!("GET {path}/events?prefix=k%2F&after=3.1"),
        ];
        assert_eq!(*requests.lock().unwrap(), expected);
        requests.lock().unwrap().clear();
    }
    // Modules belong to all of the cluster.
    client.machine("jobs").upload("m").await.unwrap_err();
    let limits = machines::Limits {
        memory_mb: Some(64),
        fuel: None,
    };
    client.add_machine("jobs", "m", limits).await.unwrap();
    client.remove_machine("jobs").await.unwrap();
    let expected = [
        "POST /fsm/modules",
        "PUT /machines/jobs?module=m&memory_mb=64",
        "DELETE /machines/jobs",
    ];
    assert_eq!(*requests.lock().unwrap(), expected);
}

#[tokio::test]
async fn a_module_dry_run_returns_the_results_of_replaying_recent_commands() {
    const REFUSED: &str = r#"{"accepted":false,"reason":"no","state_bytes":9,"elapsed_ms":1,"state_changed":false,
        "stops":[{"kind":"state","text":"no"}]}"#;
    const REPLAYED: &str = r#"{"accepted":true,"reason":null,"state_bytes":9,"elapsed_ms":1,"state_changed":false,
        "stops":[],"replay":{"from":120,"to":1120,"commands":1000,"differences":3,"failures":2,"old_ms":12,"new_ms":14,
        "state_differs":true,"refusals_change_state":false,
        "first":[{"index":130,"what":"answer","old":"1","new":"2"}]}}"#;
    let node = node(|_, request| match request.uri().to_string().as_str() {
        "/machines/main/modules/m/dry-run" => REFUSED.into_response(),
        "/machines/jobs/modules/m/dry-run?commands=1000" => REPLAYED.into_response(),
        other => problem(404, &format!("\"code\":\"{other}\"")),
    });
    let client = client(&[&node.await]);
    let refused = client.trial("m", None).await.unwrap();
    assert_eq!((refused.dry_run.replay, refused.stops.len()), (None, 1));
    let jobs = client.machine("jobs");
    let replayed = jobs.trial("m", Some(1_000)).await.unwrap();
    assert_eq!((replayed.failures, replayed.state_differs), (2, true));
    let replay = replayed.dry_run.replay.unwrap();
    assert_eq!((replay.differences, replay.first[0].index), (3, 130));
}

#[tokio::test]
async fn a_failed_health_check_returns_its_error_without_a_retry() {
    let ill =
        node(|_, _| (StatusCode::SERVICE_UNAVAILABLE, "[-]disk failed: full\n").into_response());
    let ill = ill.await;
    let unhealthy = Error::Unhealthy {
        node: ill.clone(),
        reason: "disk failed: full".to_owned(),
    };
    let checked = client(&[&ill]).check_health(HealthCheck::Ready).await;
    assert_eq!(checked, Err(unhealthy));
    let refused = client(&[&nobody().await])
        .check_health(HealthCheck::Live)
        .await;
    assert!(matches!(refused, Err(Error::Unavailable { .. })));
}

#[test]
fn an_address_without_a_valid_port_or_scheme_is_refused() {
    for wrong in ["here", "https://here", "ftp://here:1", "here:port"] {
        let refused = Client::connect(wrong).unwrap_err();
        assert_eq!(refused, Error::Address(wrong.to_owned()));
    }
    assert_eq!(Client::connect(" ,").unwrap_err(), Error::NoNodes);
    assert!(Client::connect("[::1]:1, http://node-1:10002, https://node-2:10002").is_ok());
}
