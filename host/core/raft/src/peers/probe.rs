//! Measures whether requests reach a peer, and learns how the peer is doing.
//!
//! Heartbeats prove little: they are small, go in one direction, and use a connection that is already open. So every member
//! probes every other member in two ways:
//!
//! - A small probe, on a connection that stays open, fetches the peer's [`Vitals`].
//! - A full probe opens a new connection, and sends more than one packet each way. It runs rarely, unless a real request has
//!   failed or is slow.

use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use rkv_net::names::NAMES;
use tokio::time::{Instant, sleep};

use super::connect::ConnectError;
use super::control::{CallError, ControlLane};
use super::dial::DialError;
use super::handshake::HandshakeError;
use super::message::{ControlRequest, ControlResponse};

/// The pause between two small probes.
const INTERVAL: Duration = Duration::from_millis(250);

/// The pause between two full probes without a suspicion.
const FULL_INTERVAL: Duration = Duration::from_secs(10);

/// After this time and its round trips, a probe is repeated on a new connection.
const DEADLINE: Duration = Duration::from_secs(1);

/// The round trips of a probe on a new connection: TCP, TLS, the handshake, and two for the padding.
const ROUND_TRIPS: u32 = 5;

/// More than a jumbo frame.
static PADDING: [u8; 10 << 10] = [0; 10 << 10];

/// How a node is doing. Zero stands for no delay.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Vitals {
    /// The node's longest recent wait for its disk.
    pub(crate) disk: Duration,
    /// [`Reach::blocked`] of the node's probes of the asking node.
    pub(crate) unanswered: Duration,
    /// The longest that a write would recently have waited with this node as the leader.
    pub(crate) delay: Duration,
}

/// Why a peer makes no progress.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Cause {
    /// Its name does not resolve.
    Dns,
    /// Its host refuses connections.
    Refused,
    /// Connections get no answer.
    Unreachable,
    /// The TLS handshake fails.
    Tls,
    /// It rejects the handshake of rkv.
    Rejected,
    /// Small probes succeed, but full probes get no answer.
    LargeOrNew,
    /// Requests get no answer.
    #[default]
    Silent,
    /// It waits for its disk.
    Disk,
    /// It answers, but stores no entries.
    Log,
}

impl Cause {
    fn of(error: &CallError, is_full: bool) -> Self {
        match error {
            CallError::Dial(DialError::Connect(ConnectError::Unreachable {
                is_refused, ..
            })) => {
                if *is_refused {
                    Self::Refused
                } else {
                    Self::Unreachable
                }
            }
            CallError::Dial(DialError::Handshake(HandshakeError::Refused { .. })) => Self::Rejected,
            CallError::Dial(error @ DialError::Tls { .. }) if !error.is_timeout() => Self::Tls,
            _ if is_full => Self::LargeOrNew,
            _ => Self::Silent,
        }
    }
}

/// The results of the probes of one peer, at one moment.
#[derive(Debug, Clone, Default)]
pub struct Reach {
    /// How long small probes have had no answer, beyond the round trips. The vitals are that much out of date.
    pub(crate) silence: Duration,
    /// The same for probes of either kind.
    pub(crate) unanswered: Duration,
    /// The same, but full probes count only after a real request has failed or been slow. A firewall that drops only new
    /// connections does no harm while the open connections suffice.
    pub blocked: Duration,
    /// The reason for the last failure.
    pub cause: Cause,
    /// The last error, with addresses.
    pub(crate) error: Option<String>,
    /// Zero until the first answer.
    pub(crate) vitals: Vitals,
}

/// The state of the probes of one peer.
#[derive(Debug, Default)]
pub(crate) struct Probes(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    small: Attempts,
    full: Attempts,
    /// Whether a full probe is due.
    is_suspected: bool,
    /// Whether a real request has failed or been slow since the last successful full probe.
    has_suffered: bool,
    vitals: Vitals,
}

/// The probes of one kind since the last answer.
#[derive(Debug, Default)]
struct Attempts {
    since: Option<Instant>,
    failure: Option<(Cause, String)>,
}

impl State {
    fn attempts(&mut self, is_full: bool) -> &mut Attempts {
        match is_full {
            true => &mut self.full,
            false => &mut self.small,
        }
    }

