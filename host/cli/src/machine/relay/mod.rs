//! `rkv machine relay`: delivers the messages of an outbox by HTTP.
//!
//! The relay keeps no state. It takes only as many messages as it can send at once, and each has a lease that outlasts its
//! request. If the relay dies or loses an acknowledgement, the lease ends and the message is taken again.

mod receiver;

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use anyhow::bail;
use rkv_client::tables::Schema;
use rkv_client::{Client, Error};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::json;
use serde_json::value::RawValue;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use crate::args::Relay;
use crate::output::shown;
use receiver::{Body, Message, Receiver, Undelivered};

/// A lease lasts this much longer than a request: half for taking the message, and half for acknowledging it.
const LEASE_MARGIN: Duration = Duration::from_secs(10);

/// The pause after the cluster has not answered.
const ERROR_PAUSE: Duration = Duration::from_secs(1);

/// An idle relay asks for messages this often, in case its live query has missed one.
const IDLE_INTERVAL: Duration = Duration::from_secs(30);

/// The pause after no message was found. It doubles, up to [`ERROR_PAUSE`], until the live query has news: the cluster's clock can
/// lag behind this one.
const EMPTY_PAUSE: Duration = Duration::from_millis(10);

/// After this many failures in a row, the receiver seems to be down, and the relay pauses between its requests.
const FAILURES_BEFORE_PAUSE: u32 = 32;
const FIRST_PAUSE: Duration = Duration::from_millis(100);
const MAX_PAUSE: Duration = Duration::from_secs(5);

/// The most bytes of replies in one command. A node accepts more than this by default.
const MAX_ACK_BYTES: usize = 256 << 10;

/// The code with which a service refuses calls for a while: during an import, or while an index is built.
const BUILDING: u32 = 8;

pub(super) async fn run(client: &Client, args: &Relay) -> anyhow::Result<()> {
    let receiver = Arc::new(Receiver::new(args)?);
    let schema: Schema = client.schema().await?;
    if !schema.outboxes.contains_key(&args.outbox) {
        let names = Vec::from_iter(schema.outboxes.into_keys()).join(", ");
        bail!(
            "the service has no outbox `{}`. Its outboxes: {}",
            args.outbox,
            if names.is_empty() { "none" } else { &names }
        );
    }
    if args.secret_file.is_none() {
        say("the requests are not signed: add --secret-file, so that the receiver can verify them");
    }
    let outbox = Outbox {
        client,
        name: &args.outbox,
    };
    let (mut interrupt, mut terminate) = (
        signal(SignalKind::interrupt())?,
        signal(SignalKind::terminate())?,
    );
    let (stop, ready) = (watch::Sender::new(false), watch::Sender::new(None));
    let signals = async {
        loop {
            tokio::select! { _ = interrupt.recv() => {}, _ = terminate.recv() => {} }
            if stop.send_replace(true) {
                bail!(
                    "stopped at once: the messages in flight are sent again when their leases end"
                );
            }
        }
    };
    tokio::select! {
        done = relay(outbox, receiver, args.concurrency.into(), stop.subscribe(), ready.subscribe()) => done,
        error = outbox.follow(&ready) => error.map(|never| match never {}),
        error = signals => error,
    }
}

fn say(text: &str) {
    eprintln!("rkv: {}", shown(text.as_bytes()));
}

/// The outcome of one request.
type Attempt = (Message, Result<Body, Undelivered>);

