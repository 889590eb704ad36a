//! `rkv machine relay`: delivers the messages of an outbox by HTTP.
//!
//! The relay keeps no state. It takes only as many messages as it can send at once, and each has a lease that outlasts its
//! request. If the relay dies or loses an acknowledgement, the lease ends and the message is taken again.

mod headers;
mod outbox;
mod outcomes;
mod pace;
mod receiver;
mod retry_after;
mod throttle;
mod trust;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{bail, ensure};
use rkv_client::Client;
use rkv_client::tables::Schema;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use crate::args::Relay;
use crate::common::output::say;
use outbox::{ERROR_PAUSE, Outbox, tolerate};
use outcomes::{Attempt, Outcomes};
use pace::Pace;
use receiver::{Message, Receiver, Undelivered};
use throttle::Throttle;

/// A lease lasts this much longer than a request: half for taking the message, and half for acknowledging it.
const LEASE_MARGIN: Duration = Duration::from_secs(10);

const UNSTORED: &str = "stopped before all outcomes were stored: their attempts fail, and a message without \
    further attempts is given up";

pub(super) async fn run(client: &Client, args: &Relay) -> anyhow::Result<()> {
    let mut receiver = Receiver::new(args)?;
    let schema: Schema = client.schema().await?;
    let Some(declared) = schema.outboxes.get(&args.outbox) else {
        let names = Vec::from_iter(schema.outboxes.into_keys()).join(", ");
        bail!(
            "the service has no outbox `{}`. Its outboxes: {}",
            args.outbox,
            if names.is_empty() { "none" } else { &names }
        );
    };
    receiver.can_reject = declared.failed;
    let receiver = Arc::new(receiver);
    if args.secret_file.is_none() {
        say("the requests are not signed: add --secret-file, so that the receiver can verify them");
    }
    let outbox = Outbox {
        client,
        name: &args.outbox,
    };
    outbox.expect_rights().await?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let (stop, ready) = (watch::Sender::new(false), watch::Sender::new(None));
    let signals = async {
        loop {
            tokio::select! { _ = interrupt.recv() => {}, _ = terminate.recv() => {} }
            if stop.send_replace(true) {
                bail!(
                    "the relay stopped at once after a second signal: the messages in flight are sent again when their leases end"
                );
            }
        }
    };
    let is_idle = AtomicBool::new(false);
    let lease = receiver.timeout + LEASE_MARGIN;
    let leases_end = async {
        let _ = stop.subscribe().wait_for(|is_stopped| *is_stopped).await;
        sleep(lease).await;
    };
    tokio::select! {
        () = leases_end => {
            ensure!(is_idle.load(Ordering::Relaxed), UNSTORED);
            Ok(())
        }
        done = relay(outbox, receiver, args.concurrency.into(), stop.subscribe(), ready.subscribe(), &is_idle) => done,
        error = outbox.follow(&ready) => error.map(|never| match never {}),
        error = signals => error,
    }
}

