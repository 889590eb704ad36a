use std::sync::{Arc, Mutex};

use axum::Router;
use axum::extract::Path;
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use http::{StatusCode, header};
use rkv_client::Client;
use serde_json::{Value, json};
use tokio::net::TcpListener;

use super::*;

/// The commands that a node has received, as `mail_ack ab` for the receipts `a` and `b`.
type Commands = Arc<Mutex<Vec<String>>>;

/// Runs `test` against a node that refuses a command with the status and the code from `refusal`, which gets all commands so far.
async fn with_node(
    refusal: fn(&[String]) -> Option<(StatusCode, &'static str)>,
    test: impl AsyncFnOnce(Outbox<'_>, Commands),
) {
    let commands = Commands::default();
    let noted = Arc::clone(&commands);
    let answer = move |Path(command): Path<String>, body: String| {
        let sent: Value = serde_json::from_str(&body).unwrap();
        let receipts = sent["messages"].as_array().unwrap().iter();
        let receipts =
            String::from_iter(receipts.filter_map(|receipt| receipt["receipt"].as_str()));
        let mut commands = noted.lock().unwrap();
        commands.push(format!("{command} {receipts}"));
        std::future::ready(
            refusal(&commands).map_or_else(|| r#"{"refused":[]}"#.into_response(), problem),
        )
    };
    let node = Router::new().route("/machines/post/commands/{command}", post(answer));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addr = listener.local_addr().unwrap().to_string();
    let client = Client::new([addr], Duration::from_secs(60)).unwrap();
    let client = client.machine("post");
    let outbox = Outbox {
        client: &client,
        name: "mail",
    };
    tokio::select! {
        ended = axum::serve(listener, node).into_future() => panic!("the node has stopped: {ended:?}"),
        () = test(outbox, commands) => {}
    }
}

fn problem((status, code): (StatusCode, &str)) -> Response {
    let outcome = (status == StatusCode::GATEWAY_TIMEOUT).then_some("unknown");
    let problem =
        json!({"status": status.as_u16(), "code": code, "detail": code, "outcome": outcome})
            .to_string();
    let headers = [(header::CONTENT_TYPE, "application/problem+json")];
    (status, headers, problem).into_response()
}

/// Sends outcomes for the first time. Each letter is the receipt of a message with a reply.
async fn sent(outbox: Outbox<'_>, receipts: &str, failed: Vec<Pending<Failed>>) -> Outcomes {
    let of_receipt = |receipt: char| {
        let (receipt, reply) = (receipt.to_string(), Some(RawValue::NULL.to_owned()));
        Pending::new(Delivered { receipt, reply })
    };
    let mut outcomes = Outcomes::default();
    let delivered = receipts.chars().map(of_receipt).collect();
    outcomes.send(outbox, delivered, failed).await.unwrap();
    outcomes
}

#[tokio::test]
async fn an_ack_refused_for_lack_of_space_is_retried_without_blocking_other_acks() {
    let refusal =
        |all: &[String]| (all.len() <= 2).then_some((StatusCode::INSUFFICIENT_STORAGE, "full"));
    with_node(refusal, async |outbox, commands| {
        let mut outcomes = sent(outbox, "ab", Vec::new()).await;
        assert_eq!(
            *commands.lock().unwrap(),
            ["mail_ack ab", "mail_ack a", "mail_ack b"]
        );
        assert!(outcomes.postponed() == 1 && outcomes.due().is_some() && !outcomes.is_stalled());
        outcomes.repeat(outbox).await.unwrap();
        assert_eq!(commands.lock().unwrap()[3..], ["mail_ack a"]);
        assert!(outcomes.postponed() == 0 && outcomes.due().is_none());
    })
    .await;
}

/// The client reports an unknown outcome if an attempt times out and its repetition traps.
fn timeout_then_trap(commands: &[String]) -> (StatusCode, &'static str) {
    let repetitions = commands
        .iter()
        .rev()
        .take_while(|command| Some(*command) == commands.last());
    match repetitions.count() % 2 {
        1 => (StatusCode::GATEWAY_TIMEOUT, "timeout"),
        _ => (StatusCode::UNPROCESSABLE_ENTITY, "trapped"),
    }
}

#[tokio::test]
async fn a_message_whose_ack_times_out_is_marked_failed_without_blocking_other_acks() {
    let refusal = |all: &[String]| {
        let receipts = all.last()?.strip_prefix("mail_ack ")?;
        receipts
            .contains(['x', 'y'])
            .then(|| timeout_then_trap(all))
    };
    with_node(refusal, async |outbox, commands| {
        let outcomes = sent(outbox, "xya", Vec::new()).await;
        let mut commands = commands.lock().unwrap();
        commands.dedup();
        assert!(
            commands.iter().any(|command| command == "mail_ack "),
            "{commands:?}"
        );
        commands.retain(|command| command != "mail_ack ");
        let acks = ["xya", "x", "y", "a", "x", "y"].map(|receipts| format!("mail_ack {receipts}"));
        assert_eq!(
            *commands,
            [&acks[..], &["mail_fail xy".to_owned()]].concat()
        );
        assert!(outcomes.postponed() == 0 && !outcomes.is_stalled());
    })
    .await;
}

#[tokio::test]
async fn acks_are_postponed_while_the_service_is_unresponsive_and_then_sent_one_by_one() {
    let refusal = |all: &[String]| (all.len() <= 4).then(|| timeout_then_trap(all));
    with_node(refusal, async |outbox, commands| {
        let mut outcomes = sent(outbox, "ab", Vec::new()).await;
        assert!(outcomes.postponed() == 2 && outcomes.is_stalled());
        outcomes.repeat(outbox).await.unwrap();
        assert_eq!(
            commands.lock().unwrap()[4..],
            ["mail_ack ", "mail_ack a", "mail_ack b"]
        );
        assert!(outcomes.postponed() == 0 && !outcomes.is_stalled());
    })
    .await;
}

/// Lets the minute of each postponed outcome end, and returns the receipts of the acknowledgements that are kept.
fn after_a_minute(outcomes: &mut Outcomes) -> String {
    for pending in &mut outcomes.delivered {
        pending.until = Instant::now();
    }
    for pending in &mut outcomes.failed {
        pending.until = Instant::now();
    }
    outcomes.expire();
    let kept = outcomes.delivered.iter();
    kept.map(|pending| &*pending.outcome.receipt).collect()
}

#[tokio::test]
async fn an_ack_that_hangs_the_service_does_not_make_other_postponed_acks_expire() {
    // The client sends a command twice. `x` blocks its own command and the next one.
    let refusal = |all: &[String]| {
        let is_blocked = all.iter().rev().take(3).any(|call| call.contains('x'));
        is_blocked.then(|| timeout_then_trap(all))
    };
    with_node(refusal, async |outbox, commands| {
        let mut outcomes = sent(outbox, "xa", Vec::new()).await;
        assert_eq!(after_a_minute(&mut outcomes), "xa");
        outcomes.repeat(outbox).await.unwrap();
        assert_eq!(after_a_minute(&mut outcomes), "a");
        outcomes.repeat(outbox).await.unwrap();
        assert_eq!(commands.lock().unwrap().last().unwrap(), "mail_ack a");
        assert!(outcomes.postponed() == 0 && !outcomes.is_stalled());
    })
    .await;
}

#[tokio::test]
async fn postponed_acks_are_dropped_after_a_permanent_error() {
    let refusal = |all: &[String]| match all.len() {
        ..=4 => Some(timeout_then_trap(all)),
        _ => Some((StatusCode::FORBIDDEN, "forbidden")),
    };
    with_node(refusal, async |outbox, _| {
        let mut outcomes = sent(outbox, "a", Vec::new()).await;
        assert_eq!(after_a_minute(&mut outcomes), "a");
        let error = outcomes.repeat(outbox).await.unwrap_err();
        assert_eq!(error.code(), Some("forbidden"));
        assert!(outcomes.postponed() == 0 && outcomes.due().is_none());
    })
    .await;
}

#[tokio::test]
async fn an_ack_postponed_for_lack_of_space_expires_only_while_the_service_is_responsive() {
    let refusal = |all: &[String]| match all.len() {
        3..=6 => Some(timeout_then_trap(all)),
        _ => Some((StatusCode::INSUFFICIENT_STORAGE, "full")),
    };
    with_node(refusal, async |outbox, _| {
        let failed = Pending::new(Failed {
            receipt: "f".to_owned(),
            ..Failed::default()
        });
        let mut outcomes = sent(outbox, "a", vec![failed]).await;
        // `ack` gets no answer, and `fail` still has no room.
        outcomes.repeat(outbox).await.unwrap();
        assert_eq!(after_a_minute(&mut outcomes), "a");
        assert!(outcomes.postponed() == 1 && outcomes.is_stalled());
        // The refusal of the empty command is an answer.
        outcomes.repeat(outbox).await.unwrap();
        assert!(outcomes.postponed() == 1 && !outcomes.is_stalled());
        assert_eq!(after_a_minute(&mut outcomes), "");
    })
    .await;
}

#[tokio::test]
async fn a_message_whose_ack_is_too_large_is_marked_failed_without_blocking_other_acks() {
    let refusal = |all: &[String]| {
        let receipts = all.last()?.strip_prefix("mail_ack ")?;
        receipts
            .contains('x')
            .then_some((StatusCode::PAYLOAD_TOO_LARGE, "too_large"))
    };
    with_node(refusal, async |outbox, commands| {
        sent(outbox, "xa", Vec::new()).await;
        assert_eq!(
            *commands.lock().unwrap(),
            ["mail_ack xa", "mail_ack x", "mail_ack a", "mail_fail x"]
        );
    })
    .await;
}
