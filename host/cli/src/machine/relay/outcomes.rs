//! Reports the outcomes of requests to the service, and keeps those that it cannot store yet.

use std::collections::VecDeque;
use std::mem::take;
use std::time::Duration;

use rkv_client::Error;
use serde::Serialize;
use serde_json::value::RawValue;
use tokio::time::Instant;

use super::outbox::{ERROR_PAUSE, Failed, Outbox, is_held, tolerate};
use super::receiver::{Body, Message, Undelivered};
use crate::common::output::say;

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
    /// Whether the outcome is dropped at `until`. It is kept after its first stall, which another outcome or an outage may have caused.
    #[serde(skip)]
    can_expire: bool,
    /// Whether a command with only this outcome got no answer, although the service has answered the next command.
    #[serde(skip)]
    was_slow: bool,
    /// Whether any command with this outcome has met a stall. A very slow reply also delays the next command, so it is then sent alone.
    #[serde(skip)]
    was_stalled: bool,
}

impl<T> Pending<T> {
    fn new(outcome: T) -> Self {
        let until = Instant::now() + MAX_POSTPONED;
        Self {
            outcome,
            until,
            can_expire: false,
            was_slow: false,
            was_stalled: false,
        }
    }

    fn is_expired(&self, now: Instant) -> bool {
        self.can_expire && self.until <= now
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
                Err(failure) => failed.push(announced(Failed {
                    receipt,
                    error: failure.error,
                    after_ms: failure.after_ms,
                    dead: failure.is_rejected,
                })),
            }
        }
        self.send(outbox, delivered, failed).await
    }

    /// Drops the postponed outcomes whose time is over. Returns whether there were any.
    pub(super) fn expire(&mut self) -> bool {
        let (now, before) = (Instant::now(), self.postponed());
        self.delivered.retain(|message| !message.is_expired(now));
        self.failed.retain(|message| !message.is_expired(now));
        let dropped = before - self.postponed();
        if dropped > 0 {
            say(&format!(
                "the outcome of {dropped} requests is not stored: their attempts fail when their leases end"
            ));
        }
        dropped > 0
    }

    /// Reports the postponed outcomes again.
    pub(super) async fn repeat(&mut self, outbox: Outbox<'_>) -> Result<(), Error> {
        // The service may still run a slow reply. Outcomes that are sent now would get no answer either.
        if self.is_stalled
            && self.postponed() > 0
            && let Err(error) = outbox.send::<()>("ack", &[]).await
            && is_stall(&error)
        {
            self.due = Some(Instant::now() + ERROR_PAUSE);
            return tolerate(error);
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
        let size = |Delivered { receipt, reply }: &Delivered| {
            receipt.len() + reply.as_ref().map_or(0, |json| json.get().len())
        };
        let largest = delivered.iter().map(|message| size(&message.outcome)).max();
        let has_replies = delivered
            .iter()
            .any(|message| message.outcome.reply.is_some());
        let most = if has_replies && delivered.iter().any(|message| message.was_stalled) {
            1
        } else {
            (MAX_ACK_BYTES / largest.unwrap_or(1)).max(1)
        };
        let acknowledged =
            send_or_split(outbox, "ack", batches(delivered, most), has_replies).await?;
        for (Delivered { receipt, .. }, error) in acknowledged.trapped {
            failed.push(announced(Failed {
                receipt,
                error,
                ..Failed::default()
            }));
        }
        // A message on which `fail` traps is taken again when its lease ends.
        let given_back = send_or_split(outbox, "fail", batches(failed, MAX_FAILED), false).await?;
        given_back.trapped.iter().for_each(|(_, error)| say(error));
        self.is_stalled |= acknowledged.is_stalled || given_back.is_stalled;
        self.delivered.extend(acknowledged.postponed);
        self.failed.extend(given_back.postponed);
        if self.postponed() > 0 {
            self.due.get_or_insert(Instant::now() + ERROR_PAUSE);
        }
        Ok(())
    }
}

/// Whether the service does not answer, or refuses all calls for a while.
fn is_stall(error: &Error) -> bool {
    is_held(error) || matches!(error, Error::Unknown { .. } | Error::Unavailable { .. })
}

fn announced(failed: Failed) -> Pending<Failed> {
    failed.say();
    Pending::new(failed)
}

fn batches<T>(all: Vec<T>, size: usize) -> VecDeque<Vec<T>> {
    let mut all = all.into_iter();
    let next = || Some(Vec::from_iter(all.by_ref().take(size))).filter(|batch| !batch.is_empty());
    std::iter::from_fn(next).collect()
}

/// The outcomes that the service has not stored.
struct Unstored<T> {
    /// The outcomes that are too large, or on which the service traps or takes too long, each with the error.
    trapped: Vec<(T, String)>,
    postponed: Vec<Pending<T>>,
    /// Whether the service has stopped answering or refuses all calls.
    is_stalled: bool,
}

/// Sends batches to `ack` or `fail`. If a batch is too large, or the service traps, takes too long or has no room, sends its outcomes
/// one by one: one bad reply must not hold back the others, and a short disk accepts only small commands. Only a command that
/// `has_replies` runs code of the author, which can be slow each time.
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
        let [is_trap, is_full, is_too_large] =
            ["trapped", "full", "too_large"].map(|code| error.code() == Some(code));
        let is_unknown = matches!(error, Error::Unknown { .. });
        // An empty command shows whether the outcomes or the cluster are the cause.
        let is_slow = is_unknown && outbox.send::<()>(verb, &[]).await.is_ok();
        for pending in &mut batch {
            pending.can_expire = is_full || pending.was_stalled;
            pending.was_stalled |= is_stall(&error);
        }
        if batch.len() > 1 && (is_trap || is_full || is_too_large || is_slow) {
            unsent.extend(batches(batch, 1));
        } else if is_slow && !batch[0].was_slow {
            batch[0].was_slow = true;
            unsent.push_back(batch);
        } else if is_trap || is_too_large || (is_slow && has_replies) {
            // If a slow `ack` has been applied, `fail` ignores its message.
            let outcomes = batch.into_iter().map(|pending| pending.outcome);
            trapped.extend(outcomes.map(|outcome| (outcome, error.to_string())));
        } else if is_full || is_slow {
            postponed.extend(batch);
            refusal = Some(error);
            is_stalled |= is_slow;
        } else if is_stall(&error) {
            for pending in unsent.iter_mut().flatten() {
                pending.can_expire = false;
            }
            // This batch goes last, in case it is the cause.
            postponed.extend(unsent.drain(..).flatten().chain(batch));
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
mod tests;
