//! The result of one entry or query.

use sha2::{Digest, Sha256};

use super::text::Shown;
use rkv_state::{Failed, Outcome, Response};
use rkv_types::{Failure, TrapKind};

/// Number of events in the text.
const SHOWN_EVENTS: usize = 3;

/// Number of characters that are kept of the message of a refusal.
const MESSAGE_CHARS: usize = 300;

/// The result of one entry or query. Responses can be large, so this contains a digest for
/// comparisons, and a shortened text for messages.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Answer {
    /// Accepted, refused or trapped.
    pub kind: AnswerKind,
    /// The code of a refusal, and the start of its message.
    pub(super) refusal: Option<(u32, String)>,
    digest: [u8; 32],
    shown: String,
}

/// Kinds of results.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AnswerKind {
    /// The module returned a response.
    Accepted,
    /// The module returned a failure.
    Refused,
    /// The module trapped.
    Trapped(TrapKind),
}

impl Answer {
    pub(super) fn of(outcome: &Outcome) -> Self {
        let mut digest = Sha256::new();
        // With their lengths, so that ab, c and a, bc differ.
        let mut add = |field: &[u8]| {
            digest.update(field.len().to_le_bytes());
            digest.update(field);
        };
        let (kind, refusal, mut shown) = match &outcome.response {
            Ok(response) => {
                add(response);
                (
                    AnswerKind::Accepted,
                    None,
                    format!("accepted, response {}", Shown(response)),
                )
            }
            Err(Failed::Refused(Failure { code, message })) => {
                add(message.as_bytes());
                let shown = format!("refused with code {code}: {}", Shown(message.as_bytes()));
                let refusal = (*code, message.chars().take(MESSAGE_CHARS).collect());
                (AnswerKind::Refused, Some(refusal), shown)
            }
            Err(Failed::Trapped(kind)) => return Self::trapped(*kind),
        };
        for (position, event) in outcome.events.iter().enumerate() {
            add(&event.key);
            add(&event.data);
            if position < SHOWN_EVENTS {
                shown += &format!(", event {} {}", Shown(&event.key), Shown(&event.data));
            }
        }
        if let Some(more @ 1..) = outcome.events.len().checked_sub(SHOWN_EVENTS) {
            shown += &format!(", and {more} more events");
        }
        Self {
            kind,
            refusal,
            digest: digest.finalize().into(),
            shown,
        }
    }

    pub(super) fn of_query(response: Response) -> Self {
        Self::of(&Outcome {
            response,
            events: Vec::new(),
        })
    }

    pub(super) fn trapped(kind: TrapKind) -> Self {
        Self {
            kind: AnswerKind::Trapped(kind),
            refusal: None,
            digest: [0; 32],
            shown: format!("trapped: {kind}"),
        }
    }

    /// The message of an exception, if this is the answer of a service.
    pub(super) fn exception(&self) -> Option<&str> {
        let (code, message) = self.refusal.as_ref()?;
        (*code == rkv_state::EXCEPTION).then_some(message.as_str())
    }

    /// Text for a comparison with `other`. Includes the digest if the shortened texts are equal.
    pub(super) fn beside(&self, other: &Self) -> String {
        if self.shown == other.shown {
            format!("{} [{}...]", self.shown, hex::encode(&self.digest[..4]))
        } else {
            self.shown.clone()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rkv_wasm::Event;

    fn answer(response: Result<Vec<u8>, Failure>, events: &[(&str, &[u8])]) -> Answer {
        let event = |(key, data): &(&str, &[u8])| Event {
            key: key.as_bytes().to_vec(),
            data: data.to_vec(),
        };
        Answer::of(&Outcome {
            response: response.map_err(Failed::Refused),
            events: events.iter().map(event).collect(),
        })
    }

    fn accepted(response: &[u8], events: &[(&str, &[u8])]) -> Answer {
        answer(Ok(response.to_vec()), events)
    }

    #[test]
    fn answers_are_unequal_if_any_field_differs() {
        let same = || accepted(b"1", &[("a", b"b")]);
        assert_eq!(same(), same());
        for other in [
            accepted(b"2", &[("a", b"b")]),
            accepted(b"1", &[("ab", b"")]),
            accepted(b"1", &[("a", b"c")]),
            accepted(b"1", &[]),
            Answer::trapped(TrapKind::Unreachable),
        ] {
            assert_ne!(same(), other);
        }
        let refused = |code, message: &str, events| {
            let message = message.to_owned();
            answer(Err(Failure { code, message }), events)
        };
        assert_eq!(refused(1, "a", &[]), refused(1, "a", &[]));
        assert_ne!(refused(1, "a", &[]), refused(2, "a", &[]));
        assert_ne!(refused(1, "a", &[]), refused(1, "b", &[]));
        assert_ne!(refused(1, "a", &[]), refused(1, "a", &[("due", b"")]));
    }

    #[test]
    fn long_answers_that_differ_only_at_the_end_are_displayed_differently() {
        let long = |last: u8| {
            let mut response = vec![b'x'; 1000];
            response.push(last);
            accepted(&response, &[])
        };
        let (one, other) = (long(1), long(2));
        assert_ne!(one.beside(&other), other.beside(&one));
        let short = accepted(b"ok", &[("key", &b"data"[..]); 5]);
        assert_eq!(
            short.beside(&one),
            "accepted, response ok, event key data, event key data, event key data, and 2 more events"
        );
    }
}
