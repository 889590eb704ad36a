//! Reports the outcomes of requests to the service, and keeps those that it cannot store yet.

use std::collections::VecDeque;
use std::mem::take;
use std::time::Duration;

use rkv_client::Error;
use serde::Serialize;
use serde_json::value::RawValue;
use tokio::time::Instant;

use super::outbox::{ERROR_PAUSE, Failed, Outbox, is_held, say, tolerate};
use super::receiver::{Body, Message, Undelivered};

/// The most failures in one command.
const MAX_FAILED: usize = 200;

/// The most bytes of replies in one command. A node accepts more than this by default.
const MAX_ACK_BYTES: usize = 256 << 10;

/// How long an outcome is reported again.
const MAX_POSTPONED: Duration = Duration::from_secs(60);

/// The outcome of one request.
pub(super) type Attempt = (Message, Result<Body, Undelivered>);

#[derive(Debug, Serialize)]
struct Delivered {
    receipt: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    reply: Option<Box<RawValue>>,
}

#[derive(Debug, Serialize)]
#[serde(transparent)]
struct Pending<T> {
    outcome: T,
    #[serde(skip)]
    until: Instant,
    /// Whether a command with only this outcome got no answer, although the service has answered the next command.
    #[serde(skip)]
    was_slow: bool,
}

impl<T> Pending<T> {
    fn new(outcome: T) -> Self {
        let until = Instant::now() + MAX_POSTPONED;
        Self {
            outcome,
            until,
            was_slow: false,
        }
    }
}

/// The outcomes that were postponed, because the service refuses calls for a while, has no room, or does not answer. Without its
/// acknowledgement, a delivered message would use another attempt.
#[derive(Debug, Default)]
pub(super) struct Outcomes {
    delivered: Vec<Pending<Delivered>>,
    failed: Vec<Pending<Failed>>,
    due: Option<Instant>,
    is_stalled: bool,
}

impl Outcomes {
    pub(super) fn postponed(&self) -> usize {
        self.delivered.len() + self.failed.len()
    }

    /// When to call [`Self::repeat`]. `None` if no outcome is postponed.
    pub(super) fn due(&self) -> Option<Instant> {
        self.due
    }

    /// Whether outcomes wait for a service that has stopped answering. Their leases may have ended since, so a `take` before
    /// [`Self::repeat`] would deliver their messages again, or make them dead letters.
    pub(super) fn is_stalled(&self) -> bool {
        self.is_stalled
    }

    /// Acknowledges the messages that were delivered, and gives the others back.
    pub(super) async fn report(
        &mut self,
        outbox: Outbox<'_>,
        attempts: Vec<Attempt>,
    ) -> Result<(), Error> {
        let (mut delivered, mut failed) = (Vec::new(), Vec::new());
        for (message, outcome) in attempts {
            let receipt = message.receipt;
            match outcome.and_then(|body| message.wants_reply.then(|| body.reply()).transpose()) {
                Ok(reply) => delivered.push(Pending::new(Delivered { receipt, reply })),
                Err(Undelivered { error, after_ms }) => failed.push(announced(Failed {
                    receipt,
                    error,
                    after_ms,
                })),
            }
        }
        self.send(outbox, delivered, failed).await
    }

    /// Reports the postponed outcomes again, except those whose time is over.
    pub(super) async fn repeat(&mut self, outbox: Outbox<'_>) -> Result<(), Error> {
        let (now, before) = (Instant::now(), self.postponed());
        self.delivered.retain(|it| now < it.until);
        self.failed.retain(|it| now < it.until);
        let dropped = before - self.postponed();
        if dropped > 0 {
            say(&format!(
                "the outcome of {dropped} requests is not stored: their attempts fail when their leases end"
            ));
        }
        let Self {
            delivered, failed, ..
        } = take(self);
        self.send(outbox, delivered, failed).await
    }

    async fn send(
        &mut self,
        outbox: Outbox<'_>,
        delivered: Vec<Pending<Delivered>>,
        mut failed: Vec<Pending<Failed>>,
    ) -> Result<(), Error> {
        let size =
            |it: &Delivered| it.receipt.len() + it.reply.as_ref().map_or(0, |it| it.get().len());
        let largest = delivered.iter().map(|it| size(&it.outcome)).max();
        let most = (MAX_ACK_BYTES / largest.unwrap_or(1)).max(1);
        let has_replies = delivered.iter().any(|it| it.outcome.reply.is_some());
        let acknowledged =
            send_or_split(outbox, "ack", batches(delivered, most), has_replies).await?;
        for (Delivered { receipt, .. }, error) in acknowledged.trapped {
            let after_ms = None;
            failed.push(announced(Failed {
                receipt,
                error,
                after_ms,
            }));
        }
        // A message on which `fail` traps is taken again when its lease ends.
        let given_back = send_or_split(outbox, "fail", batches(failed, MAX_FAILED), false).await?;
        self.is_stalled |= acknowledged.is_stalled || given_back.is_stalled;
        self.delivered.extend(acknowledged.postponed);
        self.failed.extend(given_back.postponed);
        if self.postponed() > 0 {
            self.due.get_or_insert(Instant::now() + ERROR_PAUSE);
        }
        Ok(())
    }
}

fn announced(failed: Failed) -> Pending<Failed> {
    failed.say();
    Pending::new(failed)
}

fn batches<T>(all: Vec<T>, size: usize) -> VecDeque<Vec<T>> {
    let mut all = all.into_iter();
    let next = || Some(Vec::from_iter(all.by_ref().take(size))).filter(|it| !it.is_empty());
    std::iter::from_fn(next).collect()
}

