//! The protobuf messages that nodes store and send.
//!
//! Nodes of different releases read them during an upgrade, so the rules of protobuf apply: the
//! number and type of a field never change, the number of a removed field is not reused, and
//! unknown fields are ignored. A new field must be one that an older build may ignore. Other
//! changes need a new log or protocol version ([`versions`]).
//!
//! A node keeps unknown fields of values that it stores or forwards for others: see
//! [`UnknownFields`] and [`Content`](crate::Content).

use std::convert::Infallible;

use bytes::Buf;
#[doc(hidden)]
pub use bytes::Bytes;
use prost::Message;
use prost::encoding::{DecodeContext, WireType, decode_key, encode_key, skip_field};

use rkv_auth::{Authorities, NewUser};
use rkv_types::UnknownFields;

use crate::versions;

/// The maximum number of varints, strings and byte strings in a message. An append of 4,096
/// entries, the largest message, has a fifth as many. Without a limit, a frame of 64 MiB with empty
/// messages would take gigabytes of memory.
const MAX_FIELDS: u32 = 1 << 18;

/// The number of the field that the simulated next release adds to every message.
const NEXT_FIELD: u32 = 1000;

/// A value that can be encoded as protobuf.
pub trait Wire: Sized {
    /// Appends the encoded value to `buffer`.
    fn write(&self, buffer: &mut Vec<u8>);

    /// Decodes a value from all of `bytes`.
    fn read(bytes: Bytes) -> Result<Self, WireError>;

    /// The encoded value.
    fn to_wire(&self) -> Vec<u8> {
        let mut buffer = Vec::new();
        self.write(&mut buffer);
        buffer
    }
}

/// Why a message could not be decoded.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub enum WireError {
    /// The bytes are not protobuf.
    #[error(transparent)]
    Protobuf(#[from] prost::DecodeError),
    /// The message has too many fields.
    #[error("the message has too many fields to be decoded")]
    TooManyFields,
    /// A required field is missing.
    #[error("{0} is missing")]
    Missing(&'static str),
    /// A field has an invalid value.
    #[error("{0} is malformed")]
    Malformed(&'static str),
    /// A value is unknown, and may be from a newer build.
    #[error("{0} is of a kind that this rkvd does not know, and may come from a newer release")]
    UnknownKind(&'static str),
}

impl From<Infallible> for WireError {
    fn from(never: Infallible) -> Self {
        match never {}
    }
}

/// Implements [`Wire`] for types that convert to and from a protobuf message (`Value as Message;`), or for messages
/// themselves (`One, Other`).
#[macro_export]
macro_rules! impl_wire {
    ($($value:ty as $message:ty;)+) => {$(
        impl $crate::Wire for $value {
            fn write(&self, buffer: &mut Vec<u8>) {
                $crate::put(&<$message>::from(self), buffer);
            }

            fn read(bytes: $crate::Bytes) -> Result<Self, $crate::WireError> {
                let message: $message = $crate::take(bytes)?;
                message.try_into().map_err($crate::WireError::from)
            }
        }
    )+};
    ($($message:ty),+) => {$(
        impl $crate::Wire for $message {
            fn write(&self, buffer: &mut Vec<u8>) {
                $crate::put(self, buffer);
            }

            fn read(bytes: $crate::Bytes) -> Result<Self, $crate::WireError> {
                $crate::take(bytes)
            }
        }
    )+};
}

impl_wire! { Authorities, NewUser }

/// Appends a message.
pub fn put(message: &impl Message, buffer: &mut Vec<u8>) {
    buffer.reserve(message.encoded_len());
    message.encode_raw(buffer);
    if versions::is_next() {
        buffer.extend_from_slice(&next_field());
    }
}

/// Decodes a message from all of `bytes`. Its byte strings share the memory of `bytes`.
pub fn take<M: Message + Default>(bytes: Bytes) -> Result<M, WireError> {
    let mut metered = Metered {
        bytes,
        fields_left: MAX_FIELDS,
    };
    let message = M::decode(&mut metered);
    if metered.fields_left == 0 {
        return Err(WireError::TooManyFields);
    }
    Ok(message?)
}

/// A buffer that appears empty after too many reads.
struct Metered {
    bytes: Bytes,
    fields_left: u32,
}

impl Buf for Metered {
    fn remaining(&self) -> usize {
        if self.fields_left == 0 {
            0
        } else {
            self.bytes.len()
        }
    }

    fn chunk(&self) -> &[u8] {
        if self.fields_left == 0 {
            &[]
        } else {
            &self.bytes
        }
    }

    fn advance(&mut self, count: usize) {
        self.fields_left = self.fields_left.saturating_sub(1);
        self.bytes.advance(count);
    }

    fn copy_to_bytes(&mut self, count: usize) -> Bytes {
        self.fields_left = self.fields_left.saturating_sub(1);
        self.bytes.copy_to_bytes(count)
    }
}

/// The encoded fields with numbers above `last`, the highest known one.
pub fn unknown_fields(mut bytes: Bytes, last: u32) -> Result<UnknownFields, WireError> {
    let mut unknown = Vec::new();
    while bytes.has_remaining() {
        let field = bytes.clone();
        let (number, kind) = decode_key(&mut bytes)?;
        skip_field(kind, number, &mut bytes, DecodeContext::default())?;
        if number > last {
            unknown.extend_from_slice(&field[..field.len() - bytes.len()]);
        }
    }
    Ok(UnknownFields(unknown))
}

/// The encoded field that the simulated next release adds.
pub fn next_field() -> Vec<u8> {
    let mut field = Vec::new();
    encode_key(NEXT_FIELD, WireType::Varint, &mut field);
    field.push(1);
    field
}

/// Converts a byte string to an array. `what` names the value in the error.
pub fn array<const N: usize>(bytes: &[u8], what: &'static str) -> Result<[u8; N], WireError> {
    bytes.try_into().map_err(|_| WireError::Malformed(what))
}

#[cfg(test)]
mod tests {
    use rkv_types::NodeInfo;

    use super::*;
    use crate::{LogId, schema};

    #[test]
    fn a_reader_ignores_fields_that_it_does_not_know() {
        let id = LogId::new_term_index(3, 9);
        let newer = [id.to_wire(), next_field()].concat();
        assert_eq!(LogId::read(newer.into()), Ok(id));
    }

    #[test]
    fn node_info_keeps_unknown_fields_when_decoded_and_encoded_again() {
        let node = NodeInfo {
            raft_addr: "a:1".to_owned(),
            ..NodeInfo::default()
        };
        let newer = [node.to_wire(), next_field()].concat();
        let read = NodeInfo::read(newer.clone().into()).unwrap();
        assert_eq!(read.raft_addr, node.raft_addr);
        assert_eq!(read.to_wire(), newer);
    }

    #[test]
    fn a_message_with_too_many_fields_is_refused() {
        // Field 1 with length 0, repeated: an empty set of voters each time.
        let parts = |count: usize| Bytes::from([0x0a, 0].repeat(count));
        assert!(take::<schema::Membership>(parts(1 << 12)).is_ok());
        let error = take::<schema::Membership>(parts(1 << 20)).unwrap_err();
        assert_eq!(error, WireError::TooManyFields);
    }

    #[test]
    fn decoding_does_not_copy_byte_strings() {
        let command = schema::Command {
            bytes: Bytes::from(vec![7; 1000]),
            ..schema::Command::default()
        };
        let bytes = Bytes::from(command.encode_to_vec());
        let read: schema::Command = take(bytes.clone()).unwrap();
        assert!(bytes.as_ptr_range().contains(&read.bytes.as_ptr()));
    }
}
