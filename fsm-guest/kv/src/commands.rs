//! Decodes a command, executes it, and encodes the reply.

use prost::Message;
use prost::bytes::Buf;
use rkv_fsm::{Context, Events, Failure};
use rkv_kv_api::etcd::{LeaseGrantRequest, LeaseGrantResponse};
use rkv_kv_api::snapshot::revision_after_loss;
use rkv_kv_api::{Command, KeepAlive, KeptAlive, PutAll, Refusal, Reply, command, reply};

use crate::data::{Read, Step, Write};
use crate::deletes::{self, Allowance};
use crate::expiry::{LEASE_WORK, key_work};
use crate::protocol::{failure, malformed};
use crate::{history, lease, txn, writes};

/// Executes an encoded [`Command`], and returns the encoded [`Reply`].
pub(crate) fn execute(
    data: &mut impl Write,
    context: &Context,
    command: impl Buf,
    events: &mut Events,
) -> Result<Vec<u8>, Failure> {
    let command = Command::decode(command).map_err(|error| malformed(&error))?;
    let kind = if context.state_since > data.head().state_since {
        data.atomically(|data| {
            skip_lost_revisions(data, context);
            execute_kind(data, context, command, events)
        })
    } else {
        execute_kind(data, context, command, events)
    };
    let kind = kind.map_err(failure)?;
    let revision = data.head().revision as i64;
    Ok(Reply { revision, kind }.encode_to_vec())
}

fn execute_kind(
    data: &mut impl Write,
    context: &Context,
    command: Command,
    events: &mut Events,
) -> Result<Option<reply::Kind>, Refusal> {
    let start = Start::of(data, context);
    let step = Step {
        revision: start.revision + 1,
        now_ms: context.steady_ms,
        seed: context.seed,
    };
    let kind = run(data, step, command)?;
    // Each key may have a lease of its own, so expiry keeps up with any rate of writes.
    let (keys, bytes) = end_step(data, start, events);
    let work = LEASE_WORK * keys.max(1) + key_work(keys, bytes);
    data.head_mut().expiry.pay(work);
    Ok(kind)
}

/// After a reset, a rollback or a restore, skips all revisions that clients may have seen before, and discards the
/// history, so that watches must read the state again.
pub(crate) fn skip_lost_revisions(data: &mut impl Write, context: &Context) {
    let head = data.head_mut();
    if context.state_since > head.state_since {
        head.state_since = context.state_since;
        head.revision = revision_after_loss(head.revision, context.state_since);
        let revision = head.revision;
        data.compact(revision);
    }
}

/// The store at the beginning of a call.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Start {
    pub(crate) revision: u64,
    keys: u64,
    now_ms: u64,
}

impl Start {
    pub(crate) fn of(data: &impl Read, now: &Context) -> Self {
        Self {
            revision: data.head().revision,
            keys: data.counts().keys,
            now_ms: now.steady_ms,
        }
    }
}

/// Emits an event for each change of a call, and limits the history. Returns the number and the bytes of the changed keys.
pub(crate) fn end_step(data: &mut impl Write, start: Start, events: &mut Events) -> (u64, u64) {
    let (mut keys, mut bytes) = (0, 0);
    if data.head().revision != start.revision {
        data.visit_changed(start.revision, |key| {
            (keys, bytes) = (keys + 1, bytes + key.len() as u64);
            events.emit(key, Vec::new());
        });
        let deleted = start.keys.saturating_sub(data.counts().keys);
        history::note_deleted(data, deleted, start.now_ms);
        history::trim(data, start.now_ms);
    }
    (keys, bytes)
}

fn run<D: Write>(
    data: &mut D,
    step: Step,
    command: Command,
) -> Result<Option<reply::Kind>, Refusal> {
    use command::Kind;
    let mut left = Allowance::REVISION;
    Ok(match command.kind.ok_or(Refusal::Malformed)? {
        Kind::Put(request) => Some(reply::Kind::Put(writes::put(data, step, &request)?)),
        Kind::DeleteRange(request) => {
            let mut delete =
                |data: &mut D| deletes::delete(data, step.revision, &request, &mut left);
            // The heap pays for `atomically` with copies, and a single key is never refused halfway.
            Some(reply::Kind::DeleteRange(
                match request.range_end.is_empty() {
                    true => delete(data)?,
                    false => data.atomically(delete)?,
                },
            ))
        }
        Kind::DeletePart(request) => {
            let part = deletes::delete_part(data, step.revision, &request)?;
            Some(reply::Kind::DeletePart(part))
        }
        Kind::Txn(request) => Some(reply::Kind::Txn(txn::execute(data, step, &request)?)),
        Kind::Add(request) => Some(reply::Kind::Add(writes::add(data, step, &request)?)),
        Kind::PutAll(PutAll { puts }) => {
            writes::put_all(data, step, &puts)?;
            None
        }
        Kind::Compact(request) => {
            history::compact(data, request.revision)?;
            None
        }
        Kind::Grant(LeaseGrantRequest { id, ttl }) => {
            let id = lease::grant(data, step, id, ttl, false)?;
            Some(reply::Kind::Grant(LeaseGrantResponse {
                id,
                ttl,
                ..LeaseGrantResponse::default()
            }))
        }
        Kind::Revoke(request) => {
            deletes::revoke(data, step.revision, request.id, &mut left)?;
            None
        }
        Kind::EndLease(request) => {
            lease::end(data, step.now_ms, request)?;
            None
        }
        Kind::KeepAlive(KeepAlive { ids }) => {
            let renew = |id| lease::renew(data, step.now_ms, id).unwrap_or_default();
            let ttls = ids.into_iter().map(renew).collect();
            Some(reply::Kind::KeepAlive(KeptAlive { ttls }))
        }
        Kind::LimitHistory(limits) if limits.changes > 0 => {
            let head = data.head_mut();
            (head.limits, head.grace_until_ms) = (limits, 0);
            history::trim(data, step.now_ms);
            None
        }
        Kind::LimitHistory(_) => return Err(Refusal::Malformed),
    })
}
