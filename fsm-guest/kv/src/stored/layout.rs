//! The keys of the map. Numbers in keys have eight bytes, the highest first; those in values are varints.
//!
//! | key | value |
//! | --- | --- |
//! | `G` | the ranges of [hidden](super::hidden) keys |
//! | `H` | the [header](super::header) |
//! | `c`, revision, number of the last change | a [block](super::blocks) of the history |
//! | `d`, deadline, lease | empty |
//! | `f` | [numbers](super::numbers) that no large value has any more |
//! | `k`, key | its [record](super::record) |
//! | `l`, lease | TTL, deadline, whether it is of a key |
//! | `m`, lease, key | empty: the key is attached to the lease |
//! | `r`, key | empty: the key exists, although it is in a hidden range |
//! | `t`, key | only during a restore: a record that a later change replaces |
//! | `v`, number | a large value |
//! | `x`, anything | never used by the store: [reserved](super::StoredStore::WRAPPER_PREFIX) for a module that wraps it |
//! | 0xff, anything | never used by the store: the host keeps the private pairs of rules there |

use rkv_fsm::stored::Span;

use crate::change::Place;
use crate::data::Lease;
use crate::varint::{put_number, take_number};

pub(super) const HIDDEN: &[u8] = b"G";
pub(super) const HEADER: &[u8] = b"H";
pub(super) const FREE_NUMBERS: &[u8] = b"f";
const BLOCKS: u8 = b'c';
const DEADLINES: u8 = b'd';
pub(super) const KEYS: u8 = b'k';
const LEASES: u8 = b'l';
const MEMBERS: u8 = b'm';
pub(super) const REVIVED: u8 = b'r';
pub(super) const NOTES: u8 = b't';
const VALUES: u8 = b'v';

const SIGN: u64 = 1 << 63;

/// A key of one number.
type Short = [u8; 9];
/// A key of two numbers.
type Long = [u8; 17];

fn short(table: u8, number: u64) -> Short {
    let mut key = [table; 9];
    key[1..].copy_from_slice(&number.to_be_bytes());
    key
}

fn long(table: u8, first: u64, second: u64) -> Long {
    let mut key = [table; 17];
    key[1..9].copy_from_slice(&first.to_be_bytes());
    key[9..].copy_from_slice(&second.to_be_bytes());
    key
}

fn number_at(key: &[u8], index: usize) -> u64 {
    let (numbers, _) = key[1..].as_chunks();
    u64::from_be_bytes(numbers[index])
}

/// Keeps the order of ids, which can be negative.
fn unsigned(id: i64) -> u64 {
    id as u64 ^ SIGN
}

fn signed(number: u64) -> i64 {
    (number ^ SIGN) as i64
}

/// The rest of a table, from one of its keys on.
pub(super) fn rest_of_table(key: &[u8]) -> Span {
    Span::between(key, [key[0] + 1])
}

pub(super) fn named(table: u8, key: &[u8]) -> Vec<u8> {
    let mut named = Vec::with_capacity(1 + key.len());
    named.push(table);
    named.extend_from_slice(key);
    named
}

/// Passes the map's key for a key of the store to `work`. Most keys need no allocation.
#[inline]
pub(super) fn with_key<T>(key: &[u8], work: impl FnOnce(&[u8]) -> T) -> T {
    match [KEYS; 128].get_mut(..=key.len()) {
        Some(named) => {
            named[1..].copy_from_slice(key);
            work(named)
        }
        None => work(&named(KEYS, key)),
    }
}

pub(super) fn keys(start: &[u8], end: Option<&[u8]>) -> Span {
    let end = end.map_or_else(|| vec![KEYS + 1], |end| named(KEYS, end));
    Span::between(named(KEYS, start), end)
}

pub(super) fn revived(start: &[u8], end: &[u8]) -> Span {
    Span::between(named(REVIVED, start), named(REVIVED, end))
}

pub(super) fn value(number: u64) -> Short {
    short(VALUES, number)
}

pub(super) fn block(place: Place) -> Long {
    long(BLOCKS, place.revision, place.number)
}

pub(super) fn place_of_block(key: &[u8]) -> Place {
    Place {
        revision: number_at(key, 0),
        number: number_at(key, 1),
    }
}

pub(super) fn deadline((deadline_ms, id): (u64, i64)) -> Long {
    long(DEADLINES, deadline_ms, unsigned(id))
}

pub(super) fn deadline_of(key: &[u8]) -> (u64, i64) {
    (number_at(key, 0), signed(number_at(key, 1)))
}

pub(super) fn lease(id: i64) -> Short {
    short(LEASES, unsigned(id))
}

pub(super) fn id_of_lease(key: &[u8]) -> i64 {
    signed(number_at(key, 0))
}

pub(super) fn member(id: i64, key: &[u8]) -> Vec<u8> {
    [&short(MEMBERS, unsigned(id)), key].concat()
}

pub(super) fn members(id: i64) -> Span {
    Span::prefix(member(id, &[]))
}

pub(super) fn key_of_member(member: &[u8]) -> &[u8] {
    &member[size_of::<Short>()..]
}

pub(super) fn encode_lease(lease: Lease) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(24);
    for number in [
        lease.ttl_seconds as u64,
        lease.deadline_ms,
        lease.is_of_key.into(),
    ] {
        put_number(number, &mut bytes);
    }
    bytes
}

pub(super) fn decode_lease(mut bytes: &[u8]) -> Lease {
    Lease {
        ttl_seconds: take_number(&mut bytes) as i64,
        deadline_ms: take_number(&mut bytes),
        is_of_key: take_number(&mut bytes) != 0,
    }
}
