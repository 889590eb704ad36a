//! The types that can be part of a key, and the keys of the map.

use std::collections::BTreeSet;

use rkv_fsm::stored::Span;
use rkv_tuple::{Element, end_of, numbered, pack_bool, pack_integer, pack_null, pack_text};
use serde::Serialize;
use serde_json::Value;

/// A type that can be a field of a key or an index.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be part of a key; use an integer or a string",
    label = "not a key",
    note = "`bool`, `Steady`, `Timestamp`, `Decimal`, `Uuid` and `Bytes` work too, and with `#[data]` a newtype of these or an enum without fields"
)]
pub trait KeyPart {
    /// Appends the value to `key` as one element of a tuple.
    fn pack(&self, key: &mut Vec<u8>);
}

macro_rules! integers {
    ($($unsigned:ty, $signed:ty);+) => {$(
        impl KeyPart for $unsigned {
            fn pack(&self, key: &mut Vec<u8>) {
                pack_integer(false, u128::from(*self), key);
            }
        }

        impl KeyPart for $signed {
            fn pack(&self, key: &mut Vec<u8>) {
                pack_integer(*self < 0, u128::from(self.unsigned_abs()), key);
            }
        }
    )+};
}

integers!(u8, i8; u16, i16; u32, i32; u64, i64; u128, i128);

impl KeyPart for bool {
    fn pack(&self, key: &mut Vec<u8>) {
        pack_bool(*self, key);
    }
}

impl KeyPart for String {
    fn pack(&self, key: &mut Vec<u8>) {
        pack_text(self, key);
    }
}

/// Packs an enum variant without fields as its serialized name.
pub fn pack_variant(variant: &impl Serialize, key: &mut Vec<u8>) {
    match serde_json::to_value(variant) {
        Ok(Value::String(name)) => KeyPart::pack(&name, key),
        _ => panic!("an enum in a key must be written as the name of its variant"),
    }
}

/// Packs each of the values that a field has for an index.
pub fn pack_each<'a, T: KeyPart + 'a>(
    values: impl IntoIterator<Item = &'a T>,
) -> BTreeSet<Vec<u8>> {
    let packed = |value: &T| {
        let mut tuple = Vec::new();
        value.pack(&mut tuple);
        tuple
    };
    values.into_iter().map(packed).collect()
}

/// A value that can be passed for a part of a key: the type itself, a reference to it, `&str` for a `String`, or an `Option`.
#[diagnostic::on_unimplemented(message = "this part of the key is a `{Part}`, not a `{Self}`")]
pub trait Like<Part> {
    /// Appends the value to `key` as a `Part`.
    fn pack_like(&self, key: &mut Vec<u8>);
}

impl<T: KeyPart> Like<T> for T {
    fn pack_like(&self, key: &mut Vec<u8>) {
        KeyPart::pack(self, key);
    }
}

impl<T: KeyPart> Like<T> for &T {
    fn pack_like(&self, key: &mut Vec<u8>) {
        KeyPart::pack(*self, key);
    }
}

impl<T: KeyPart> Like<T> for Option<T> {
    fn pack_like(&self, key: &mut Vec<u8>) {
        match self {
            Some(value) => value.pack(key),
            None => pack_null(key),
        }
    }
}

impl Like<String> for &str {
    fn pack_like(&self, key: &mut Vec<u8>) {
        pack_text(self, key);
    }
}

/// A prefix of the tuple `Key`: `()`, one value, or a tuple of values. `Rest` is the tuple of the remaining parts.
#[diagnostic::on_unimplemented(
    message = "`{Self}` does not fit the key `{Key}`",
    note = "pass the parts in the order of their fields: one as it is, several as a tuple"
)]
pub trait Prefix<Key, Rest> {
    /// Appends the parts.
    fn pack_prefix(&self, key: &mut Vec<u8>);
}

/// A non-empty tuple of key parts. A range applies to its first part.
#[diagnostic::on_unimplemented(
    message = "no part of the key is left for a range",
    note = "pass a shorter prefix to `find`"
)]
pub trait Parts {
    /// The type of the first part.
    type First: KeyPart;
}

impl<Key> Prefix<Key, Key> for () {
    fn pack_prefix(&self, _: &mut Vec<u8>) {}
}

macro_rules! one_part {
    ($([$($rest:ident)*])+) => {$(
        impl<A: KeyPart, $($rest),*> Parts for (A, $($rest),*) {
            type First = A;
        }

        impl<A, $($rest,)* V: Like<A>> Prefix<(A, $($rest),*), ($($rest,)*)> for V {
            fn pack_prefix(&self, key: &mut Vec<u8>) {
                self.pack_like(key);
            }
        }
    )+};
}

macro_rules! several_parts {
    ($([$($at:tt $value:ident $part:ident),+ ; $($rest:ident)*])+) => {$(
        impl<$($part, $value: Like<$part>,)+ $($rest),*> Prefix<($($part,)+ $($rest),*), ($($rest,)*)>
            for ($($value),+)
        {
            fn pack_prefix(&self, key: &mut Vec<u8>) {
                $(self.$at.pack_like(key);)+
            }
        }
    )+};
}

one_part!([] [B] [B C] [B C D] [B C D E]);
several_parts! {
    [0 V A, 1 W B;] [0 V A, 1 W B; C] [0 V A, 1 W B; C D] [0 V A, 1 W B; C D E]
    [0 V A, 1 W B, 2 X C;] [0 V A, 1 W B, 2 X C; D] [0 V A, 1 W B, 2 X C; D E]
    [0 V A, 1 W B, 2 X C, 3 Y D;] [0 V A, 1 W B, 2 X C, 3 Y D; E]
    [0 V A, 1 W B, 2 X C, 3 Y D, 4 Z E;]
}

/// The span of `tuple` and of all longer tuples that start with it.
pub(crate) fn span_of(tuple: &[u8]) -> Span {
    Span::between(tuple, end_of(tuple))
}

/// The map key of a row, or of an index entry whose values are part of `rest`.
pub(crate) fn within(id: u32, rest: &[u8]) -> Vec<u8> {
    let mut key = numbered(id);
    key.extend_from_slice(rest);
    key
}

/// The map key of an entry in an index.
pub(crate) fn entry(index: u32, values: &[u8], key: &[u8]) -> Vec<u8> {
    let mut entry = within(index, values);
    entry.extend_from_slice(key);
    entry
}

/// Whether the values of an index entry lack a field. Such an entry never violates a unique index.
pub(crate) fn has_null(values: &[u8]) -> bool {
    rkv_tuple::elements(values).any(|element| element == Element::Null)
}

/// Formats a tuple for an error message.
pub(crate) fn shown(tuple: &[u8]) -> String {
    crate::text::brief(&rkv_tuple::to_json(tuple))
}

/// The key of a row after the name of its table, as in `bookings/1/A1`.
pub(crate) fn path_of(table: &str, key: &[u8]) -> String {
    rkv_tuple::elements(key).fold(table.to_owned(), |path, part| path + "/" + &part.to_text())
}
