//! Validates a transaction without reading the state.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use rkv_kv_api::Refusal;
use rkv_kv_api::etcd::{Operation, RequestOp, TxnRequest};

use crate::key_range::KeyRange;
use crate::range::check_range;
use crate::writes::check_put;

/// Checks both branches before anything is compared: each operation by itself, their number, and that no key
/// would be written twice.
pub(crate) fn check(request: &TxnRequest) -> Result<(), Refusal> {
    check_operations(request, Refusal::MAX_TXN_OPS)?;
    writes(&request.success)?;
    writes(&request.failure)?;
    Ok(())
}

/// `max` is how many operations a list may have.
fn check_operations(request: &TxnRequest, max: usize) -> Result<(), Refusal> {
    let lengths = [
        request.compare.len(),
        request.success.len(),
        request.failure.len(),
    ];
    let most = lengths.into_iter().max().unwrap_or_default();
    let left = max.checked_sub(most).ok_or(Refusal::TooManyOps)?;
    if request.compare.iter().any(|compare| compare.key.is_empty()) {
        return Err(Refusal::KeyNotProvided);
    }
    for operation in request.success.iter().chain(&request.failure) {
        match operation.request.as_ref().ok_or(Refusal::KeyNotFound)? {
            Operation::Txn(request) => check_operations(request, left)?,
            Operation::Range(request) => check_range(request)?,
            Operation::Put(request) => check_put(request)?,
            Operation::DeleteRange(request) if request.key.is_empty() => {
                return Err(Refusal::KeyNotProvided);
            }
            Operation::DeleteRange(_) | Operation::Add(_) => {}
        }
    }
    Ok(())
}

/// The keys that a list of operations may write.
#[derive(Debug, Default)]
struct Writes {
    puts: BTreeSet<Vec<u8>>,
    /// Disjoint deleted ranges, from the first key to the exclusive end. `None` is an unbounded end.
    deletes: BTreeMap<Vec<u8>, Option<Vec<u8>>>,
}

fn writes(operations: &[RequestOp]) -> Result<Writes, Refusal> {
    let mut all = Writes::default();
    for operation in operations {
        match operation.request.as_ref().ok_or(Refusal::KeyNotFound)? {
            Operation::Range(_) => {}
            Operation::Put(request) => all.put(&request.key)?,
            Operation::Add(request) => all.put(&request.key)?,
            Operation::DeleteRange(request) => {
                let range = KeyRange::new(&request.key, &request.range_end)?;
                let (start, end) = range.interval();
                all.delete(start, end)?;
            }
            Operation::Txn(request) => {
                // Only one of the branches is executed, so they may write the same keys.
                let (mut nested, other) = (writes(&request.success)?, writes(&request.failure)?);
                nested.puts.extend(other.puts);
                for (start, end) in other.deletes {
                    nested.join(start, end);
                }
                if nested.puts.iter().any(|key| all.has(key)) {
                    return Err(Refusal::DuplicateKey);
                }
                for (start, end) in nested.deletes {
                    all.delete(start, end)?;
                }
                all.puts.extend(nested.puts);
            }
        }
    }
    Ok(all)
}

impl Writes {
    fn has(&self, key: &[u8]) -> bool {
        let deleted = self
            .deletes
            .range::<[u8], _>((Bound::Unbounded, Bound::Included(key)))
            .next_back();
        let is_deleted =
            deleted.is_some_and(|(_, end)| end.as_ref().is_none_or(|end| key < &end[..]));
        is_deleted || self.puts.contains(key)
    }

    fn put(&mut self, key: &[u8]) -> Result<(), Refusal> {
        if key.is_empty() {
            return Err(Refusal::KeyNotProvided);
        }
        if self.has(key) {
            return Err(Refusal::DuplicateKey);
        }
        self.puts.insert(key.to_vec());
        Ok(())
    }

    fn delete(&mut self, start: Vec<u8>, end: Option<Vec<u8>>) -> Result<(), Refusal> {
        let mut puts = self.puts.range(start.clone()..);
        let is_put = puts
            .next()
            .is_some_and(|key| end.as_ref().is_none_or(|end| key < end));
        if is_put {
            return Err(Refusal::DuplicateKey);
        }
        self.join(start, end);
        Ok(())
    }

    /// Adds a deleted range, and merges it with the ranges that overlap it.
    fn join(&mut self, mut start: Vec<u8>, mut end: Option<Vec<u8>>) {
        if end.as_ref().is_some_and(|end| *end <= start) {
            return;
        }
        if let Some((first, its_end)) = self.deletes.range(..=start.clone()).next_back()
            && its_end.as_ref().is_none_or(|its_end| *its_end >= start)
        {
            start = first.clone();
        }
        while let Some((next, its_end)) = self.deletes.range(start.clone()..).next()
            && end.as_ref().is_none_or(|end| next <= end)
        {
            end = match (end, its_end) {
                (Some(end), Some(its_end)) => Some(end.max(its_end.clone())),
                _ => None,
            };
            let next = next.clone();
            self.deletes.remove(&next);
        }
        self.deletes.insert(start, end);
    }
}
