//! Changes of keys, and events of a state machine. Both continue on another node without a gap if theirs fails.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::call::Repeat;
use crate::json::{KeyValue, RawKey};
use crate::keys::encoded;
use crate::sse::{self, Events};
use crate::transport::Call;
use crate::{Client, Error};

/// The pause after a stream has ended. Nodes without a leader end each new one at once.
const PAUSE: Duration = Duration::from_millis(100);

/// A change of a key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    /// The key has this value now.
    Put(KeyValue),
    /// The key was deleted.
    Delete(Vec<u8>),
}

/// An item of a watch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum News {
    /// A full listing of the current state follows, so discard any local copy. This happens at the start, and again if
    /// missed changes have been compacted.
    Begin,
    /// A key that exists.
    Present(KeyValue),
    /// The listing is complete. Changes follow.
    Complete,
    /// All changes of one revision.
    Changed(Vec<Change>),
}

#[derive(Deserialize)]
struct Changes {
    changes: Vec<RawChange>,
}

#[derive(Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
enum RawChange {
    Put(KeyValue),
    Delete(RawKey),
}

impl From<RawChange> for Change {
    fn from(raw: RawChange) -> Self {
        match raw {
            RawChange::Put(kv) => Self::Put(kv),
            RawChange::Delete(key) => Self::Delete(key.into()),
        }
    }
}

/// A stream that resumes on another node at the position where it was interrupted.
#[derive(Debug)]
struct Stream {
    client: Client,
    /// The path with a query, to which the position is added.
    target: String,
    open: Option<Events>,
    /// The id of the last event.
    position: Option<String>,
}

/// An item of a stream.
enum Item {
    /// The stream has begun without a position.
    Anew,
    Event(sse::Event),
}

impl Stream {
    async fn next(&mut self) -> Result<Item, Error> {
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
            self.client.shared.nodes.skip(&events.answer.node);
        }
        tokio::time::sleep(PAUSE).await;
    }

    /// Parses the data of the last event. Invalid data is an error, because skipping it would leave a gap.
    fn parse<T: DeserializeOwned>(&self, event: &sse::Event) -> Result<T, Error> {
        let events = self.open.as_ref().expect("the stream that had the event");
        events.answer.parse(event.data.as_bytes())
    }

    /// Connects to a node. Returns whether the stream starts over instead of resuming.
    async fn reopen(&mut self) -> Result<bool, Error> {
        let after = self.position.iter();
        let after = after.map(|id| format!("&after={}", encoded(id)));
        let call = Call::stream(self.target.clone() + &after.collect::<String>());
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

/// A watch of keys.
#[derive(Debug)]
pub struct Watch {
    stream: Stream,
    ready: VecDeque<News>,
}

impl Watch {
    /// Waits for the next item.
    ///
    /// # Errors
    /// If no node can continue the watch within the client's timeout. The call can be repeated.
    pub async fn next(&mut self) -> Result<News, Error> {
        loop {
            if let Some(news) = self.ready.pop_front() {
                return Ok(news);
            }
            let news = match self.stream.next().await? {
                Item::Anew => Some(News::Begin),
                Item::Event(event) => match &event.kind[..] {
                    "put" => Some(News::Present(self.stream.parse(&event)?)),
                    "synced" => Some(News::Complete),
                    "change" => {
                        let Changes { changes } = self.stream.parse(&event)?;
                        Some(News::Changed(
                            changes.into_iter().map(Change::from).collect(),
                        ))
                    }
                    _ => None,
                },
            };
            self.ready.extend(news);
        }
    }
}

/// The keys with a prefix, as they are now.
#[derive(Debug)]
pub struct Mirror {
    watch: Watch,
    keys: BTreeMap<Vec<u8>, KeyValue>,
}

impl Mirror {
    /// The keys at the last change that [`changed`](Self::changed) has seen.
    pub fn keys(&self) -> &BTreeMap<Vec<u8>, KeyValue> {
        &self.keys
    }

    /// Waits for the next change.
    ///
    /// # Errors
    /// As [`Watch::next`].
    pub async fn changed(&mut self) -> Result<(), Error> {
        let mut next = BTreeMap::new();
        let mut is_anew = false;
        loop {
            match self.watch.next().await? {
                News::Begin => {
                    is_anew = true;
                    next.clear();
                }
                News::Present(kv) => {
                    next.insert(kv.key.clone(), kv);
                }
                News::Complete if is_anew => {
                    self.keys = next;
                    return Ok(());
                }
                News::Complete => {}
                News::Changed(changes) => {
                    for change in changes {
                        match change {
                            Change::Put(kv) => self.keys.insert(kv.key.clone(), kv),
                            Change::Delete(key) => self.keys.remove(&key),
                        };
                    }
                    return Ok(());
                }
            }
        }
    }
}

/// An event of the state machine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Event {
    /// Store this id with your work, and pass it to [`Client::listen`] to resume after this event.
    pub id: String,
    /// What the event is about.
    pub key: Vec<u8>,
    /// The data, in an encoding that the state machine defines.
    pub data: Vec<u8>,
}

