//! `rkv:stored/state` as a rule calls it: the keys that the rule may read, and its private pairs.

use std::sync::Arc;

use rkv_kv_api::etcd::{RangeRequest, RangeResponse};
use rkv_kv_api::{Answer, Message, Query, answer, prefix_end, query};
use rkv_map::{Data, MapError, PAIR_BYTES, Span};
use rkv_types::TrapKind;
use wasmtime::Trap;
use wasmtime::component::Linker;

use super::touches::{TouchKind, cut};
use crate::Context;
use crate::access::{Access, READ_FUEL, Stop, WRITE_FUEL};
use crate::bindings::StoreData;
use crate::stored::{Caller, Halt, Keys, Page, StoredInstance, interface};
use crate::trap::Denied;

const KEYS: u8 = b'k';
pub(super) const PAIRS: u8 = b'p';

const MAX_PAGE_PAIRS: u32 = 1_000;
const MAX_PAGE_BYTES: u32 = 1 << 20;

/// The data that one rule may access.
#[derive(Debug, Clone, Default)]
pub struct Window {
    /// The prefix of the keys that the rule may read.
    pub readable: Arc<[u8]>,
    /// The prefix of the rule's private pairs in the map.
    pub pairs: Arc<[u8]>,
    /// The size of these pairs. Writes update it.
    pub used_bytes: u64,
    /// The size beyond which the pairs may not grow.
    pub max_bytes: u64,
}

/// The store between two of its calls, lent to one rule after the other.
#[derive(Debug)]
pub struct Scope {
    /// The store's map.
    pub access: Option<Box<Access>>,
    /// The instance that answers reads of keys. `None` after it has trapped.
    pub store: Option<StoredInstance>,
    /// The part of the present rule.
    pub window: Window,
    /// Why the host has made the last call trap.
    pub violation: Option<&'static str>,
    pub(super) now: Context,
    /// An error of this node.
    pub(super) halt: Option<Halt>,
    /// The used bytes and the old values, while writes are to be undone.
    tentative: Option<(u64, OldValues)>,
}

type OldValues = Vec<(Vec<u8>, Option<Data>)>;

/// Why an import has no result.
enum Refused {
    /// The text is part of the digest that nodes compare, so it must not change.
    Violation(&'static str),
    Node(Halt),
}

impl From<MapError> for Refused {
    fn from(error: MapError) -> Self {
        Self::Node(Halt::Map(error))
    }
}

const OUTSIDE: Refused =
    Refused::Violation("it has read keys outside of the prefix that its owner has the right for");
const UNSUPPORTED: Refused = Refused::Violation(
    "it can only read keys forwards, and get, set, delete and scan its private pairs",
);

/// The result of an import, and its fuel.
type Served<T> = Result<(T, u64), Refused>;

impl Scope {
    /// The store at the entry `now`.
    pub fn new(
        access: Option<Box<Access>>,
        store: Option<StoredInstance>,
        now: Context,
    ) -> Box<Self> {
        Box::new(Self {
            access,
            store,
            now,
            window: Window::default(),
            violation: None,
            halt: None,
            tentative: None,
        })
    }

    /// Begins to record the writes of private pairs, for [`Self::undo`].
    pub fn mark(&mut self) {
        self.tentative = Some((self.window.used_bytes, Vec::new()));
    }

    /// Reverts the writes since [`Self::mark`], if there was a mark.
    pub fn undo(&mut self) -> Result<(), MapError> {
        if let Some((used_bytes, old_values)) = self.tentative.take() {
            self.window.used_bytes = used_bytes;
            for (key, old) in old_values.iter().rev() {
                self.access().map.set(key, old.as_deref())?;
            }
        }
        Ok(())
    }

