//! Slows the whole relay down while the receiver is busy.
//!
//! Each `take` uses an attempt. The relay therefore takes nothing during a pause, and holds a refused message for a second request
//! if its lease allows that.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

use super::outcomes::Attempt;
use super::receiver::Message;
use crate::common::output::say;

/// After a pause, this many responses allow one more request at a time.
const RESPONSES_PER_STEP: usize = 4;

/// The most that a lease is extended for a pause. The messages of a relay that has died wait this much longer.
const MAX_PATIENCE: Duration = Duration::from_secs(120);

/// A longer pause is reported each time, because the relay would seem to hang.
const QUIET_PAUSE: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(super) struct Throttle {
    concurrency: usize,
    paused_until: Instant,
    last_pause: Duration,
    /// The number of requests that have ended since the receiver was last busy.
    responses: usize,
    held: VecDeque<Attempt>,
}

impl Throttle {
    pub(super) fn new(concurrency: usize, now: Instant) -> Self {
        Self {
            concurrency,
            paused_until: now,
            last_pause: Duration::ZERO,
            responses: usize::MAX,
            held: VecDeque::new(),
        }
    }

    /// The number of messages that wait for their second request.
    pub(super) fn held(&self) -> usize {
        self.held.len()
    }

    /// The most requests at a time.
    fn window(&self) -> usize {
        self.concurrency
            .min(1 + self.responses / RESPONSES_PER_STEP)
    }

    /// Whether the receiver was busy recently.
    fn is_slowed(&self) -> bool {
        self.responses / RESPONSES_PER_STEP < self.concurrency
    }

    /// How many requests may start in addition to `busy`.
    pub(super) fn room(&self, busy: usize, now: Instant) -> usize {
        if now < self.paused_until {
            return 0;
        }
        self.window().saturating_sub(busy)
    }

    /// How much longer a new lease must be to outlast the next pause.
    pub(super) fn patience(&self) -> Duration {
        if !self.is_slowed() {
            return Duration::ZERO;
        }
        MAX_PATIENCE.min(self.last_pause * 2)
    }

    /// Records the requests that have ended. Returns the attempts that are over, including held ones whose time has run out.
    pub(super) fn after_requests(&mut self, ended: Vec<Attempt>, now: Instant) -> Vec<Attempt> {
        let mut over = Vec::new();
        for attempt in ended {
            let Some(pause) = attempt.1.as_ref().err().and_then(|failure| failure.pause) else {
                self.responses = self.responses.saturating_add(1);
                over.push(attempt);
                continue;
            };
            if !self.is_slowed() || (pause > QUIET_PAUSE && self.paused_until <= now) {
                say(&format!(
                    "the receiver is busy: the relay pauses for {pause:.0?}, and slows down"
                ));
            }
            self.paused_until = self.paused_until.max(now + pause);
            (self.last_pause, self.responses) = (pause, 0);
            self.held.push_back(attempt);
        }
        let earliest = self.paused_until.max(now);
        let (held, expired): (VecDeque<_>, _) = self
            .release()
            .into_iter()
            .partition(|attempt| can_repeat(attempt, earliest));
        self.held = held;
        over.extend(expired);
        over
    }

    /// Ends the attempts of all held messages.
    pub(super) fn release(&mut self) -> VecDeque<Attempt> {
        std::mem::take(&mut self.held)
    }

    /// A held message that may be sent now, in addition to `running` requests.
    pub(super) fn next_repetition(&mut self, running: usize, now: Instant) -> Option<Message> {
        if self.room(running, now) == 0 {
            return None;
        }
        let at = self.held.iter().position(|held| can_repeat(held, now))?;
        let (mut message, _) = self.held.remove(at)?;
        message.repeat_by = None;
        Some(message)
    }

    /// When a pause ends, or else when the time of a held message runs out.
    pub(super) fn due(&self, now: Instant) -> Option<Instant> {
        if now < self.paused_until {
            return Some(self.paused_until);
        }
        self.held.iter().filter_map(|held| held.0.repeat_by).min()
    }
}

fn can_repeat(attempt: &Attempt, at: Instant) -> bool {
    attempt.0.repeat_by.is_some_and(|repeat_by| at < repeat_by)
}

#[cfg(test)]
mod tests {
    use super::super::receiver::Undelivered;
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn message(repeat_by: Instant) -> Message {
        let json = r#"{"id":"a","data":1,"attempt":1,"receipt":"r","wants_reply":false}"#;
        let mut message: Message = serde_json::from_str(json).unwrap();
        message.repeat_by = Some(repeat_by);
        message
    }

    fn refused(message: Message, pause: Option<Duration>) -> Vec<Attempt> {
        let mut undelivered = Undelivered::from(String::new());
        undelivered.pause = pause;
        vec![(message, Err(undelivered))]
    }

    #[test]
    fn a_busy_receiver_pauses_requests_and_concurrency_then_ramps_up_from_one() {
        let now = Instant::now();
        let (mut throttle, later) = (Throttle::new(32, now), now + SECOND);
        assert_eq!(
            (throttle.room(2, now), throttle.patience()),
            (30, Duration::ZERO)
        );
        throttle.after_requests(refused(message(now), Some(SECOND)), now);
        assert_eq!([throttle.room(0, now), throttle.room(0, later)], [0, 1]);
        assert_eq!(
            (throttle.due(now), throttle.patience()),
            (Some(later), 2 * SECOND)
        );
        for _ in 0..32 * RESPONSES_PER_STEP {
            throttle.after_requests(refused(message(now), None), later);
        }
        assert_eq!(
            (throttle.room(0, later), throttle.patience()),
            (32, Duration::ZERO)
        );
    }

    #[test]
    fn a_message_refused_by_a_busy_receiver_is_resent_once_and_only_before_its_lease_ends() {
        let now = Instant::now();
        let (mut throttle, later, end) = (Throttle::new(32, now), now + SECOND, now + 5 * SECOND);
        for _ in 0..2 {
            assert!(
                throttle
                    .after_requests(refused(message(end), Some(SECOND)), now)
                    .is_empty()
            );
        }
        assert!(throttle.next_repetition(0, now).is_none());
        let again = throttle.next_repetition(0, later).unwrap();
        assert!(throttle.next_repetition(1, later).is_none());
        assert_eq!(
            throttle
                .after_requests(refused(again, Some(SECOND)), later)
                .len(),
            1
        );
        assert!(throttle.next_repetition(0, end).is_none());
        assert_eq!(throttle.after_requests(Vec::new(), end).len(), 1);
        assert_eq!((throttle.held(), throttle.due(end)), (0, None));
    }
}
