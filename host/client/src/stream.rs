//! A stream of server-sent events that continues on another node if its node fails.

use std::time::Duration;

use serde::de::DeserializeOwned;

use crate::answer::parse;
use crate::call::Repeat;
use crate::keys::encoded;
use crate::sse::{self, Events};
use crate::transport::Call;
use crate::{Client, Error};

/// The pause after a stream has ended. Nodes without a leader end each new one at once.
const PAUSE: Duration = Duration::from_millis(100);

/// A stream that resumes on another node at the position where it was interrupted.
#[derive(Debug)]
pub(crate) struct Stream {
    client: Client,
    /// The request. Its target has a query, to which the position is added.
    pub(crate) call: Call,
    open: Option<Events>,
    /// The id of the last event.
    pub(crate) position: Option<String>,
}

/// An item of a stream.
pub(crate) enum Item {
    /// The stream has begun without a position.
    Anew,
    Event(sse::Event),
}

impl Stream {
    pub(crate) fn new(client: &Client, call: Call, position: Option<String>) -> Self {
        Self {
            client: client.clone(),
            call,
            open: None,
            position,
        }
    }

    pub(crate) async fn next(&mut self) -> Result<Item, Error> {
        loop {
            let Some(events) = &mut self.open else {
                if self.reopen().await? {
                    return Ok(Item::Anew);
                }
                continue;
            };
            match events.next().await {
                // The node reports that it cannot continue, so try another node.
                Some(event) if event.kind == "failed" => self.leave().await,
                None => self.leave().await,
                Some(event) => {
                    if let Some(id) = &event.id {
                        self.position = Some(id.clone());
                    }
                    if !event.data.is_empty() {
                        return Ok(Item::Event(event));
                    }
                }
            }
        }
    }

    /// Moves on to the next node. The current node might accept a new request and still deliver nothing.
    async fn leave(&mut self) {
        if let Some(events) = self.open.take() {
            self.client.shared.nodes.skip(&events.node);
        }
        tokio::time::sleep(PAUSE).await;
    }

    /// Parses the data of the last event. Invalid data is an error, because skipping it would leave a gap.
    pub(crate) fn parse<T: DeserializeOwned>(&self, event: &sse::Event) -> Result<T, Error> {
        let events = self.open.as_ref().expect("the stream that had the event");
        parse(&events.node, event.data.as_bytes())
    }

    /// Connects to a node. Returns whether the stream starts over instead of resuming.
    async fn reopen(&mut self) -> Result<bool, Error> {
        let after = self.position.iter();
        let after = after.map(|id| format!("&after={}", encoded(id)));
        let mut call = self.call.clone();
        call.target.extend(after);
        match self.client.call(call, Repeat::Read).await {
            Ok(answer) => self.open = Some(Events::new(answer, self.client.timeout)),
            // The node no longer has what follows the position.
            Err(error) if matches!(error.code(), Some("compacted" | "events_gone")) => {
                self.position = None;
                return Ok(false);
            }
            Err(error) => return Err(error),
        }
        Ok(self.position.is_none())
    }
}
