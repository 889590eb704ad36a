use bytes::Bytes;
use rkv_kv_api::{Answer, Command, Message, Query, Reply};

use rkv_wire::{Entry, Wire, read_page, write_page};

#[cfg(test)]
mod seeds;

#[cfg(test)]
pub(super) use seeds::seeds;

/// A message of the key-value protocol, or a log entry.
pub fn messages(data: &[u8]) {
    message::<Command>(data);
    message::<Reply>(data);
    message::<Query>(data);
    message::<Answer>(data);
    if let Ok(entry) = Entry::read(Bytes::copy_from_slice(data)) {
        assert_eq!(Entry::read(entry.to_wire().into()), Ok(entry));
    }
    if let Ok(entries) = read_page(Bytes::copy_from_slice(data)) {
        assert_eq!(read_page(write_page(&entries).into()), Ok(entries));
    }
}

/// Protobuf has several encodings of a message, so encoding it again may give other bytes, but must
/// give an equal message.
fn message<M: Message + Default + PartialEq + std::fmt::Debug>(data: &[u8]) {
    if let Ok(message) = M::decode(data) {
        assert_eq!(M::decode(message.encode_to_vec().as_slice()), Ok(message));
    }
}
