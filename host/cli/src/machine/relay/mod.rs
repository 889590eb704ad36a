//! `rkv machine relay`: delivers the messages of an outbox by HTTP.
//!
//! The relay keeps no state. It takes only as many messages as it can send at once, and each has a lease that outlasts its
//! request. If the relay dies or loses an acknowledgement, the lease ends and the message is taken again.

mod outbox;
mod receiver;

use std::sync::Arc;
use std::time::Duration;

use anyhow::bail;
use rkv_client::Client;
use rkv_client::tables::Schema;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use crate::args::Relay;
use outbox::{Attempt, ERROR_PAUSE, Outbox, say, tolerate};
use receiver::{Receiver, Undelivered};

/// A lease lasts this much longer than a request: half for taking the message, and half for acknowledging it.
const LEASE_MARGIN: Duration = Duration::from_secs(10);

/// An idle relay asks for messages this often, in case its live query has missed one.
const IDLE_INTERVAL: Duration = Duration::from_secs(30);

/// The pause after no message was found. It doubles, up to [`ERROR_PAUSE`], until the live query has news: the cluster's clock can
/// lag behind this one.
const EMPTY_PAUSE: Duration = Duration::from_millis(10);

/// After this many failures in a row, the receiver seems to be down, and the relay pauses between its requests.
const FAILURES_BEFORE_PAUSE: u32 = 32;
const FIRST_PAUSE: Duration = Duration::from_millis(100);
const MAX_PAUSE: Duration = Duration::from_secs(5);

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
    outbox.expect_rights().await?;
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
    let (mut empty_pause, mut batch) = (EMPTY_PAUSE, concurrency);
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
            match outbox
                .take(room.min(batch), receiver.timeout + LEASE_MARGIN)
                .await
            {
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
                // The service has too little fuel or memory for so many messages.
                Err(error) if error.code() == Some("trapped") && room.min(batch) > 1 => {
                    batch = room.min(batch) / 2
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
