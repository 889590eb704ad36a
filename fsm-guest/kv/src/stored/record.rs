//! A record in the map.

use std::borrow::Cow;

use rkv_fsm::stored::Map;

use super::{layout, numbers};
use crate::record::{Meta, Record};
use crate::varint::{put_number, take_number};

/// A record is written up to three times: under its key, and in two changes. Longer values are written once.
const MAX_INLINE_BYTES: usize = 256;

/// The [`Meta`], and then 0 and the value, or the number of a large value and its length.
#[derive(Debug, Clone)]
pub(super) struct MapRecord(pub(super) Vec<u8>);

/// Where the value of a record is.
pub(super) enum Value<'a> {
    Inline(&'a [u8]),
    Apart { number: u64, length: usize },
}

impl<'a> Value<'a> {
    pub(super) fn of(record: &'a [u8]) -> Self {
        let mut rest = Meta::skip(record);
        match take_number(&mut rest) {
            0 => Self::Inline(rest),
            number => Self::Apart {
                number,
                length: take_number(&mut rest) as usize,
            },
        }
    }
}

impl MapRecord {
    /// Writes a large value to the map, under a number of [`numbers::take`].
    pub(super) fn new(map: &mut Map, last_value: &mut u64, meta: Meta, value: &[u8]) -> Self {
        let mut bytes = Vec::with_capacity(Meta::MAX_BYTES + 1 + value.len().min(MAX_INLINE_BYTES));
        meta.encode(&mut bytes);
        if value.len() <= MAX_INLINE_BYTES {
            bytes.push(0);
            bytes.extend_from_slice(value);
        } else {
            let number = numbers::take(map, last_value);
            map.set(&layout::value(number), value);
            put_number(number, &mut bytes);
            put_number(value.len() as u64, &mut bytes);
        }
        Self(bytes)
    }

    pub(super) fn value(&self, map: &Map) -> Cow<'_, [u8]> {
        match Value::of(&self.0) {
            Value::Inline(value) => Cow::Borrowed(value),
            Value::Apart { number, .. } => {
                let value = map.get(&layout::value(number));
                Cow::Owned(value.expect("a value lasts as long as its records"))
            }
        }
    }
}

impl Record for MapRecord {
    fn meta(&self) -> Meta {
        Meta::decode(&self.0).0
    }

    fn value_len(&self) -> usize {
        match Value::of(&self.0) {
            Value::Inline(value) => value.len(),
            Value::Apart { length, .. } => length,
        }
    }
}
