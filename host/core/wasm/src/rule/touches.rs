//! Records what rules read and write, for a replay. No result depends on this record.
//!
//! The reads of the map would not do: the store answers a rule from its caches, and stores keys in a layout of its own.

/// More than a replay shows, so that it can tell that there are more.
const MAX_TOUCHES: usize = 512;
const MAX_BYTES: usize = 8 << 10;

/// A pair that a rule has read or written, as the rule has seen it.
#[derive(Debug)]
pub struct Touch {
    /// Whether this is a private pair of the rule, and not a key of the store.
    pub is_private: bool,
    /// The key, or the start of an empty range.
    pub key: Vec<u8>,
    /// The value that was read or replaced. `None` if there was none.
    pub value: Option<Vec<u8>>,
    /// The kind of access.
    pub kind: TouchKind,
}

/// How a rule has accessed a pair.
#[derive(Debug)]
pub enum TouchKind {
    /// A get, or one pair of a scan.
    Read,
    /// A scan that has found nothing.
    EmptyScan,
    /// The new value, or `None` for a delete.
    Write(Option<Vec<u8>>),
}

/// The first accesses of rules, in their order, with long keys and values cut. The default records nothing.
#[derive(Debug, Default)]
pub struct Touches(Option<Vec<Touch>>);

impl Touches {
    /// Begins to record.
    pub fn begin(&mut self) {
        self.0 = Some(Vec::new());
    }

    /// Ends the recording.
    pub fn take(&mut self) -> Vec<Touch> {
        self.0.take().unwrap_or_default()
    }

    /// `key` is as in `rule.wit`, with the letter of its range.
    pub(super) fn add(
        &mut self,
        key: &[u8],
        value: Option<&[u8]>,
        kind: impl FnOnce() -> TouchKind,
    ) {
        if let Some(touches) = &mut self.0
            && touches.len() < MAX_TOUCHES
            && let Some((range, key)) = key.split_first()
        {
            touches.push(Touch {
                is_private: *range == super::scope::PAIRS,
                key: cut(key),
                value: value.map(cut),
                kind: kind(),
            });
        }
    }
}

pub(super) fn cut(bytes: &[u8]) -> Vec<u8> {
    bytes[..bytes.len().min(MAX_BYTES)].to_vec()
}