    /// The first keys of the store from `start` to `end`, which is in etcd's notation. Also returns the store's fuel. `None` if the
    /// store fails.
    pub fn keys(
        &mut self,
        (start, end): (&[u8], &[u8]),
        limit: u32,
        max_bytes: u32,
    ) -> Result<Option<(RangeResponse, u64)>, Halt> {
        let Some(store) = &mut self.store else {
            return Ok(None);
        };
        let range = RangeRequest {
            // No key is empty.
            key: start.max(&[0]).to_vec(),
            range_end: end.to_vec(),
            limit: limit.max(1).into(),
            no_count: true,
            ..RangeRequest::default()
        };
        let query = Query {
            kind: Some(query::Kind::Range(range)),
            max_bytes: max_bytes.max(1).into(),
        };
        match store.query(&mut self.access, self.now, None, &query.encode_to_vec()) {
            Ok(answer) => Ok(
                match answer
                    .ok()
                    .and_then(|bytes| Answer::decode(&bytes[..]).ok()?.kind)
                {
                    Some(answer::Kind::Range(range)) => Some((range, store.take_fuel())),
                    _ => None,
                },
            ),
            Err(Halt::Trap(_)) => {
                self.store = None;
                Ok(None)
            }
            Err(halt) => Err(halt),
        }
    }

    fn access(&mut self) -> &mut Access {
        self.access.as_mut().expect("each call gives it back")
    }

    fn read_keys(
        &mut self,
        range: (&[u8], &[u8]),
        limit: u32,
        max_bytes: u32,
    ) -> Served<RangeResponse> {
        let read = self.keys(range, limit, max_bytes).map_err(Refused::Node)?;
        read.ok_or(Refused::Violation(
            "the store has failed to read keys for it",
        ))
    }

    fn in_map(&self, key: &[u8]) -> Vec<u8> {
        [&self.window.pairs, key].concat()
    }

    fn get(&mut self, key: &[u8]) -> Served<Option<Vec<u8>>> {
        match key {
            [PAIRS, key @ ..] => {
                let key = self.in_map(key);
                let value = self.access().map.get(&key)?.map(|value| value.to_vec());
                let bytes = key.len() + value.as_ref().map_or(0, Vec::len);
                Ok((value, READ_FUEL + bytes as u64))
            }
            [KEYS, key @ ..] if !key.starts_with(&self.window.readable) => Err(OUTSIDE),
            [KEYS] => Ok((None, READ_FUEL)),
            [KEYS, key @ ..] => {
                let (mut range, fuel) = self.read_keys((key, &[]), 1, MAX_PAGE_BYTES)?;
                Ok((range.kvs.pop().map(|pair| pair.value), fuel))
            }
            _ => Err(UNSUPPORTED),
        }
    }

    fn write(&mut self, name: &[u8], value: Option<&[u8]>) -> Served<()> {
        let key = self.in_map(name.strip_prefix(&[PAIRS]).ok_or(UNSUPPORTED)?);
        let size = |value: Option<&[u8]>| {
            value.map_or(0, |value| PAIR_BYTES + (key.len() + value.len()) as u64)
        };
        let old = self.access().map.get(&key)?;
        let (old_size, new_size) = (size(old.as_deref()), size(value));
        let used_bytes = (self.window.used_bytes + new_size).saturating_sub(old_size);
        if new_size > old_size && used_bytes > self.window.max_bytes {
            return Err(Refused::Violation(
                "its private pairs would exceed their share of the store's quota",
            ));
        }
        self.access().map.set(&key, value)?;
        self.window.used_bytes = used_bytes;
        let touches = &mut self.access().touches;
        touches.add(name, old.as_deref(), || TouchKind::Write(value.map(cut)));
        let fuel = WRITE_FUEL + key.len() as u64 + old_size + new_size;
        if let Some((_, old_values)) = &mut self.tentative {
            old_values.push((key, old));
        }
        Ok(((), fuel))
    }

