//! The calls of a relay to the functions of its outbox.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::time::Duration;

use rkv_client::{Client, Error};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::json;
use serde_json::value::RawValue;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::receiver::{Body, Message, Undelivered};
use crate::output::shown;

/// The pause after the cluster has not answered.
pub(super) const ERROR_PAUSE: Duration = Duration::from_secs(1);

/// The most failures in one command.
const MAX_FAILED: usize = 200;

/// The most bytes of replies in one command. A node accepts more than this by default.
const MAX_ACK_BYTES: usize = 256 << 10;

/// The code with which a service refuses calls for a while: during an import, or while an index is built.
const BUILDING: u32 = 8;

/// How long the outcome of a request is reported again, if the service refuses calls for a while or has no room.
const MAX_POSTPONED: Duration = Duration::from_secs(60);

/// The outcome of one request.
pub(super) type Attempt = (Message, Result<Body, Undelivered>);

pub(super) fn say(text: &str) {
    eprintln!("rkv: {}", shown(text.as_bytes()));
}

fn is_held(error: &Error) -> bool {
    matches!(error, Error::Refused { problem, .. } if problem.failure.as_ref().is_some_and(|it| it.code == BUILDING))
}

fn is_full(error: &Error) -> bool {
    error.code() == Some("full")
}

/// Reports an error that can pass by itself. Returns any other error, such as a missing right.
pub(super) fn tolerate(error: Error) -> Result<(), Error> {
    let is_lasting = match &error {
        Error::Refused { problem, .. } if problem.failure.is_some() => !is_held(&error),
        Error::Refused { problem, .. } => {
            !matches!(&*problem.code, "trapped" | "full" | "too_large")
        }
        Error::Unavailable { .. } | Error::Unknown { .. } => false,
        _ => true,
    };
    if is_lasting {
        return Err(error);
    }
    say(&error.to_string());
    Ok(())
}

/// The generated functions of an outbox.
#[derive(Debug, Clone, Copy)]
pub(super) struct Outbox<'a> {
    pub(super) client: &'a Client,
    pub(super) name: &'a str,
}

#[derive(Debug, Serialize, Deserialize)]
struct Messages<T> {
    messages: T,
}

#[derive(Debug, Serialize)]
struct Delivered {
    receipt: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    reply: Option<Box<RawValue>>,
}

#[derive(Debug, Serialize, Deserialize)]
struct Failed {
    receipt: String,
    error: String,
    #[serde(default)]
    after_ms: Option<u32>,
}

impl Failed {
    fn say(&self) {
        let id = self.receipt.rsplit('.').next().unwrap_or_default();
        say(&format!("the message {id} has failed: {}", self.error));
    }
}

