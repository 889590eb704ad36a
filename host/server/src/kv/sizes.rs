//! Size limits for keys and values, shared by REST and etcd's API.

use rkv_kv_api::command::Kind;
use rkv_kv_api::etcd::{Operation, PutRequest, RequestOp, TxnRequest};
use rkv_types::config::{MAX_BATCH_KEYS, RequestLimits};

use super::Error;

/// Checks the keys and values that a command would write.
pub(super) fn check(kind: &Kind, limits: &RequestLimits) -> Result<(), Error> {
    match kind {
        Kind::Put(put) => check_put(put, limits),
        Kind::Add(add) => check_key(&add.key, limits),
        Kind::PutAll(all) => {
            let (count, limit) = (all.puts.len(), MAX_BATCH_KEYS);
            if count > limit {
                return Err(Error::TooManyKeys { count, limit });
            }
            all.puts.iter().try_for_each(|put| check_put(put, limits))
        }
        Kind::Txn(txn) => {
            check_all(&txn.success, limits).and_then(|()| check_all(&txn.failure, limits))
        }
        Kind::DeleteRange(_)
        | Kind::DeletePart(_)
        | Kind::EndLease(_)
        | Kind::Compact(_)
        | Kind::Grant(_)
        | Kind::Revoke(_)
        | Kind::KeepAlive(_)
        | Kind::LimitHistory(_) => Ok(()),
    }
}

/// Whether a command can make the state larger.
pub(super) fn can_grow(kind: &Kind) -> bool {
    match kind {
        Kind::Put(_) | Kind::PutAll(_) | Kind::Add(_) | Kind::Grant(_) => true,
        Kind::Txn(txn) => writes(txn),
        Kind::DeleteRange(_)
        | Kind::DeletePart(_)
        | Kind::EndLease(_)
        | Kind::Compact(_)
        | Kind::Revoke(_)
        | Kind::KeepAlive(_)
        | Kind::LimitHistory(_) => false,
    }
}

fn writes(txn: &TxnRequest) -> bool {
    let mut operations = txn.success.iter().chain(&txn.failure);
    operations.any(|operation| match &operation.request {
        Some(Operation::Put(_) | Operation::Add(_)) => true,
        Some(Operation::Txn(txn)) => writes(txn),
        Some(Operation::Range(_) | Operation::DeleteRange(_)) | None => false,
    })
}

fn check_all(operations: &[RequestOp], limits: &RequestLimits) -> Result<(), Error> {
    for operation in operations {
        match &operation.request {
            Some(Operation::Put(put)) => check_put(put, limits)?,
            Some(Operation::Add(add)) => check_key(&add.key, limits)?,
            Some(Operation::Txn(txn)) => {
                check_all(&txn.success, limits)?;
                check_all(&txn.failure, limits)?;
            }
            Some(Operation::Range(_) | Operation::DeleteRange(_)) | None => {}
        }
    }
    Ok(())
}

fn check_put(put: &PutRequest, limits: &RequestLimits) -> Result<(), Error> {
    check_key_size(&put.key, limits)?;
    check_size("the value", put.value.len(), limits.max_value_bytes)
}

pub(super) fn check_key(key: &[u8], limits: &RequestLimits) -> Result<(), Error> {
    if key.is_empty() {
        return Err(Error::EmptyKey);
    }
    check_key_size(key, limits)
}

/// Checks only the upper limit. The store itself refuses an empty key.
fn check_key_size(key: &[u8], limits: &RequestLimits) -> Result<(), Error> {
    check_size("the key", key.len(), limits.max_key_bytes)
}

fn check_size(what: &'static str, size: usize, limit: usize) -> Result<(), Error> {
    if size > limit {
        return Err(Error::TooLarge { what, limit });
    }
    Ok(())
}
