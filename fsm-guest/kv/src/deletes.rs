//! The operations that delete keys. One revision deletes a limited amount, so that a call fits into memory and
//! watches can read its changes. Larger ranges and leases are deleted in parts.

use std::borrow::Cow;

use rkv_kv_api::etcd::{DeleteRangeRequest, DeleteRangeResponse};
use rkv_kv_api::{DeletePart, DeletedPart, Refusal};

use crate::answer_size::AnswerSize;
use crate::data::{Lease, Read, Write};
use crate::key::Key;
use crate::key_range::KeyRange;
use crate::lease;
use crate::record::Record;
use crate::writes::note;

/// A range is read in pages of this many keys, so that its records are never all in memory. The keys of a full page are
/// [hidden](Write::hide) if possible.
const PAGE_KEYS: usize = 1_024;

/// The keys of a lease are either neighbours or scattered, which the first few of them show.
const EXPECTED_NEIGHBOURS: usize = 64;

/// What may still be deleted.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Allowance {
    pub(crate) keys: u64,
    pub(crate) key_bytes: u64,
}

impl Allowance {
    pub(crate) const REVISION: Self = Self {
        keys: Refusal::MAX_DELETED_KEYS,
        key_bytes: Refusal::MAX_DELETED_KEY_BYTES,
    };

    /// Much smaller than a revision, because other commands wait for each part.
    const PART: Self = Self {
        keys: 10_000,
        key_bytes: 2 << 20,
    };

    /// Counts a key, unless nothing is left. The last key may exceed the bytes, so that every key can be deleted.
    fn take(&mut self, key: &[u8]) -> bool {
        let is_allowed = self.keys > 0 && self.key_bytes > 0;
        self.keys = self.keys.saturating_sub(1);
        self.key_bytes = self.key_bytes.saturating_sub(key.len() as u64);
        is_allowed
    }
}

/// Deletes a key or a range. After a refusal the caller has to undo the changes.
pub(crate) fn delete<D: Write>(
    data: &mut D,
    revision: u64,
    request: &DeleteRangeRequest,
    left: &mut Allowance,
) -> Result<DeleteRangeResponse, Refusal> {
    let range = KeyRange::new(&request.key, &request.range_end)?;
    let mut response = DeleteRangeResponse::default();
    let mut size = AnswerSize::default();
    let mut start = Cow::Borrowed(range.start());
    loop {
        let page: Vec<(Key, D::Record)> = range
            .pairs_from(data, &start, PAGE_KEYS)
            .take(PAGE_KEYS)
            .map(|(key, record)| (Key::from(&*key), record.into_owned()))
            .collect();
        let next = page.get(PAGE_KEYS - 1);
        let next = next.map(|(last, _)| [last.as_bytes(), &[0]].concat());
        // Counting is much cheaper than deleting and undoing.
        let is_first_of_many = next.is_some() && response.deleted == 0;
        if is_first_of_many && data.count(&start, range.end(), left.keys + 1) > Some(left.keys) {
            return Err(Refusal::TooManyDeletes);
        }
        let is_hidden = next.is_some() && data.hide(&start, &page);
        for (key, record) in page {
            if !left.take(key.as_bytes()) {
                return Err(Refusal::TooManyDeletes);
            }
            response.deleted += 1;
            if request.prev_kv {
                size.add(key.as_bytes().len() + record.value_len())?;
                let previous = data.to_kv(key.as_bytes(), &record, false);
                response.prev_kvs.push(previous);
            }
            if is_hidden {
                note(data, revision, key, Some(record), None);
            } else {
                remove(data, revision, key, record);
            }
        }
        match next {
            Some(next) => start = Cow::Owned(next),
            None => return Ok(response),
        }
    }
}

