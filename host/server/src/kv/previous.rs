//! Lists the keys of the store's rollback state. The module of that state answers, so any store works.

use std::collections::BTreeMap;

use rkv_kv_api::etcd::{KeyValue, LeaseTimeToLiveRequest};
use rkv_kv_api::{Message, Query, answer, query};
use rkv_raft::ReadError;
use rkv_trial::RollbackReader;

use super::{Error, Page, Range, decode, limited};

/// The size at which the module ends a page, in bytes.
const PAGE_BYTES: u64 = 1 << 20;

/// Reads the first page of `range`, and the seconds that the leases of its keys have left. An expired lease is missing. Blocks.
pub(crate) fn previous_page(
    reader: &mut RollbackReader,
    range: &Range,
) -> Result<(Page, BTreeMap<i64, i64>), Error> {
    let request = limited(query::Kind::Range(range.request()), PAGE_BYTES);
    let (revision, answer::Kind::Range(response)) =
        ask(reader, &request)?.ok_or(Error::BrokenModule)?
    else {
        return Err(Error::BrokenModule);
    };
    let mut leases = BTreeMap::new();
    for &KeyValue { lease: id, .. } in &response.kvs {
        if id != 0 && !leases.contains_key(&id) {
            let request = query::Kind::TimeToLive(LeaseTimeToLiveRequest { id, keys: false });
            let ttl = match ask(reader, &request.into())? {
                Some((_, answer::Kind::TimeToLive(lease))) => lease.ttl,
                _ => -1,
            };
            leases.insert(id, ttl);
        }
    }
    leases.retain(|_, ttl| *ttl >= 0);
    Ok((range.page(revision, response), leases))
}

/// `None` if the module refuses the query, or traps.
fn ask(reader: &mut RollbackReader, query: &Query) -> Result<Option<(i64, answer::Kind)>, Error> {
    let answers = reader.query(&[&query.encode_to_vec()]);
    let mut answers = answers.map_err(|error| ReadError::Quarantined(error.to_string()))?;
    let answer = answers.pop().and_then(Result::ok);
    answer.map(|bytes| decode(bytes.into())).transpose()
}