/// The outcomes that the service has not stored.
struct Unstored<T> {
    /// The outcomes on which the service traps or takes too long, each with the error.
    trapped: Vec<(T, String)>,
    postponed: Vec<Pending<T>>,
    /// Whether the service has stopped answering or refuses all calls.
    is_stalled: bool,
}

/// Sends batches to `ack` or `fail`. If the service traps, takes too long or has no room, sends their outcomes one by one: one bad
/// reply must not hold back the others, and a short disk accepts only small commands. Only a command that `has_replies` runs code of the
/// author, which can be slow each time.
async fn send_or_split<T: Serialize>(
    outbox: Outbox<'_>,
    verb: &str,
    mut unsent: VecDeque<Vec<Pending<T>>>,
    has_replies: bool,
) -> Result<Unstored<T>, Error> {
    let (mut trapped, mut postponed, mut refusal) = (Vec::new(), Vec::new(), None);
    let mut is_stalled = false;
    while let Some(mut batch) = unsent.pop_front() {
        let Err(error) = outbox.send(verb, &batch).await else {
            continue;
        };
        let [is_trap, is_full] = ["trapped", "full"].map(|it| error.code() == Some(it));
        let is_unknown = matches!(error, Error::Unknown { .. });
        // An empty command shows whether the outcomes or the cluster are the cause.
        let is_slow = is_unknown && outbox.send::<()>(verb, &[]).await.is_ok();
        if batch.len() > 1 && (is_trap || is_full || is_slow) {
            unsent.extend(batches(batch, 1));
        } else if is_slow && !batch[0].was_slow {
            batch[0].was_slow = true;
            unsent.push_back(batch);
        } else if is_trap || (is_slow && has_replies) {
            // If a slow `ack` has been applied, `fail` ignores its message.
            trapped.extend(batch.into_iter().map(|it| (it.outcome, error.to_string())));
        } else if is_full || is_slow {
            postponed.extend(batch);
            refusal = Some(error);
        } else if is_unknown || is_held(&error) || matches!(error, Error::Unavailable { .. }) {
            postponed.extend(batch.into_iter().chain(unsent.drain(..).flatten()));
            (refusal, is_stalled) = (Some(error), true);
        } else {
            tolerate(error)?;
        }
    }
    refusal.map_or(Ok(()), tolerate)?;
    Ok(Unstored {
        trapped,
        postponed,
        is_stalled,
    })
}

#[cfg(test)]
mod tests {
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
            let receipts = String::from_iter(receipts.filter_map(|it| it["receipt"].as_str()));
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
        (
            status,
            [(header::CONTENT_TYPE, "application/problem+json")],
            problem,
        )
            .into_response()
    }

    /// Each letter is the receipt of a message with a reply.
    fn delivered(receipts: &str) -> Vec<Pending<Delivered>> {
        let of_receipt = |receipt: char| {
            let (receipt, reply) = (receipt.to_string(), Some(RawValue::NULL.to_owned()));
            Pending::new(Delivered { receipt, reply })
        };
        receipts.chars().map(of_receipt).collect()
    }

    #[tokio::test]
    async fn an_acknowledgement_without_room_is_repeated_and_does_not_hold_back_the_others() {
        let refusal =
            |all: &[String]| (all.len() <= 2).then_some((StatusCode::INSUFFICIENT_STORAGE, "full"));
        with_node(refusal, async |outbox, commands| {
            let mut outcomes = Outcomes::default();
            outcomes
                .send(outbox, delivered("ab"), Vec::new())
                .await
                .unwrap();
            assert_eq!(
                *commands.lock().unwrap(),
                ["mail_ack ab", "mail_ack a", "mail_ack b"]
            );
            assert!(
                outcomes.postponed() == 1 && outcomes.due().is_some() && !outcomes.is_stalled()
            );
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
            .take_while(|it| Some(*it) == commands.last());
        match repetitions.count() % 2 {
            1 => (StatusCode::GATEWAY_TIMEOUT, "timeout"),
            _ => (StatusCode::UNPROCESSABLE_ENTITY, "trapped"),
        }
    }

    #[tokio::test]
    async fn slow_replies_fail_and_do_not_hold_back_the_others() {
        let refusal = |all: &[String]| {
            let receipts = all.last()?.strip_prefix("mail_ack ")?;
            receipts
                .contains(['x', 'y'])
                .then(|| timeout_then_trap(all))
        };
        with_node(refusal, async |outbox, commands| {
            let mut outcomes = Outcomes::default();
            outcomes
                .send(outbox, delivered("xya"), Vec::new())
                .await
                .unwrap();
            let mut commands = commands.lock().unwrap();
            commands.dedup();
            assert!(commands.iter().any(|it| it == "mail_ack "), "{commands:?}");
            commands.retain(|it| it != "mail_ack ");
            let acks = ["xya", "x", "y", "a", "x", "y"].map(|it| format!("mail_ack {it}"));
            assert_eq!(
                *commands,
                [&acks[..], &["mail_fail xy".to_owned()]].concat()
            );
            assert!(outcomes.postponed() == 0 && !outcomes.is_stalled());
        })
        .await;
    }

    #[tokio::test]
    async fn outcomes_wait_for_a_service_that_answers_nothing() {
        let refusal = |all: &[String]| (all.len() <= 4).then(|| timeout_then_trap(all));
        with_node(refusal, async |outbox, commands| {
            let mut outcomes = Outcomes::default();
            outcomes
                .send(outbox, delivered("ab"), Vec::new())
                .await
                .unwrap();
            assert!(outcomes.postponed() == 2 && outcomes.is_stalled());
            outcomes.repeat(outbox).await.unwrap();
            assert_eq!(commands.lock().unwrap()[4..], ["mail_ack ab"]);
            assert!(outcomes.postponed() == 0 && !outcomes.is_stalled());
        })
        .await;
    }
}
