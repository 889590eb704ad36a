//! The operations that set keys.

use std::borrow::Cow;

use rkv_kv_api::etcd::{PutRequest, PutResponse};
use rkv_kv_api::{Add, Added, Refusal};

use crate::change::Change;
use crate::data::{Step, Write};
use crate::key::Key;
use crate::lease;
use crate::record::{Meta, Record};

pub(crate) fn put<D: Write>(
    data: &mut D,
    step: Step,
    request: &PutRequest,
) -> Result<PutResponse, Refusal> {
    check_put(request)?;
    data.reclaim(&request.key);
    if request.lease != 0 && lease::live(data, request.lease).is_none() {
        return Err(Refusal::LeaseNotFound);
    }
    let before = data.get(&request.key).map(Cow::into_owned);
    let old = before.as_ref().map(Record::meta);
    if old.is_none() && (request.ignore_value || request.ignore_lease) {
        return Err(Refusal::KeyNotFound);
    }
    let lease = match old {
        Some(old) if request.ignore_lease => old.lease,
        _ if request.ttl != 0 => lease::grant(data, step, 0, request.ttl, true)?,
        _ => request.lease,
    };
    let meta = Meta {
        create_revision: old.map_or(step.revision, |old| old.create_revision),
        mod_revision: step.revision,
        version: old.map_or(1, |old| old.version + 1),
        lease,
    };
    let value = match &before {
        Some(before) if request.ignore_value => data.value(before),
        _ => Cow::Borrowed(&request.value[..]),
    };
    let after = data.new_record(meta, &value);
    let previous = before.as_ref().filter(|_| request.prev_kv);
    let prev_kv = previous.map(|record| data.to_kv(&request.key, record, false));
    let key = Key::from(request.key.as_slice());
    lease::move_key(data, &key, old.map_or(0, |old| old.lease), lease);
    data.set(&key, &after, before.is_none());
    note(data, step.revision, key, before, Some(after));
    Ok(PutResponse {
        header: None,
        prev_kv,
    })
}

/// Sets many keys, or none.
pub(crate) fn put_all(
    data: &mut impl Write,
    step: Step,
    puts: &[PutRequest],
) -> Result<(), Refusal> {
    let mut keys: Vec<&[u8]> = puts.iter().map(|put| &put.key[..]).collect();
    keys.sort_unstable();
    if keys.windows(2).any(|pair| pair[0] == pair[1]) {
        return Err(Refusal::DuplicateKey);
    }
    data.atomically(|data| {
        puts.iter()
            .try_for_each(|request| put(data, step, request).map(drop))
    })
}

pub(crate) fn add(data: &mut impl Write, step: Step, request: &Add) -> Result<Added, Refusal> {
    if request.key.is_empty() {
        return Err(Refusal::KeyNotProvided);
    }
    let before = data.get(&request.key);
    let number = match &before {
        Some(record) => std::str::from_utf8(&data.value(record))
            .ok()
            .and_then(|text| text.parse::<i64>().ok())
            .ok_or(Refusal::NotANumber)?,
        None => 0,
    };
    let value = number
        .checked_add(request.delta)
        .ok_or(Refusal::NotANumber)?;
    let sum = PutRequest {
        key: request.key.clone(),
        value: value.to_string().into_bytes(),
        ignore_lease: before.is_some(),
        ..PutRequest::default()
    };
    put(data, step, &sum)?;
    Ok(Added { value })
}

/// Records the change of a key: advances the revision, and appends the change to the history.
pub(crate) fn note<D: Write>(
    data: &mut D,
    revision: u64,
    key: Key,
    before: Option<D::Record>,
    after: Option<D::Record>,
) {
    data.head_mut().revision = revision;
    data.push(Change {
        revision,
        key,
        before,
        after,
    });
}

/// Validates the parts of a request that do not depend on the state.
pub(crate) fn check_put(request: &PutRequest) -> Result<(), Refusal> {
    if request.key.is_empty() {
        return Err(Refusal::KeyNotProvided);
    }
    if request.ignore_value && !request.value.is_empty() {
        return Err(Refusal::ValueProvided);
    }
    let names_lease = request.lease != 0 || request.ttl != 0;
    if (request.ignore_lease && names_lease) || (request.lease != 0 && request.ttl != 0) {
        return Err(Refusal::LeaseProvided);
    }
    Ok(())
}
