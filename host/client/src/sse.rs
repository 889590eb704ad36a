//! A reader for server-sent events.

use std::fmt;
use std::pin::Pin;
use std::time::Duration;

use futures::{Stream, StreamExt, stream};
use sse_stream::{Sse, SseByteStream};

use crate::answer::Answer;
use crate::transport::Node;

/// A node sends a keep-alive after this time without events.
const KEEP_ALIVE: Duration = Duration::from_secs(15);

/// How late a keep-alive may be before the stream counts as dead.
const MAX_DELAY: Duration = Duration::from_secs(5);

/// An event, or an id without data, from which a client may continue.
#[derive(Debug, Clone)]
pub(crate) struct Event {
    pub(crate) id: Option<String>,
    pub(crate) kind: String,
    pub(crate) data: String,
}

/// The events of an answer.
pub(crate) struct Events {
    pub(crate) node: Node,
    events: Pin<Box<dyn Stream<Item = Result<Sse, sse_stream::Error>> + Send + Sync>>,
}

impl Events {
    pub(crate) fn new(answer: Answer, timeout: Duration) -> Self {
        let (node, silence) = (answer.node.clone(), KEEP_ALIVE + timeout.min(MAX_DELAY));
        // The stream owns the timer, so cancelling `next` does not restart it.
        let pieces = stream::unfold(answer, move |mut answer| async move {
            let piece = answer.piece(silence).await.ok()??;
            Some((Ok::<_, std::convert::Infallible>(piece), answer))
        });
        let events = Box::pin(SseByteStream::new(pieces));
        Self { node, events }
    }

    /// The next event. `None` if the stream has ended or is silent for too long: the caller continues on another node.
    pub(crate) async fn next(&mut self) -> Option<Event> {
        let event = self.events.next().await?.ok()?;
        Some(Event {
            id: event.id,
            kind: event.event.unwrap_or_default(),
            data: event.data.unwrap_or_default(),
        })
    }
}

impl fmt::Debug for Events {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Events({})", self.node)
    }
}