impl Outbox<'_> {
    async fn command<R: DeserializeOwned>(
        self,
        verb: &str,
        arguments: &impl Serialize,
    ) -> Result<R, Error> {
        self.client
            .command(&format!("{}_{verb}", self.name), arguments)
            .await
    }

    pub(super) async fn take(self, limit: usize, lease: Duration) -> Result<Vec<Message>, Error> {
        let arguments = json!({ "limit": limit, "lease_ms": lease.as_millis() as u64 });
        Ok(self
            .command::<Messages<_>>("take", &arguments)
            .await?
            .messages)
    }

    /// Publishes the time from which a message can be taken, whenever that time changes.
    pub(super) async fn follow(
        self,
        ready: &watch::Sender<Option<Instant>>,
    ) -> anyhow::Result<Infallible> {
        #[derive(Deserialize)]
        struct Backlog {
            ready_in_ms: Option<u32>,
        }
        let mut live = self
            .client
            .live(&format!("{}_backlog", self.name), &json!({}));
        loop {
            match live.next::<Backlog>().await {
                Ok(update) => {
                    // After a refusal, `take` finds out whether it lasts.
                    let ms = update.result.map_or(Some(0), |it| it.ready_in_ms);
                    ready.send_replace(
                        ms.map(|ms| Instant::now() + Duration::from_millis(ms.into())),
                    );
                }
                Err(error) => {
                    tolerate(error)?;
                    ready.send_replace(Some(Instant::now()));
                    sleep(ERROR_PAUSE).await;
                }
            }
        }
    }

    /// Acknowledges the messages that were delivered, and gives the others back.
    pub(super) async fn report(self, attempts: Vec<Attempt>) -> Result<(), Error> {
        let (mut delivered, mut failed) = (Vec::new(), Vec::new());
        for (
            Message {
                receipt,
                wants_reply,
                ..
            },
            outcome,
        ) in attempts
        {
            match outcome.and_then(|body| wants_reply.then(|| body.reply()).transpose()) {
                Ok(reply) => delivered.push(Delivered { receipt, reply }),
                Err(Undelivered { error, after_ms }) => {
                    failed.push(Failed {
                        receipt,
                        error,
                        after_ms,
                    });
                }
            }
        }
        let size =
            |it: &Delivered| it.receipt.len() + it.reply.as_ref().map_or(0, |it| it.get().len());
        let largest = delivered.iter().map(size).max().unwrap_or(1);
        for batch in delivered.chunks((MAX_ACK_BYTES / largest).max(1)) {
            for (one, error) in self.send_or_split("ack", batch).await? {
                failed.push(Failed {
                    receipt: one.receipt.clone(),
                    error,
                    after_ms: None,
                });
            }
        }
        failed.iter().for_each(Failed::say);
        // A message that cannot be given back is taken again when its lease ends.
        for batch in failed.chunks(MAX_FAILED) {
            self.send_or_split("fail", batch).await?;
        }
        Ok(())
    }

    /// Sends messages to `ack` or `fail`. If the service traps, takes too long or has no room, sends them one by one: one bad reply
    /// must not hold back the others, and a short disk accepts only small commands. Returns the messages on which the service has
    /// trapped, with the error.
    async fn send_or_split<'a, T: Serialize>(
        self,
        verb: &str,
        messages: &'a [T],
    ) -> Result<Vec<(&'a T, String)>, Error> {
        let deadline = Instant::now() + MAX_POSTPONED;
        let (mut batches, mut trapped) = (VecDeque::from([messages]), Vec::new());
        let (mut postponed, mut refusal) = (VecDeque::new(), None);
        loop {
            while let Some(batch) = batches.pop_front() {
                let Err(error) = self.send(verb, batch).await else {
                    continue;
                };
                let is_trap = error.code() == Some("trapped");
                let is_unknown = matches!(error, Error::Unknown { .. });
                match batch {
                    [_, _, ..] if is_trap || is_unknown || is_full(&error) => {
                        batches.extend(batch.chunks(1))
                    }
                    [one] if is_trap => trapped.push((one, error.to_string())),
                    _ if is_unknown => tolerate(error)?,
                    // Without its acknowledgement, a delivered message would use another attempt.
                    _ if is_held(&error) || is_full(&error) => {
                        postponed.push_back(batch);
                        refusal = Some(error);
                    }
                    _ => return tolerate(error).map(|()| trapped),
                }
            }
            let Some(error) = refusal.take() else {
                return Ok(trapped);
            };
            tolerate(error)?;
            if Instant::now() >= deadline {
                let count: usize = postponed.iter().map(|it| it.len()).sum();
                say(&format!(
                    "the outcome of {count} requests is not stored: their messages are delivered again"
                ));
                return Ok(trapped);
            }
            batches.append(&mut postponed);
            sleep(ERROR_PAUSE).await;
        }
    }

    async fn send<T: Serialize>(self, verb: &str, messages: &[T]) -> Result<(), Error> {
        #[derive(Deserialize)]
        struct Acknowledged {
            refused: Vec<Failed>,
        }
        let result: Option<Acknowledged> = self.command(verb, &Messages { messages }).await?;
        result
            .iter()
            .flat_map(|it| &it.refused)
            .for_each(Failed::say);
        Ok(())
    }

    /// Fails unless this relay may acknowledge messages and give them back. Otherwise each start would send messages again.
    pub(super) async fn expect_rights(self) -> Result<(), Error> {
        self.send::<()>("ack", &[]).await.or_else(tolerate)?;
        self.send::<()>("fail", &[]).await.or_else(tolerate)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use axum::Router;
    use axum::response::IntoResponse;
    use axum::routing::post;
    use http::{StatusCode, header};
    use tokio::net::TcpListener;

    use super::*;

    /// The node has room only for single acknowledgements, and for the first of them only when it is repeated.
    #[tokio::test]
    async fn acknowledgements_without_room_are_split_and_sent_again() {
        let problem = json!({"status": 507, "code": "full", "detail": "no room"}).to_string();
        let content_type = [(header::CONTENT_TYPE, "application/problem+json")];
        let refusal = (StatusCode::INSUFFICIENT_STORAGE, content_type, problem);
        let requests = Arc::new(Mutex::new(Vec::new()));
        let noted = Arc::clone(&requests);
        let answer = move |body: String| {
            let sent: Messages<Vec<String>> = serde_json::from_str(&body).unwrap();
            let mut requests = noted.lock().unwrap();
            requests.push(sent.messages.concat());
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
        tokio::select! {
            ended = axum::serve(listener, node).into_future() => panic!("the node has stopped: {ended:?}"),
            trapped = outbox.send_or_split("ack", &["a", "b"]) => assert!(trapped.unwrap().is_empty()),
        }
        assert_eq!(*requests.lock().unwrap(), ["ab", "a", "b", "a"]);
    }
}
