//! The content of a segment: a protobuf message whose only field repeats the entries.

use sha2::{Digest, Sha256};

/// The field 1, with a length.
const TAG: u8 = 0x0a;

/// Identifies the last entry of a segment, as the header `rkv-before` of the next page does. `None` if there is no entry.
pub fn last_entry_hash(mut content: &[u8]) -> Option<u64> {
    loop {
        let mut rest = content.strip_prefix(&[TAG])?;
        let length = prost::decode_length_delimiter(&mut rest).ok()?;
        let later = rest.get(length..)?;
        if later.is_empty() {
            let hash = Sha256::digest(content);
            return hash.first_chunk().map(|start| u64::from_be_bytes(*start));
        }
        content = later;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn last_entry_hash_depends_only_on_the_last_entry_and_rejects_a_truncated_one() {
        let long = [&[TAG, 0x82, 1][..], &[7; 130]].concat();
        let both = [&[TAG, 1, 9][..], &long].concat();
        assert_eq!(last_entry_hash(&both), last_entry_hash(&long));
        for length in 0..both.len() {
            let found = last_entry_hash(&both[..length]);
            assert_eq!(found.is_some(), length == 3);
            assert_ne!(found, last_entry_hash(&both));
        }
    }
}