async fn relay(
    outbox: Outbox<'_>,
    receiver: Arc<Receiver>,
    concurrency: usize,
    mut stop: watch::Receiver<bool>,
    mut ready: watch::Receiver<Option<Instant>>,
) -> anyhow::Result<()> {
    let (mut requests, mut ended) = (JoinSet::<Attempt>::new(), Vec::new());
    let (mut take_at, mut not_before, mut failures, mut fatal) =
        (Instant::now(), Instant::now(), 0_u32, None);
    let mut empty_pause = EMPTY_PAUSE;
    loop {
        while let Some(attempt) = requests.try_join_next() {
            ended.push(attempt?);
        }
        if !ended.is_empty() {
            failures = ended.iter().fold(failures, |count, it| {
                if it.1.is_ok() {
                    0
                } else {
                    count.saturating_add(1)
                }
            });
            fatal = fatal.or(outbox.report(std::mem::take(&mut ended)).await.err());
            empty_pause = EMPTY_PAUSE;
            // An acknowledgement lets the next message of its key follow.
            (take_at, not_before) = (Instant::now(), Instant::now() + pause_after(failures));
        }
        let is_stopping = *stop.borrow_and_update() || fatal.is_some();
        if is_stopping && requests.is_empty() {
            return fatal.map_or(Ok(()), |error| Err(error.into()));
        }
        let room = if is_stopping {
            0
        } else {
            concurrency - requests.len()
        };
        if room > 0 && take_at.max(not_before) <= Instant::now() {
            let asked = Instant::now();
            match outbox.take(room, receiver.timeout + LEASE_MARGIN).await {
                Ok(messages) if asked.elapsed() > LEASE_MARGIN / 2 && !messages.is_empty() => {
                    // Another relay could take these messages, and their successors, while the requests are still running.
                    let late = || Undelivered {
                        error: "the relay has got the message too late".to_owned(),
                        after_ms: Some(0),
                    };
                    fatal = outbox
                        .report(messages.into_iter().map(|it| (it, Err(late()))).collect())
                        .await
                        .err();
                }
                Ok(messages) => {
                    if messages.is_empty() {
                        not_before = Instant::now() + empty_pause;
                        empty_pause = ERROR_PAUSE.min(empty_pause * 2);
                        take_at = ready
                            .borrow_and_update()
                            .unwrap_or(asked + IDLE_INTERVAL)
                            .min(asked + IDLE_INTERVAL);
                    }
                    for message in messages {
                        let receiver = Arc::clone(&receiver);
                        requests.spawn(async move {
                            let outcome = receiver.deliver(&message).await;
                            (message, outcome)
                        });
                    }
                }
                Err(error) => {
                    (fatal, not_before) = (tolerate(error).err(), Instant::now() + ERROR_PAUSE)
                }
            }
            continue;
        }
        tokio::select! {
            Some(attempt) = requests.join_next() => ended.push(attempt?),
            () = sleep_until(take_at.max(not_before)), if room > 0 => {}
            Ok(()) = ready.changed() => {
                take_at = ready.borrow().unwrap_or(Instant::now() + IDLE_INTERVAL);
                empty_pause = EMPTY_PAUSE;
            }
            Ok(()) = stop.changed() => {}
        }
    }
}

fn pause_after(failures: u32) -> Duration {
    match failures / FAILURES_BEFORE_PAUSE {
        0 => Duration::ZERO,
        rounds => FIRST_PAUSE
            .saturating_mul(2_u32.saturating_pow(rounds - 1))
            .min(MAX_PAUSE),
    }
}

/// Reports an error that can pass by itself. Returns any other error, such as a missing right.
fn tolerate(error: Error) -> Result<(), Error> {
    let is_lasting = match &error {
        Error::Refused { problem, .. } => match &problem.failure {
            Some(failure) => failure.code != BUILDING,
            None => !matches!(&*problem.code, "trapped" | "full" | "too_large"),
        },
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
struct Outbox<'a> {
    client: &'a Client,
    name: &'a str,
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

    async fn take(self, limit: usize, lease: Duration) -> Result<Vec<Message>, Error> {
        let arguments = json!({ "limit": limit, "lease_ms": lease.as_millis() as u64 });
        Ok(self
            .command::<Messages<_>>("take", &arguments)
            .await?
            .messages)
    }

    /// Publishes the time from which a message can be taken, whenever that time changes.
    async fn follow(self, ready: &watch::Sender<Option<Instant>>) -> anyhow::Result<Infallible> {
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
    async fn report(self, attempts: Vec<Attempt>) -> Result<(), Error> {
        let (mut delivered, mut failed) = (Vec::new(), Vec::new());
        for (
            Message {
                id,
                attempt,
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
                    say(&format!(
                        "attempt {attempt} of the message {id} has failed: {error}"
                    ));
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
            let Err(error) = self.ack(batch).await else {
                continue;
            };
            if error.code() != Some("trapped") {
                tolerate(error)?;
                continue;
            }
            // One reply makes the service's function panic, which must not hold back the others.
            for one in batch.chunks(1) {
                let Err(error) = self.ack(one).await else {
                    continue;
                };
                let (receipt, text) = (one[0].receipt.clone(), error.to_string());
                tolerate(error)?;
                failed.push(Failed {
                    receipt,
                    error: text,
                    after_ms: None,
                });
            }
        }
        match failed.is_empty() {
            true => Ok(()),
            false => self
                .command("fail", &Messages { messages: failed })
                .await
                .or_else(tolerate),
        }
    }

    async fn ack(self, messages: &[Delivered]) -> Result<(), Error> {
        #[derive(Deserialize)]
        struct Acknowledged {
            refused: Vec<Failed>,
        }
        let Acknowledged { refused } = self.command("ack", &Messages { messages }).await?;
        refused.iter().for_each(|it| say(&it.error));
        Ok(())
    }
}