/// An item of an event stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Heard {
    /// An event.
    Event(Event),
    /// Events may be missing here: read the state.
    Gap,
}

/// Events of the state machine.
#[derive(Debug)]
pub struct Listener {
    stream: Stream,
    has_begun: bool,
}

impl Listener {
    /// Also says that the events before the first one may be missing.
    pub(crate) fn with_first_gap(self) -> Self {
        Self {
            has_begun: true,
            ..self
        }
    }

    /// Waits for the next event.
    ///
    /// # Errors
    /// As [`Watch::next`].
    pub async fn next(&mut self) -> Result<Heard, Error> {
        #[derive(Deserialize)]
        struct Message {
            #[serde(flatten)]
            key: RawKey,
            #[serde(default)]
            text: Option<String>,
            #[serde(default)]
            base64: Option<String>,
        }
        loop {
            let event = match self.stream.next().await? {
                Item::Anew if self.has_begun => return Ok(Heard::Gap),
                Item::Anew => {
                    self.has_begun = true;
                    continue;
                }
                Item::Event(event) if event.kind == "missed" => return Ok(Heard::Gap),
                Item::Event(event) if matches!(&event.kind[..], "" | "message") => event,
                // A kind that newer nodes may send.
                Item::Event(_) => continue,
            };
            self.has_begun = true;
            let message: Message = self.stream.parse(&event)?;
            return Ok(Heard::Event(Event {
                id: event.id.unwrap_or_default(),
                key: message.key.into(),
                data: crate::json::decode(message.text, message.base64),
            }));
        }
    }
}

impl Client {
    fn stream(&self, target: String, position: Option<String>) -> Stream {
        Stream {
            client: self.clone(),
            target,
            open: None,
            position,
        }
    }

    /// Watches all keys with a prefix: the present state, and then each change.
    pub fn watch(&self, prefix: &str) -> Watch {
        let target = format!("/keys?watch=true&prefix={}", encoded(prefix));
        Watch {
            stream: self.stream(target, None),
            ready: VecDeque::new(),
        }
    }

    /// Like [`Self::watch`], but with empty values. Use it if the values are large and not needed.
    pub fn watch_names(&self, prefix: &str) -> Watch {
        let mut watch = self.watch(prefix);
        watch.stream.target += "&values=false";
        watch
    }

    /// Keeps a copy of all keys with a prefix.
    ///
    /// # Errors
    /// As [`Watch::next`].
    pub async fn mirror(&self, prefix: &str) -> Result<Mirror, Error> {
        let mut mirror = Mirror {
            watch: self.watch(prefix),
            keys: BTreeMap::new(),
        };
        mirror.changed().await?;
        Ok(mirror)
    }

    /// Listens to the events of the state machine whose keys have a prefix, after the event with the id `after` or from now
    /// on.
    pub fn listen(&self, prefix: &str, after: Option<&str>) -> Listener {
        let target = self.route(&format!("events?prefix={}", encoded(prefix)));
        Listener {
            stream: self.stream(target, after.map(str::to_owned)),
            has_begun: false,
        }
    }
}
