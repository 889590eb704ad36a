//! What is stored under a key.

use std::fmt::Debug;

use crate::varint::{put_number, take_number};

/// A value and its place in the history.
pub(crate) trait Record: Clone + Debug + 'static {
    fn meta(&self) -> Meta;

    fn value_len(&self) -> usize;
}

/// The metadata of a [`Record`].
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Meta {
    pub(crate) create_revision: u64,
    pub(crate) mod_revision: u64,
    /// 1 when the key was created, one more with each change.
    pub(crate) version: u64,
    /// 0: none.
    pub(crate) lease: i64,
}

impl Meta {
    /// The maximum length of the encoding.
    pub(crate) const MAX_BYTES: usize = 40;

    /// Appends the numbers as varints. This is part of the layout in the host's map.
    pub(crate) fn encode(self, out: &mut Vec<u8>) {
        put_number(self.create_revision, out);
        // The difference is usually small, and so takes few bytes. It is negative only in a damaged snapshot, which
        // must not cause a panic.
        put_number(self.mod_revision.saturating_sub(self.create_revision), out);
        put_number(self.version, out);
        put_number(self.lease as u64, out);
    }

    /// Reads what [`encode`](Self::encode) wrote, and returns what follows it.
    pub(crate) fn decode(mut bytes: &[u8]) -> (Self, &[u8]) {
        let create_revision = take_number(&mut bytes);
        let meta = Self {
            create_revision,
            mod_revision: create_revision + take_number(&mut bytes),
            version: take_number(&mut bytes),
            lease: take_number(&mut bytes) as i64,
        };
        (meta, bytes)
    }

    /// Returns the bytes after the encoded metadata. Faster than [`decode`](Self::decode).
    pub(crate) fn skip(mut bytes: &[u8]) -> &[u8] {
        for _ in 0..4 {
            while bytes.split_off_first().is_some_and(|byte| *byte >= 0x80) {}
        }
        bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn record_metadata_round_trips_through_its_encoding() {
        for (revision, lease) in [(2, 0), (u64::MAX >> 1, i64::MAX), (300, -1)] {
            let meta = Meta {
                create_revision: revision - 1,
                mod_revision: revision,
                version: 7,
                lease,
            };
            let mut bytes = Vec::new();
            meta.encode(&mut bytes);
            bytes.extend(b"\xff value");
            assert_eq!(Meta::decode(&bytes), (meta, &b"\xff value"[..]));
            assert_eq!(Meta::skip(&bytes), b"\xff value");
        }
    }
}
