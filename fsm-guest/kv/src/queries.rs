//! Decodes a query, runs it, and encodes the answer.

use prost::Message;
use prost::bytes::Buf;
use rkv_fsm::{Context, Failure};
use rkv_kv_api::{Answer, LeasesAnswer, Query, Refusal, StatusAnswer, answer, query};

use crate::answer_size::MAX_ANSWER_BYTES;
use crate::data::Read;
use crate::protocol::{failure, malformed};
use crate::{lease, range, txn, watch};

/// Answers an encoded [`Query`] with an encoded [`Answer`].
pub(crate) fn answer(data: &impl Read, now: &Context, query: impl Buf) -> Result<Vec<u8>, Failure> {
    let query = Query::decode(query).map_err(|error| malformed(&error))?;
    let kind = Some(answer_kind(data, now.steady_ms, query).map_err(failure)?);
    let revision = data.head().revision as i64;
    Ok(Answer { revision, kind }.encode_to_vec())
}

fn answer_kind(data: &impl Read, now_ms: u64, query: Query) -> Result<answer::Kind, Refusal> {
    use query::Kind;
    let max_bytes = match usize::try_from(query.max_bytes) {
        Ok(1..MAX_ANSWER_BYTES) => query.max_bytes as usize,
        _ => MAX_ANSWER_BYTES,
    };
    Ok(match query.kind.ok_or(Refusal::Malformed)? {
        Kind::Range(request) => answer::Kind::Range(range::range(data, &request, max_bytes)?),
        Kind::Changes(request) => answer::Kind::Changes(watch::changes(data, &request, max_bytes)?),
        Kind::TimeToLive(request) => {
            answer::Kind::TimeToLive(lease::time_to_live(data, now_ms, &request)?)
        }
        Kind::Status(_) => answer::Kind::Status(status(data)),
        Kind::Txn(request) => answer::Kind::Txn(txn::read(data, &request)?),
        Kind::Leases(_) => answer::Kind::Leases(LeasesAnswer {
            ids: data.lease_ids().collect(),
        }),
    })
}

fn status(data: &impl Read) -> StatusAnswer {
    let (head, counts) = (data.head(), data.counts());
    StatusAnswer {
        compacted_revision: head.first as i64,
        keys: counts.keys,
        leases: counts.leases,
        changes: counts.history.changes,
        history_bytes: counts.history.bytes,
        history_limits: Some(head.limits),
    }
}
