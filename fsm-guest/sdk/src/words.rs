//! WebAssembly has no instruction that compares memory, so `==` on slices takes one byte at a time.

/// Like `==`, eight bytes at a time.
#[doc(hidden)]
#[must_use]
#[inline]
pub fn is_equal(left: &[u8], right: &[u8]) -> bool {
    let number = |word: &[u8; 8]| u64::from_le_bytes(*word);
    match (left.last_chunk(), right.last_chunk()) {
        (Some(last), Some(other_last)) if left.len() == right.len() => {
            let mut words = left.as_chunks().0.iter().zip(right.as_chunks().0);
            number(last) == number(other_last) && words.all(|(a, b)| number(a) == number(b))
        }
        _ => left == right,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn is_equal_detects_a_difference_in_any_byte_or_in_length() {
        for length in 0..30 {
            let same = vec![0; length];
            assert!(is_equal(&same, &same) && !is_equal(&same, &vec![0; length + 1]));
            for at in 0..length {
                let mut other = same.clone();
                other[at] = 1;
                assert!(!is_equal(&same, &other), "{at} of {length}");
            }
        }
    }
}