    fn note_answer(&mut self, is_full: bool) {
        *self.attempts(is_full) = Attempts::default();
        // A suspicion that arose during this probe gets another probe.
        self.has_suffered &= !is_full || self.is_suspected;
    }

    fn is_full_probe_due(&mut self, pause: Duration) -> bool {
        if self.small.failure.is_some() {
            // A full probe would add nothing, and its failure would outlast the peer's return.
            self.full = Attempts::default();
            return false;
        }
        std::mem::take(&mut self.is_suspected)
            || self.full.failure.is_some()
            || pause >= FULL_INTERVAL
    }
}

impl Probes {
    /// Asks for a full probe, because a real request has failed or is slow.
    pub(crate) fn suspect(&self) {
        let state = &mut *self.0.lock();
        (state.is_suspected, state.has_suffered) = (true, true);
    }
}

impl ControlLane {
    /// The results of the probes so far.
    pub(crate) fn reach(&self) -> Reach {
        let allowed = self.round_trips.distance() * ROUND_TRIPS;
        let waited = |it: &Attempts| {
            it.since.map_or(Duration::ZERO, |since| {
                since.elapsed().saturating_sub(allowed)
            })
        };
        // A probe gives up before a dial that waits for a name server, and so never learns the reason.
        let is_unresolved = NAMES.is_unresolved(&self.target().addr);
        let state = self.probes.0.lock();
        let (silence, of_full) = (waited(&state.small), waited(&state.full));
        let (failure, otherwise) = match silence >= of_full {
            true => (&state.small.failure, Cause::Silent),
            false => (&state.full.failure, Cause::LargeOrNew),
        };
        Reach {
            silence,
            unanswered: silence.max(of_full),
            blocked: match state.has_suffered {
                true => silence.max(of_full),
                false => silence,
            },
            cause: match failure {
                _ if is_unresolved => Cause::Dns,
                Some((cause, _)) => *cause,
                None => otherwise,
            },
            error: failure.as_ref().map(|it| it.1.clone()),
            vitals: state.vitals,
        }
    }

    /// Probes the peer. Never returns.
    pub(crate) async fn keep_probing(&self) {
        let small = async {
            loop {
                self.probe(false).await;
                sleep(INTERVAL).await;
            }
        };
        let full = async {
            let mut last = Instant::now();
            loop {
                sleep(INTERVAL).await;
                let is_due = self.probes.0.lock().is_full_probe_due(last.elapsed());
                if is_due {
                    self.probe(true).await;
                    last = Instant::now();
                }
            }
        };
        tokio::join!(small, full);
    }

    async fn probe(&self, is_full: bool) {
        (self.probes.0.lock().attempts(is_full).since).get_or_insert_with(Instant::now);
        let deadline = self.round_trips.deadline(ROUND_TRIPS, DEADLINE);
        let padding = Bytes::from_static(if is_full { &PADDING } else { &[] });
        let answer = match is_full {
            true => {
                self.call_once(ControlRequest::Probe { padding }, deadline)
                    .await
            }
            false => self.call(ControlRequest::Probe { padding }, deadline).await,
        };
        let state = &mut *self.probes.0.lock();
        match answer {
            Ok(ControlResponse::Vitals { vitals, .. }) => state.vitals = vitals,
            // A peer that refuses the request is reachable.
            Ok(_) | Err(CallError::Failed { .. }) => {}
            Err(error) => {
                self.count_failure(&error);
                state.attempts(is_full).failure =
                    Some((Cause::of(&error, is_full), error.to_string()));
                return;
            }
        }
        state.note_answer(is_full);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_request_keeps_a_peer_suspect_until_a_later_full_probe_succeeds() {
        let probes = Probes::default();
        probes.suspect();
        let state = &mut *probes.0.lock();
        // This full probe began before the request failed.
        state.note_answer(true);
        assert!(state.is_full_probe_due(Duration::ZERO));
        state.note_answer(false);
        assert!(state.has_suffered);
        state.note_answer(true);
        assert!(!state.has_suffered && !state.is_full_probe_due(Duration::ZERO));
        assert!(state.is_full_probe_due(FULL_INTERVAL));
    }
}
