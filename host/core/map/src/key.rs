//! A file key in memory.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::ops::Deref;

use crate::Data;

/// A file key and its new value. `None` deletes the key.
pub(crate) type Write<'a> = (&'a [u8], Option<&'a [u8]>);

/// The length up to which a key needs no allocation. With it, a [`Key`] takes 32 bytes.
const INLINE_BYTES: usize = 30;

/// A key that is cheap to clone, and compares like its bytes.
///
/// A short key is stored inline. A search in a layer compares about 25 keys, and each key with its own allocation would
/// cost a miss of the processor's cache.
#[derive(Clone)]
pub(crate) enum Key {
    Inline(u8, [u8; INLINE_BYTES]),
    Shared(Data),
}

impl Key {
    /// The key that consists of `prefix` followed by `rest`.
    pub(crate) fn join(prefix: &[u8], rest: &[u8]) -> Self {
        let length = prefix.len() + rest.len();
        if length > INLINE_BYTES {
            // Collecting from chained iterators would copy single bytes.
            return Self::Shared([prefix, rest].concat().into());
        }
        let mut bytes = [0; INLINE_BYTES];
        bytes[..prefix.len()].copy_from_slice(prefix);
        bytes[prefix.len()..length].copy_from_slice(rest);
        Self::Inline(length as u8, bytes)
    }
}

impl From<&[u8]> for Key {
    fn from(key: &[u8]) -> Self {
        Self::join(&[], key)
    }
}

impl Deref for Key {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match self {
            Self::Inline(length, bytes) => &bytes[..usize::from(*length)],
            Self::Shared(bytes) => bytes,
        }
    }
}

impl Borrow<[u8]> for Key {
    fn borrow(&self) -> &[u8] {
        self
    }
}

fn word_at(bytes: &[u8; INLINE_BYTES], at: usize) -> u64 {
    u64::from_be_bytes(*bytes[at..].first_chunk().expect("a whole word"))
}

impl Ord for Key {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        let (Self::Inline(length, bytes), Self::Inline(other_length, others)) = (self, other)
        else {
            return (**self).cmp(other);
        };
        // Compare whole words, without a call of `memcmp`. Both keys are filled up with zeros, so their lengths decide a tie.
        let order_at = |at| word_at(bytes, at).cmp(&word_at(others, at));
        (order_at(0).then_with(|| order_at(8)))
            .then_with(|| order_at(16))
            .then_with(|| order_at(INLINE_BYTES - 8))
            .then(length.cmp(other_length))
    }
}

impl PartialOrd for Key {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Key {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Key {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_and_long_keys_keep_their_bytes_and_their_order() {
        let lengths = [0, 1, INLINE_BYTES - 1, INLINE_BYTES, INLINE_BYTES + 1, 300];
        let all = lengths.map(|length| [0, 1, 255].map(|byte| vec![byte; length]));
        for left in all.as_flattened() {
            assert_eq!(*Key::join(&[7], left), [&[7], &left[..]].concat());
            for right in all.as_flattened() {
                let keys = [left, right].map(|bytes| Key::from(&bytes[..]));
                assert_eq!(keys[0].cmp(&keys[1]), left.cmp(right));
                assert_eq!(keys[0] == keys[1], left == right);
            }
        }
    }

    #[test]
    fn keys_compare_in_the_same_order_as_their_bytes() {
        let mut rng = fastrand::Rng::with_seed(1);
        for _ in 0..20_000 {
            let left: Vec<u8> = (0..rng.usize(1..40)).map(|_| rng.u8(..2) * 200).collect();
            let mut right = left.clone();
            right[rng.usize(..left.len())] = rng.u8(..);
            right.resize(left.len() + rng.usize(..3) - 1, 0);
            let keys = [&left, &right].map(|bytes| Key::from(&bytes[..]));
            assert_eq!(
                keys[0].cmp(&keys[1]),
                left.cmp(&right),
                "{left:?} {right:?}"
            );
        }
    }
}
