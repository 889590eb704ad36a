//! A reader for server-sent events.

use std::time::Duration;

use tokio::time::Instant;

use crate::answer::Answer;

/// A node sends a keep-alive after this time without events.
const KEEP_ALIVE: Duration = Duration::from_secs(15);

/// How late a keep-alive may be before the stream counts as dead.
const MAX_DELAY: Duration = Duration::from_secs(5);

/// An event, or an id without data, from which a client may continue.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Event {
    pub(crate) id: Option<String>,
    pub(crate) kind: String,
    pub(crate) data: String,
}

/// The events of an answer.
#[derive(Debug)]
pub(crate) struct Events {
    pub(crate) answer: Answer,
    received: Vec<u8>,
    /// How long the node may be silent.
    silence: Duration,
    /// The deadline of the current wait. It is stored here, so that cancelling and repeating the call does not extend
    /// it.
    deadline: Option<Instant>,
}

impl Events {
    pub(crate) fn new(answer: Answer, timeout: Duration) -> Self {
        Self {
            answer,
            received: Vec::new(),
            silence: KEEP_ALIVE + timeout.min(MAX_DELAY),
            deadline: None,
        }
    }

    /// The next event. `None` if the stream has ended or is silent for too long: the caller continues on another node.
    pub(crate) async fn next(&mut self) -> Option<Event> {
        loop {
            if let Some(length) = block_length(&self.received) {
                let block: Vec<u8> = self.received.drain(..length).collect();
                let event = parse(&String::from_utf8_lossy(&block));
                if event != Event::default() {
                    return Some(event);
                }
                continue;
            }
            let now = Instant::now();
            let deadline = *self.deadline.get_or_insert(now + self.silence);
            let piece = self.answer.piece(deadline.saturating_duration_since(now));
            self.received.extend_from_slice(&piece.await.ok()??);
            self.deadline = None;
        }
    }
}

/// The length of the first block with the blank line that ends it.
fn block_length(received: &[u8]) -> Option<usize> {
    let end = received.windows(2).position(|pair| pair == b"\n\n")?;
    Some(end + 2)
}

fn parse(block: &str) -> Event {
    let mut event = Event::default();
    for line in block.lines() {
        let (name, value) = line.split_once(':').unwrap_or((line, ""));
        let value = value.strip_prefix(' ').unwrap_or(value);
        match name {
            "id" => event.id = Some(value.to_owned()),
            "event" => event.kind = value.to_owned(),
            "data" => {
                if !event.data.is_empty() {
                    event.data.push('\n');
                }
                event.data.push_str(value);
            }
            // Comments keep the connection open.
            _ => {}
        }
    }
    event
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_block_ends_with_a_blank_line() {
        assert_eq!(block_length(b"id: 7\n"), None);
        assert_eq!(block_length(b"id: 7\n\nid"), Some(7));
        let event = parse("event: change\nid: 14\ndata: {\"a\":\ndata: 1}\n\n");
        let expected = Event {
            id: Some("14".to_owned()),
            kind: "change".to_owned(),
            data: "{\"a\":\n1}".to_owned(),
        };
        assert_eq!(event, expected);
        assert_eq!(parse(":\n\n"), Event::default());
    }
}