pub(crate) fn delete_part<D: Write>(
    data: &mut D,
    revision: u64,
    request: &DeletePart,
) -> Result<DeletedPart, Refusal> {
    let range = KeyRange::new(&request.key, &request.range_end)?;
    let mut left = Allowance::PART;
    left.keys = left.keys.min(request.max_keys);
    let (mut part, mut next_key) = (Vec::new(), Vec::new());
    for (key, record) in range.pairs(&*data, left.keys as usize + 1) {
        if !left.take(&key) {
            next_key = key.into_owned();
            break;
        }
        if record.meta().mod_revision as i64 <= request.max_revision {
            part.push((Key::from(&*key), record.into_owned()));
        }
    }
    let deleted = part.len() as i64;
    for (key, record) in part {
        remove(data, revision, key, record);
    }
    Ok(DeletedPart { deleted, next_key })
}

fn remove<D: Write>(data: &mut D, revision: u64, key: Key, record: D::Record) {
    lease::move_key(data, &key, record.meta().lease, 0);
    data.remove(&key);
    note(data, revision, key, Some(record), None);
}

/// Removes a lease and deletes all its keys. A refusal has changed nothing.
pub(crate) fn revoke(
    data: &mut impl Write,
    revision: u64,
    id: i64,
    left: &mut Allowance,
) -> Result<(), Refusal> {
    let lease = lease::live(data, id).ok_or(Refusal::LeaseNotFound)?;
    let (keys, are_all) = first_keys(data, id, left);
    if !are_all {
        return Err(Refusal::TooManyDeletes);
    }
    remove_attached(data, revision, id, &keys);
    data.remove_lease(id, lease);
    Ok(())
}

/// Deletes some keys of a lease that is due, and with the last key the lease. Otherwise the lease stays as an ended
/// one, behind the other leases that are due.
pub(crate) fn revoke_part(
    data: &mut impl Write,
    revision: u64,
    (id, lease): (i64, Lease),
    now_ms: u64,
    mut left: Allowance,
) {
    let (keys, are_all) = first_keys(data, id, &mut left);
    remove_attached(data, revision, id, &keys);
    match are_all {
        true => data.remove_lease(id, lease),
        false => data.replace_lease(id, lease, lease.ended(now_ms)),
    }
}

/// The keys of a lease that fit into an allowance, and whether the lease has no others.
fn first_keys(data: &impl Write, id: i64, left: &mut Allowance) -> (Vec<Key>, bool) {
    let mut keys = Vec::new();
    for key in data.lease_keys(id) {
        if !left.take(key.as_bytes()) {
            return (keys, false);
        }
        keys.push(key);
    }
    (keys, true)
}

/// Deletes the first keys of a lease, which are given in order.
fn remove_attached<D: Write>(data: &mut D, revision: u64, id: i64, keys: &[Key]) {
    // Hidden pages that touch count as one range.
    let mut hidden_until = None;
    for keys in keys.chunks(PAGE_KEYS) {
        let start = (hidden_until.take()).unwrap_or_else(|| keys[0].as_bytes().to_vec());
        if let Some(page) = page_of(data, &start, keys)
            && data.hide(&start, &page)
        {
            hidden_until = keys.last().map(|last| [last.as_bytes(), &[0]].concat());
            for (key, record) in page {
                note(data, revision, key, Some(record), None);
            }
            continue;
        }
        for key in keys {
            data.detach(id, key);
            if let Some(before) = data.take(key) {
                note(data, revision, key.clone(), Some(before), None);
            }
        }
    }
}

/// The pairs of `keys`, if they are the full page that begins at `start`.
fn page_of<D: Read>(data: &D, start: &[u8], keys: &[Key]) -> Option<Vec<(Key, D::Record)>> {
    if keys.len() < PAGE_KEYS {
        return None;
    }
    let mut pairs = data.pairs(start, None, EXPECTED_NEIGHBOURS);
    let pair_of = |key: &Key| {
        let (_, record) = pairs
            .next()
            .filter(|(found, _)| **found == *key.as_bytes())?;
        Some((key.clone(), record.into_owned()))
    };
    keys.iter().map(pair_of).collect()
}
