//! Keys and their order.

use std::cmp::Ordering;
use std::sync::Arc;

const WORD: usize = size_of::<u64>();

/// Maximum length of a key that is stored inline. With that, a key takes three words of a tree
/// node. Longer keys need an allocation.
const INLINE_BYTES: usize = 22;

/// A key of the map, ordered by its bytes. Cloning is cheap.
#[derive(Debug, Clone)]
pub struct Key(Repr);

/// Most keys are stored inline, because a search compares many of them, and each key in another
/// place costs a cache miss.
#[derive(Debug, Clone)]
enum Repr {
    Inline {
        length: u8,
        /// Padded with zeros.
        bytes: [u8; INLINE_BYTES],
    },
    Shared(Arc<[u8]>),
}

impl Key {
    /// The bytes of the key.
    #[must_use]
    pub fn as_bytes(&self) -> &[u8] {
        match &self.0 {
            Repr::Inline { length, bytes } => &bytes[..usize::from(*length)],
            Repr::Shared(bytes) => bytes,
        }
    }
}

impl From<&[u8]> for Key {
    fn from(key: &[u8]) -> Self {
        let mut bytes = [0; INLINE_BYTES];
        match bytes.get_mut(..key.len()) {
            Some(place) => {
                place.copy_from_slice(key);
                let length = key.len() as u8;
                Self(Repr::Inline { length, bytes })
            }
            None => Self(Repr::Shared(key.into())),
        }
    }
}

impl PartialEq for Key {
    fn eq(&self, other: &Self) -> bool {
        self.as_bytes() == other.as_bytes()
    }
}

impl Eq for Key {}

impl Ord for Key {
    /// Inline keys are padded with zeros, so the compiler knows how many bytes to compare.
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        match (&self.0, &other.0) {
            (
                Repr::Inline { length, bytes },
                Repr::Inline {
                    length: other_length,
                    bytes: other_bytes,
                },
            ) => compare(bytes, other_bytes).then(length.cmp(other_length)),
            _ => compare(self.as_bytes(), other.as_bytes()),
        }
    }
}

impl PartialOrd for Key {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// Compares lexicographically, eight bytes at a time. WebAssembly has no instruction to compare
/// memory, and comparing single bytes took 40 % of the fuel of a write among keys with a common
/// prefix.
#[inline]
fn compare(left: &[u8], right: &[u8]) -> Ordering {
    let (left_words, _) = left.as_chunks::<WORD>();
    let (right_words, _) = right.as_chunks::<WORD>();
    for (left_word, right_word) in left_words.iter().zip(right_words) {
        let (left_word, right_word) = (
            u64::from_be_bytes(*left_word),
            u64::from_be_bytes(*right_word),
        );
        if left_word != right_word {
            return left_word.cmp(&right_word);
        }
    }
    // One of them ends within the next word.
    let equal = WORD * left_words.len().min(right_words.len());
    left[equal..].iter().cmp(&right[equal..])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_keeps_its_bytes_whether_stored_inline_or_on_the_heap() {
        for length in 0..2 * INLINE_BYTES {
            let bytes = vec![b'k'; length];
            let key = Key::from(bytes.as_slice());
            assert_eq!(key.as_bytes(), bytes);
            assert_eq!(matches!(key.0, Repr::Inline { .. }), length <= INLINE_BYTES);
            let longer = Key::from([&bytes[..], b"\0"].concat().as_slice());
            assert!(key < longer && key != longer && key == key.clone());
        }
        assert_eq!(size_of::<Key>(), 24);
    }

    /// Keys that differ in one byte, with lengths around multiples of a word.
    #[test]
    fn keys_compare_in_byte_order() {
        let mut keys: Vec<Vec<u8>> = Vec::new();
        for length in [0, 1, 7, 8, 9, 15, 16, 17, 22, 23, 24, 30] {
            keys.push(vec![b'm'; length]);
            for position in 0..length {
                for byte in [0x00, b'a', b'z', 0xff] {
                    let mut key = vec![b'm'; length];
                    key[position] = byte;
                    keys.push(key);
                }
            }
        }
        for left in &keys {
            for right in &keys {
                assert_eq!(
                    Key::from(left.as_slice()).cmp(&right.as_slice().into()),
                    left.cmp(right),
                    "{left:?} and {right:?}"
                );
            }
        }
    }
}
