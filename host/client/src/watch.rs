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

/// What a watch tells.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum News {
    /// The present state follows. Forget what you know: this also happens if the history no longer has what was missed.
    Begin,
    /// A key that exists.
    Present(KeyValue),
    /// That was all. Changes follow.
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

/// A stream that goes on with another node where the last one ended.
#[derive(Debug)]
struct Stream {
    client: Client,
    /// The path with a query, to which the position is added.
    target: String,
    open: Option<Events>,
    /// The id of the last event.
    position: Option<String>,
}

/// What comes out of a stream.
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
                // The node says why it cannot go on. Another one can.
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

    /// Gives up the node. It may accept the next request, and still have no news.
    async fn leave(&mut self) {
        if let Some(events) = self.open.take() {
            self.client.shared.nodes.skip(&events.answer.node);
        }
        tokio::time::sleep(PAUSE).await;
    }

    /// The data of the last event. What is not understood is not skipped in silence: that would be a gap.
    fn parse<T: DeserializeOwned>(&self, event: &sse::Event) -> Result<T, Error> {
        let events = self.open.as_ref().expect("the stream that had the event");
        events.answer.parse(event.data.as_bytes())
    }

    /// Connects to a node. Returns whether the stream begins anew there.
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
    /// The next news. Waits for as long as there are none.
    ///
    /// # Errors
    /// If no node can continue the watch within the time limit of the client. The call can be repeated.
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
    /// Store it with your work, and pass it to [`Client::listen`] to go on after this event.
    pub id: String,
    /// What the event is about.
    pub key: Vec<u8>,
    /// The data, in an encoding that the state machine defines.
    pub data: Vec<u8>,
}

/// What a listener hears.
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

    /// The next event. Waits for as long as there is none.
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

    /// As [`Self::watch`], with empty values: for large ones that are not needed.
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