    fn scan(
        &mut self,
        keys: &Keys,
        backwards: bool,
        max_pairs: u32,
        max_bytes: u32,
    ) -> Served<Page> {
        let (&range, start) = keys.start.split_first().ok_or(UNSUPPORTED)?;
        // `None` is the end of the range.
        let end = match keys.end.as_deref() {
            Some(end) if *end <= *keys.start => {
                return Ok((
                    Page {
                        pairs: Vec::new(),
                        more: false,
                    },
                    READ_FUEL,
                ));
            }
            end => end.and_then(|end| end.strip_prefix(&[range])),
        };
        let (max_pairs, max_bytes) = (max_pairs.min(MAX_PAGE_PAIRS), max_bytes.min(MAX_PAGE_BYTES));
        let named = |key: &[u8]| [&[range], key].concat();
        match range {
            PAIRS => {
                let start = self.in_map(start);
                let end =
                    end.map_or_else(|| prefix_end(&self.window.pairs), |end| self.in_map(end));
                let span = Span {
                    start: &start,
                    end: Some(&end),
                    backwards,
                };
                let ((pairs, more), fuel) = self
                    .access()
                    .scan(span, max_pairs, max_bytes)
                    .map_err(|stop| match stop {
                        Stop::Map(error) => error.into(),
                        Stop::Trap(_) => UNSUPPORTED,
                    })?;
                let pairs = pairs
                    .into_iter()
                    .map(|(key, value)| (named(&key[self.window.pairs.len()..]), value));
                Ok((
                    Page {
                        pairs: pairs.collect(),
                        more,
                    },
                    fuel,
                ))
            }
            KEYS if !backwards => {
                let last = prefix_end(&self.window.readable);
                let ends_inside = last == [0] || end.is_some_and(|end| *end <= *last);
                if !start.starts_with(&self.window.readable) || !ends_inside {
                    return Err(OUTSIDE);
                }
                // In etcd's notation, this end would mean all keys.
                if end == Some(&[0]) {
                    return Ok((
                        Page {
                            pairs: Vec::new(),
                            more: false,
                        },
                        READ_FUEL,
                    ));
                }
                let (range, fuel) =
                    self.read_keys((start, end.unwrap_or(&[0])), max_pairs, max_bytes)?;
                let pairs = range
                    .kvs
                    .into_iter()
                    .map(|pair| (named(&pair.key), pair.value));
                Ok((
                    Page {
                        pairs: pairs.collect(),
                        more: range.more,
                    },
                    fuel,
                ))
            }
            _ => Err(UNSUPPORTED),
        }
    }
}

/// Runs an import, and charges its fuel.
fn serve<T>(
    mut store: Caller<'_>,
    work: impl FnOnce(&mut Scope) -> Served<T>,
) -> wasmtime::Result<T> {
    let fuel = store.get_fuel()?;
    // `start` has no scope.
    let scope = store
        .data_mut()
        .scope
        .as_mut()
        .ok_or(Trap::CannotLeaveComponent)?;
    match work(scope) {
        Ok((result, cost)) => {
            store.set_fuel(fuel.checked_sub(cost).ok_or(Trap::OutOfFuel)?)?;
            Ok(result)
        }
        Err(Refused::Violation(text)) => {
            scope.violation = Some(text);
            Err(Denied(TrapKind::Denied, text.to_owned()).into())
        }
        Err(Refused::Node(halt)) => {
            scope.halt = Some(halt);
            Err(Trap::Interrupt.into())
        }
    }
}

pub(crate) fn add_state(linker: &mut Linker<StoreData>) -> wasmtime::Result<()> {
    let mut state = linker.instance(&interface("state"))?;
    state.func_wrap("get", |store, (key,): (Vec<u8>,)| {
        serve(store, |scope| {
            let (value, fuel) = scope.get(&key)?;
            let touches = &mut scope.access().touches;
            touches.add(&key, value.as_deref(), || TouchKind::Read);
            Ok(((value,), fuel))
        })
    })?;
    state.func_wrap("set", |store, (key, value): (Vec<u8>, Vec<u8>)| {
        serve(store, |scope| scope.write(&key, Some(&value)))
    })?;
    state.func_wrap("delete", |store, (key,): (Vec<u8>,)| {
        serve(store, |scope| scope.write(&key, None))
    })?;
    state.func_wrap(
        "scan",
        |store, (keys, backwards, max_pairs, max_bytes): (Keys, bool, u32, u32)| {
            serve(store, |scope| {
                let (page, fuel) = scope.scan(&keys, backwards, max_pairs, max_bytes)?;
                let touches = &mut scope.access().touches;
                if page.pairs.is_empty() {
                    touches.add(&keys.start, None, || TouchKind::EmptyScan);
                }
                for (key, value) in &page.pairs {
                    touches.add(key, Some(&value[..]), || TouchKind::Read);
                }
                Ok(((page,), fuel))
            })
        },
    )?;
    for name in ["count", "usage", "wake-at"] {
        state.func_new(name, |store, _, _, _| serve(store, |_| Err(UNSUPPORTED)))?;
    }
    Ok(())
}
