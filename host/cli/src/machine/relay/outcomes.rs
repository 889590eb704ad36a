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
}

impl<T> Pending<T> {
    fn new(outcome: T) -> Self {
        let until = Instant::now() + MAX_POSTPONED;
        Self { outcome, until }
    }
}

/// The outcomes that were postponed, because the service refuses calls for a while, has no room, or does not answer. Without its
/// acknowledgement, a delivered message would use another attempt.
#[derive(Debug, Default)]
pub(super) struct Outcomes {
    delivered: Vec<Pending<Delivered>>,
    failed: Vec<Pending<Failed>>,
    due: Option<Instant>,
}

impl Outcomes {
    pub(super) fn postponed(&self) -> usize {
        self.delivered.len() + self.failed.len()
    }

    /// When to call [`Self::repeat`]. `None` if no outcome is postponed.
    pub(super) fn due(&self) -> Option<Instant> {
        self.due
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
                "the outcome of {dropped} requests is not stored: their messages are sent again when their leases end"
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
        let acknowledged = send_or_split(outbox, "ack", batches(delivered, most)).await?;
        for (Delivered { receipt, .. }, error) in acknowledged.trapped {
            let after_ms = None;
            failed.push(announced(Failed {
                receipt,
                error,
                after_ms,
            }));
        }
        // A message on which `fail` traps is taken again when its lease ends.
        let given_back = send_or_split(outbox, "fail", batches(failed, MAX_FAILED)).await?;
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
    /// Those on which the service has trapped, with the error.
    trapped: Vec<(T, String)>,
    postponed: Vec<Pending<T>>,
}

/// Sends batches to `ack` or `fail`. If the service traps, takes too long or has no room, sends their outcomes one by one: one bad
/// reply must not hold back the others, and a short disk accepts only small commands.
async fn send_or_split<T: Serialize>(
    outbox: Outbox<'_>,
    verb: &str,
    mut unsent: VecDeque<Vec<Pending<T>>>,
) -> Result<Unstored<T>, Error> {
    let (mut trapped, mut postponed, mut refusal) = (Vec::new(), Vec::new(), None);
    while let Some(batch) = unsent.pop_front() {
        let Err(error) = outbox.send(verb, &batch).await else {
            continue;
        };
        let [is_trap, is_full] = ["trapped", "full"].map(|it| error.code() == Some(it));
        let is_unknown = matches!(error, Error::Unknown { .. });
        if batch.len() > 1 && (is_trap || is_full || is_unknown) {
            unsent.extend(batches(batch, 1));
        } else if is_trap {
            trapped.extend(batch.into_iter().map(|it| (it.outcome, error.to_string())));
        } else if is_full || (is_unknown && !matches!(refusal, Some(Error::Unknown { .. }))) {
            // One reply may be too slow. After a second request without an answer, the cluster is the probable cause.
            postponed.extend(batch);
            refusal = Some(error);
        } else if is_unknown || is_held(&error) || matches!(error, Error::Unavailable { .. }) {
            postponed.extend(batch.into_iter().chain(unsent.drain(..).flatten()));
            refusal = Some(error);
        } else {
            tolerate(error)?;
        }
    }
    refusal.map_or(Ok(()), tolerate)?;
    Ok(Unstored { trapped, postponed })
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use axum::Router;
    use axum::response::IntoResponse;
    use axum::routing::post;
    use http::{StatusCode, header};
    use rkv_client::Client;
    use serde_json::{Value, json};
    use tokio::net::TcpListener;

    use super::*;

    /// The node has room only for single acknowledgements, and for the first of them only when it is repeated.
    #[tokio::test]
    async fn an_acknowledgement_without_room_is_repeated_and_does_not_hold_back_the_others() {
        let problem = json!({"status": 507, "code": "full", "detail": "no room"}).to_string();
        let content_type = [(header::CONTENT_TYPE, "application/problem+json")];
        let refusal = (StatusCode::INSUFFICIENT_STORAGE, content_type, problem);
        let requests = Arc::new(Mutex::new(Vec::new()));
        let noted = Arc::clone(&requests);
        let answer = move |body: String| {
            let sent: Value = serde_json::from_str(&body).unwrap();
            let receipts = sent["messages"].as_array().unwrap().iter();
            let mut requests = noted.lock().unwrap();
            requests.push(String::from_iter(
                receipts.filter_map(|it| it["receipt"].as_str()),
            ));
            std::future::ready(match requests.len() {
                1 | 2 => refusal.clone().into_response(),
                _ => r#"{"refused":[]}"#.into_response(),
            })
        };
        let node = Router::new().route("/machines/post/commands/mail_ack", post(answer));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let addr = listener.local_addr().unwrap().to_string();
        let client = Client::new([addr], Duration::from_secs(60)).unwrap();
        let client = client.machine("post");
        let outbox = Outbox {
            client: &client,
            name: "mail",
        };
        let report = async {
            let delivered = |receipt: &str| {
                Pending::new(Delivered {
                    receipt: receipt.to_owned(),
                    reply: None,
                })
            };
            let mut outcomes = Outcomes::default();
            outcomes
                .send(outbox, vec![delivered("a"), delivered("b")], Vec::new())
                .await
                .unwrap();
            assert_eq!(*requests.lock().unwrap(), ["ab", "a", "b"]);
            assert!(outcomes.postponed() == 1 && outcomes.due().is_some());
            outcomes.repeat(outbox).await.unwrap();
            assert_eq!(*requests.lock().unwrap(), ["ab", "a", "b", "a"]);
            assert!(outcomes.postponed() == 0 && outcomes.due().is_none());
        };
        tokio::select! {
            ended = axum::serve(listener, node).into_future() => panic!("the node has stopped: {ended:?}"),
            () = report => {}
        }
    }
}
