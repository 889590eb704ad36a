//! Changes of keys, and events of a state machine. Both continue on another node without a gap if theirs fails.

use std::collections::{BTreeMap, VecDeque};

use rkv_api::store;
use rkv_api::text::{Key, decode};
use serde::Deserialize;

use crate::json::KeyValue;
use crate::keys::encoded;
use crate::stream::{Item, Stream};
use crate::transport::Call;
use crate::{Client, Error};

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

impl From<store::Change> for Change {
    fn from(change: store::Change) -> Self {
        match change {
            store::Change::Put(item) => Self::Put(item.into()),
            store::Change::Delete { key, .. } => Self::Delete(key.into()),
        }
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
                        let store::Changes { changes, .. } = self.stream.parse(&event)?;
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
            key: Key,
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
                data: decode(message.text, message.base64),
            }));
        }
    }
}

impl Client {
    /// Watches all keys with a prefix: the present state, and then each change.
    pub fn watch(&self, prefix: &str) -> Watch {
        let target = format!("/keys?watch=true&prefix={}", encoded(prefix));
        Watch {
            stream: Stream::new(self, Call::stream(target), None),
            ready: VecDeque::new(),
        }
    }

    /// Like [`Self::watch`], but with empty values. Use it if the values are large and not needed.
    pub fn watch_names(&self, prefix: &str) -> Watch {
        let mut watch = self.watch(prefix);
        watch.stream.call.target += "&values=false";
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
            stream: Stream::new(self, Call::stream(target), after.map(str::to_owned)),
            has_begun: false,
        }
    }
}
