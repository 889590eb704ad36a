//! Encodes keys as FoundationDB tuples, whose bytes sort in the same order as their values.

use foundationdb_tuple::{PackResult, TupleDepth, TuplePack, TupleUnpack};
use rkv_fsm::stored::Span;
use serde::Serialize;
use serde_json::Value;

/// A type that can be a field of a key or an index.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be part of a key; use an integer or a string",
    label = "not a key",
    note = "`bool` and `Steady` work too, and with `#[data]` a newtype of these or an enum without fields"
)]
pub trait KeyPart {
    /// Appends the value to `key` as one element of a tuple.
    fn pack(&self, key: &mut Vec<u8>);
}

macro_rules! packed_as {
    ($wide:ty: $($narrow:ty),+) => {$(
        impl KeyPart for $narrow {
            fn pack(&self, key: &mut Vec<u8>) {
                <$wide>::from(*self).pack_into_vec(key);
            }
        }
    )+};
}

packed_as!(u64: u8, u16, u32, u64);
packed_as!(i64: i8, i16, i32, i64);
packed_as!(bool: bool);

impl KeyPart for String {
    fn pack(&self, key: &mut Vec<u8>) {
        self.pack_into_vec(key);
    }
}

/// Packs an enum variant without fields as its serialized name.
pub fn pack_variant(variant: &impl Serialize, key: &mut Vec<u8>) {
    match serde_json::to_value(variant) {
        Ok(Value::String(name)) => KeyPart::pack(&name, key),
        _ => panic!("an enum in a key must be written as the name of its variant"),
    }
}

/// A value that can be passed for a part of a key: the type itself, a reference to it, or `&str` for a `String`.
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

impl Like<String> for &str {
    fn pack_like(&self, key: &mut Vec<u8>) {
        self.pack_into_vec(key);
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

/// Starts a key with the id of a table or index, and reserves capacity for the rest.
pub(crate) fn numbered(id: u32) -> Vec<u8> {
    let mut key = Vec::with_capacity(48);
    KeyPart::pack(&id, &mut key);
    key
}

/// The exclusive end of the keys that start with `tuple`. No element starts with 0xff, so 0xff sorts after every
/// further element. It also excludes longer strings, in which 0xff follows an escaped zero byte.
pub(crate) fn end_of(tuple: &[u8]) -> Vec<u8> {
    [tuple, &[0xff]].concat()
}

/// The span of `tuple` and of all longer tuples that start with it.
pub(crate) fn span_of(tuple: &[u8]) -> Span {
    Span::between(tuple, end_of(tuple))
}

/// The first element of a tuple, and the bytes of the others.
struct First<'a, T>(T, &'a [u8]);

impl<'a, T: TupleUnpack<'a>> TupleUnpack<'a> for First<'a, T> {
    fn unpack(input: &'a [u8], depth: TupleDepth) -> PackResult<(&'a [u8], Self)> {
        T::unpack(input, depth).map(|(rest, value)| (&[][..], Self(value, rest)))
    }
}

/// Removes the first element of a tuple that this crate has packed.
pub(crate) fn take(tuple: &mut &[u8]) -> Value {
    fn element<'a, T: TupleUnpack<'a> + Into<Value>>(tuple: &mut &'a [u8]) -> Value {
        let First(value, rest) = First::<T>::unpack_root(tuple).expect("a key is a tuple");
        *tuple = rest;
        value.into()
    }
    // The type codes of the encoding.
    match tuple[0] {
        0x02 => element::<String>(tuple),
        0x26 | 0x27 => element::<bool>(tuple),
        ..0x14 => element::<i64>(tuple),
        _ => element::<u64>(tuple),
    }
}

/// Skips the first `elements` elements of a tuple.
pub(crate) fn skip(mut tuple: &[u8], elements: usize) -> &[u8] {
    (0..elements).for_each(|_| drop(take(&mut tuple)));
    tuple
}

/// A tuple as a JSON array.
pub(crate) fn to_json(mut tuple: &[u8]) -> Value {
    std::iter::from_fn(|| (!tuple.is_empty()).then(|| take(&mut tuple))).collect()
}

/// Formats a tuple for an error message.
pub(crate) fn shown(tuple: &[u8]) -> String {
    crate::call::brief(&to_json(tuple).to_string())
}
