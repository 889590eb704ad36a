//! The content of a segment: a protobuf message whose only field repeats the entries.

use sha2::{Digest, Sha256};

/// The field 1, with a length.
const TAG: u8 = 0x0a;

/// Identifies the last entry of a segment, as the header `rkv-before` of the next page does. `None` if there is no entry.
pub fn last_entry_hash(mut content: &[u8]) -> Option<u64> {
    loop {
        let rest = content.strip_prefix(&[TAG])?;
        let digits = 1 + rest.iter().take(4).position(|byte| byte & 0x80 == 0)?;
        let length = rest[..digits]
            .iter()
            .rfold(0, |length, it| length << 7 | usize::from(it & 0x7f));
        match content.split_at_checked(1 + digits + length)? {
            (last, []) => {
                return Sha256::digest(last)
                    .first_chunk()
                    .map(|start| u64::from_be_bytes(*start));
            }
            (_, later) => content = later,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_last_entry_counts() {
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
