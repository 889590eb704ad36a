//! The numbers of large values.
//!
//! A full history discards a value for each new one. If the new value takes the number of the discarded one, the host
//! replaces a page of its file, instead of removing one page from the tree and adding another.
//!
//! Earlier versions of the store ignore the list of free numbers and only count upwards, so the list stays true.

use rkv_fsm::stored::Map;

use super::layout::FREE_NUMBERS;
use crate::varint::{put_number, take_number};

/// The list takes no more numbers from this size on, because each large put rewrites the list.
const FULL_BYTES: usize = 512;

/// A number that no value has. `highest` is the highest number that was ever taken.
pub(super) fn take(map: &mut Map, highest: &mut u64) -> u64 {
    let Some(list) = map.get(FREE_NUMBERS) else {
        *highest += 1;
        return *highest;
    };
    let mut rest = &list[..];
    let number = take_number(&mut rest);
    match rest {
        [] => map.delete(FREE_NUMBERS),
        _ => map.set(FREE_NUMBERS, rest),
    }
    number
}

/// Offers the numbers of deleted values to later values.
pub(super) fn release(map: &mut Map, numbers: &[u64]) {
    if numbers.is_empty() {
        return;
    }
    let mut list = map.get(FREE_NUMBERS).unwrap_or_default();
    for number in numbers {
        if list.len() >= FULL_BYTES {
            break;
        }
        put_number(*number, &mut list);
    }
    map.set(FREE_NUMBERS, &list);
}