/// `is_idle` is true while the relay waits for `take`, and has no request or outcome.
#[expect(clippy::too_many_lines, reason = "older than the limit")]
async fn relay(
    outbox: Outbox<'_>,
    receiver: Arc<Receiver>,
    concurrency: usize,
    mut stop: watch::Receiver<bool>,
    mut ready: watch::Receiver<Option<Instant>>,
    is_idle: &AtomicBool,
) -> anyhow::Result<()> {
    let (mut requests, mut ended) = (JoinSet::<Attempt>::new(), Vec::new());
    let (mut pace, mut fatal) = (Pace::new(Instant::now()), None);
    let (mut outcomes, mut has_lost) = (Outcomes::default(), false);
    let mut throttle = Throttle::new(concurrency, Instant::now());
    let send = |requests: &mut JoinSet<Attempt>, message: Message| {
        let receiver = Arc::clone(&receiver);
        requests.spawn(async move {
            let outcome = receiver.deliver(&message).await;
            (message, outcome)
        });
    };
    loop {
        let began = Instant::now();
        while let Some(attempt) = requests.try_join_next() {
            ended.push(attempt?);
        }
        ended = throttle.after_requests(ended, began);
        if *stop.borrow() || fatal.is_some() {
            ended.extend(throttle.release());
        }
        if !ended.is_empty() {
            // A receiver that rejects a message is not down.
            let is_settled = |(_, outcome): &Attempt| match outcome {
                Ok(_) => true,
                Err(failure) => failure.is_rejected,
            };
            let succeeded = Vec::from_iter(ended.iter().map(is_settled));
            let reported = outcomes.report(outbox, std::mem::take(&mut ended)).await;
            fatal = fatal.or(reported.err());
            pace.after_requests(&succeeded, Instant::now());
        }
        if outcomes.due().is_some_and(|due| due <= Instant::now()) {
            has_lost |= outcomes.expire() && *stop.borrow();
            fatal = fatal.or(outcomes.repeat(outbox).await.err());
        }
        // Report the requests that have ended meanwhile first: their leases may be over, so `take` would return their messages again.
        if began.elapsed() > ERROR_PAUSE {
            continue;
        }
        let is_stopping = *stop.borrow_and_update() || fatal.is_some();
        if is_stopping && throttle.held() > 0 {
            continue;
        }
        let now = Instant::now();
        while let Some(message) = throttle.next_repetition(requests.len(), now) {
            send(&mut requests, message);
        }
        // A postponed outcome keeps its place, so that the relay stops sending if the service stores none.
        let busy = requests.len() + throttle.held() + outcomes.postponed();
        if is_stopping && busy == 0 {
            fatal.map_or(Ok(()), Err)?;
            ensure!(!has_lost, UNSTORED);
            return Ok(());
        }
        let room = if is_stopping || outcomes.is_stalled() {
            0
        } else {
            throttle.room(busy, now)
        };
        if room > 0 && pace.due() <= Instant::now() {
            let asked = Instant::now();
            let batch = pace.batch(room, asked);
            is_idle.store(busy == 0, Ordering::Relaxed);
            let patience = throttle.patience();
            let lease = patience + receiver.timeout + LEASE_MARGIN;
            let taken = outbox.take(batch, lease).await;
            is_idle.store(false, Ordering::Relaxed);
            match taken {
                Ok(messages) if asked.elapsed() > LEASE_MARGIN / 2 && !messages.is_empty() => {
                    // Another relay could take these messages, and their successors, while the requests are still running.
                    let late = || Undelivered {
                        error: "the relay has got the message too late".to_owned(),
                        after_ms: Some(0),
                        ..Undelivered::default()
                    };
                    let attempts = messages.into_iter().map(|message| (message, Err(late())));
                    fatal = outcomes.report(outbox, attempts.collect()).await.err();
                }
                Ok(messages) => {
                    if messages.is_empty() {
                        pace.after_nothing(*ready.borrow_and_update(), Instant::now());
                    }
                    for mut message in messages {
                        message.repeat_by = Some(asked + patience + LEASE_MARGIN / 2);
                        send(&mut requests, message);
                    }
                }
                Err(error) if error.code() == Some("trapped") && batch > 1 => {
                    pace.after_trap(batch, Instant::now())
                }
                Err(error) => {
                    fatal = tolerate(error).err();
                    pace.after_error(Instant::now());
                }
            }
            continue;
        }
        tokio::select! {
            Some(attempt) = requests.join_next() => ended.push(attempt?),
            () = sleep_until(pace.due()), if room > 0 => {}
            () = sleep_until(throttle.due(now).unwrap_or(now)), if throttle.due(now).is_some() => {}
            () = sleep_until(outcomes.due().unwrap_or_else(Instant::now)), if outcomes.due().is_some() => {}
            Ok(()) = ready.changed() => pace.expect(*ready.borrow(), Instant::now()),
            Ok(()) = stop.changed() => {}
        }
    }
}
