//! A command from its bytes to its reply, and the end of leases.

use prost::Message;
use rkv_fsm::{Context, Events, Failure};
use rkv_kv_api::etcd::{LeaseGrantRequest, LeaseGrantResponse};
use rkv_kv_api::{Command, KeepAlive, KeptAlive, PutAll, Refusal, Reply, command, reply};

use crate::data::Write;
use crate::protocol::{failure, malformed};
use crate::{history, lease, txn, writes};

/// The most revisions that a log entry makes: one for the leases that have ended, and one for its command.
const REVISIONS_PER_ENTRY: u64 = 2;

/// What the changes of a command have in common.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Step {
    pub(crate) revision: u64,
    /// In the cluster's steady time.
    pub(crate) now_ms: u64,
    pub(crate) seed: u64,
}

/// After how much no further lease ends in a log entry. More wait for the next one, so that none takes long.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ExpiryLimits {
    pub(crate) keys: u64,
    pub(crate) leases: u64,
}

impl ExpiryLimits {
    pub(crate) const USUAL: Self = Self {
        keys: 100_000,
        leases: u64::MAX,
    };
}

/// Executes an encoded [`Command`], and returns the encoded [`Reply`].
pub(crate) fn execute(
    data: &mut impl Write,
    context: &Context,
    command: &[u8],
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

/// Ends the leases whose time is over. All their keys are deleted in one revision.
pub(crate) fn expire(
    data: &mut impl Write,
    now: &Context,
    limits: ExpiryLimits,
    events: &mut Events,
) {
    skip_lost_revisions(data, now);
    let before = data.head().revision;
    let changes = data.counts().history.changes;
    let mut leases = 0;
    while let Some((deadline_ms, id)) = data.next_deadline()
        && deadline_ms <= now.steady_ms
        && data.counts().history.changes - changes < limits.keys
        && leases < limits.leases
    {
        writes::revoke(data, before + 1, id).expect("a deadline has a lease");
        leases += 1;
    }
    end_step(data, before, events);
}

fn execute_kind(
    data: &mut impl Write,
    context: &Context,
    command: Command,
    events: &mut Events,
) -> Result<Option<reply::Kind>, Refusal> {
    let before = data.head().revision;
    let step = Step {
        revision: before + 1,
        now_ms: context.steady_ms,
        seed: context.seed,
    };
    let kind = run(data, step, command)?;
    end_step(data, before, events);
    Ok(kind)
}

/// If the state was set back, continues behind all revisions that clients can have seen, and forgets the
/// history, so that watches read the state again.
fn skip_lost_revisions(data: &mut impl Write, context: &Context) {
    let head = data.head_mut();
    if context.state_since > head.state_since {
        head.state_since = context.state_since;
        let seen = context.state_since.saturating_mul(REVISIONS_PER_ENTRY);
        head.revision = head.revision.max(seen);
        let revision = head.revision;
        data.compact(revision);
    }
}

/// Emits an event for each change since a revision, and limits the history.
fn end_step(data: &mut impl Write, before: u64, events: &mut Events) {
    if data.head().revision != before {
        data.visit_changed(before, |key| events.emit(key, Vec::new()));
        history::trim(data);
    }
}

fn run(
    data: &mut impl Write,
    step: Step,
    command: Command,
) -> Result<Option<reply::Kind>, Refusal> {
    use command::Kind;
    Ok(match command.kind.ok_or(Refusal::Malformed)? {
        Kind::Put(request) => Some(reply::Kind::Put(writes::put(data, step, &request)?)),
        Kind::DeleteRange(request) => Some(reply::Kind::DeleteRange(writes::delete(
            data, step, &request,
        )?)),
        Kind::Txn(request) => Some(reply::Kind::Txn(txn::execute(data, step, &request)?)),
        Kind::Add(request) => Some(reply::Kind::Add(writes::add(data, step, &request)?)),
        Kind::PutAll(PutAll { puts }) => {
            writes::put_all(data, step, &puts)?;
            None
        }
        Kind::Compact(request) => {
            let mut revision = history::past_revision(data, request.revision)?;
            // The newest revision keeps what it has deleted, and a full store takes no put that would end it.
            if revision == data.head().revision && data.is_nearly_full() {
                revision += 1;
                data.head_mut().revision = revision;
            }
            if revision == data.head().first {
                return Err(Refusal::Compacted);
            }
            data.compact(revision);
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
            writes::revoke(data, step.revision, request.id)?;
            None
        }
        Kind::KeepAlive(KeepAlive { ids }) => {
            let renew = |id| lease::renew(data, step.now_ms, id).unwrap_or_default();
            let ttls = ids.into_iter().map(renew).collect();
            Some(reply::Kind::KeepAlive(KeptAlive { ttls }))
        }
        Kind::LimitHistory(limits) if limits.changes > 0 => {
            data.head_mut().limits = limits;
            history::trim(data);
            None
        }
        Kind::LimitHistory(_) => return Err(Refusal::Malformed),
    })
}
