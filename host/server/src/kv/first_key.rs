//! Finds the key by which `rkv top` counts a message for the store. The key is empty if the message has none.

use rkv_kv_api::etcd::{Operation, TxnRequest};
use rkv_kv_api::{command, query};

pub(super) fn of_command(kind: &command::Kind) -> &[u8] {
    match kind {
        command::Kind::Put(put) => &put.key,
        command::Kind::PutAll(all) => all.puts.first().map_or(&[], |put| &put.key),
        command::Kind::Add(add) => &add.key,
        command::Kind::DeleteRange(delete) => of_range(&delete.key),
        command::Kind::DeletePart(part) => of_range(&part.key),
        command::Kind::Txn(txn) => of_txn(txn),
        _ => &[],
    }
}

pub(super) fn of_query(kind: &query::Kind) -> &[u8] {
    match kind {
        query::Kind::Range(range) => of_range(&range.key),
        query::Kind::Changes(changes) => of_range(&changes.key),
        query::Kind::Txn(txn) => of_txn(txn),
        _ => &[],
    }
}

/// The range of all keys begins at `[0]`, and has no prefix.
fn of_range(start: &[u8]) -> &[u8] {
    if start == [0] { &[] } else { start }
}

fn of_txn(txn: &TxnRequest) -> &[u8] {
    if let Some(compare) = txn.compare.first() {
        return of_range(&compare.key);
    }
    // Without a comparison, only `success` runs.
    match txn.success.first().and_then(|first| first.request.as_ref()) {
        Some(Operation::Range(range)) => of_range(&range.key),
        Some(Operation::Put(put)) => &put.key,
        Some(Operation::DeleteRange(delete)) => of_range(&delete.key),
        Some(Operation::Txn(txn)) => of_txn(txn),
        Some(Operation::Add(add)) => &add.key,
        None => &[],
    }
}

#[cfg(test)]
mod tests {
    use rkv_kv_api::etcd::{Compare, PutRequest, RangeRequest, RequestOp};

    use super::*;

    #[test]
    fn a_transaction_is_attributed_to_the_key_of_its_first_compare_or_else_first_operation() {
        let put = PutRequest {
            key: b"written".to_vec(),
            ..PutRequest::default()
        };
        let mut txn = TxnRequest {
            success: vec![RequestOp {
                request: Some(Operation::Put(put)),
            }],
            ..TxnRequest::default()
        };
        assert_eq!(of_txn(&txn), b"written");
        txn.compare.push(Compare {
            key: b"compared".to_vec(),
            ..Compare::default()
        });
        assert_eq!(of_txn(&txn), b"compared");
    }

    #[test]
    fn a_read_of_all_keys_is_attributed_to_the_empty_prefix() {
        let all = RangeRequest {
            key: vec![0],
            range_end: vec![0],
            ..RangeRequest::default()
        };
        assert_eq!(of_query(&query::Kind::Range(all)), b"");
    }
}
