//! The locks.

use std::collections::{BTreeMap, BTreeSet};

use rkv_fsm::json::JsonMachine;
use rkv_fsm::{Context, Description, Events, Failure};
use serde::{Deserialize, Serialize};

use crate::lease::Lease;
use crate::{
    Acquire, Command, EventKind, Holder, LockEvent, Query, Release, Renew, Reply, failure,
};

const MAX_NAME_BYTES: usize = 256;
const MAX_TTL_MS: u64 = 24 * 60 * 60 * 1000;

/// All leases can expire in the same log entry, whose events are limited to 64 MiB. The events of this many locks
/// always fit.
const MAX_LOCKS: usize = 10_000;

/// All locks that are held.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(from = "Saved")]
pub struct Locks {
    leases: BTreeMap<String, Lease>,
    /// The expiry time and the lock of each lease, earliest first.
    #[serde(skip)]
    ends: BTreeSet<(u64, String)>,
}

impl Locks {
    fn acquire(
        &mut self,
        now: &Context,
        acquire: Acquire,
        events: &mut Events,
    ) -> Result<Reply, Failure> {
        let Acquire {
            lock,
            owner,
            ttl_ms,
        } = acquire;
        check_name("lock", &lock)?;
        check_name("owner", &owner)?;
        let ends_ms = end_of(now, ttl_ms)?;
        let token = match self.leases.get(&lock) {
            Some(lease) if lease.owner == owner => lease.token,
            Some(lease) => return Err(held(&lock, lease, now)),
            None if self.leases.len() >= MAX_LOCKS => {
                let message = format!("{MAX_LOCKS} locks are held, and no more are possible");
                return Err(refuse(failure::TOO_MANY, message));
            }
            None => now.index,
        };
        let lease = Lease {
            owner,
            token,
            ends_ms,
        };
        if token == now.index {
            emit(events, EventKind::Acquired, &lock, &lease);
        }
        self.put(lock, lease);
        Ok(Reply { token, ttl_ms })
    }

    fn renew(&mut self, now: &Context, renew: Renew) -> Result<Reply, Failure> {
        let Renew {
            lock,
            token,
            ttl_ms,
        } = renew;
        let ends_ms = end_of(now, ttl_ms)?;
        let lease = self.held_with(&lock, token)?.clone();
        self.put(lock, Lease { ends_ms, ..lease });
        Ok(Reply { token, ttl_ms })
    }

    fn release(&mut self, release: &Release, events: &mut Events) -> Result<Reply, Failure> {
        let Release { lock, token } = release;
        self.held_with(lock, *token)?;
        self.remove(lock, EventKind::Released, events);
        Ok(Reply {
            token: *token,
            ttl_ms: 0,
        })
    }

    /// The lease of a lock, if it has this token.
    fn held_with(&self, lock: &str, token: u64) -> Result<&Lease, Failure> {
        let lease = self.leases.get(lock).filter(|lease| lease.token == token);
        lease.ok_or_else(|| {
            let message = format!("lock {lock:?} is not held with token {token}, or no longer");
            refuse(failure::LOST, message)
        })
    }

    fn put(&mut self, lock: String, lease: Lease) {
        let end = (lease.ends_ms, lock.clone());
        if let Some(before) = self.leases.insert(lock.clone(), lease) {
            self.ends.remove(&(before.ends_ms, lock));
        }
        self.ends.insert(end);
    }

    fn remove(&mut self, lock: &str, event: EventKind, events: &mut Events) {
        if let Some((lock, lease)) = self.leases.remove_entry(lock) {
            emit(events, event, &lock, &lease);
            self.ends.remove(&(lease.ends_ms, lock));
        }
    }
}

impl JsonMachine for Locks {
    type Command = Command;
    type Reply = Reply;
    type Query = Query;
    type Answer = Option<Holder>;

    fn description() -> Description {
        Description {
            name: "lock".to_owned(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            schema: 1,
            reads_schemas: vec![1],
            protocols: vec!["rkv:lock@1".to_owned()],
        }
    }

    fn execute(
        &mut self,
        now: &Context,
        command: Command,
        events: &mut Events,
    ) -> Result<Reply, Failure> {
        match command {
            Command::Acquire(acquire) => self.acquire(now, acquire, events),
            Command::Renew(renew) => self.renew(now, renew),
            Command::Release(release) => self.release(&release, events),
        }
    }

    fn answer(&self, now: &Context, query: Query) -> Result<Option<Holder>, Failure> {
        let Query::Holder { lock } = query;
        Ok(self.leases.get(&lock).map(|lease| Holder {
            owner: lease.owner.clone(),
            token: lease.token,
            ttl_ms: lease.ttl_ms(now),
        }))
    }

    fn next_wake(&self) -> Option<u64> {
        self.ends.first().map(|(end, _)| *end)
    }

    /// Removes all expired leases. This runs before each command, so commands and queries never see an expired lease.
    fn wake(&mut self, now: &Context, events: &mut Events) {
        while let Some((end, lock)) = self.ends.first().cloned()
            && end <= now.steady_ms
        {
            self.remove(&lock, EventKind::Expired, events);
        }
    }
}

/// The contents of a snapshot.
#[derive(Deserialize)]
struct Saved {
    leases: BTreeMap<String, Lease>,
}

impl From<Saved> for Locks {
    fn from(Saved { leases }: Saved) -> Self {
        let ends = leases
            .iter()
            .map(|(lock, lease)| (lease.ends_ms, lock.clone()))
            .collect();
        Self { leases, ends }
    }
}

fn end_of(now: &Context, ttl_ms: u64) -> Result<u64, Failure> {
    if (1..=MAX_TTL_MS).contains(&ttl_ms) {
        Ok(now.steady_ms.saturating_add(ttl_ms))
    } else {
        let message = format!("a lease lasts from 1 to {MAX_TTL_MS} ms, not {ttl_ms}");
        Err(refuse(failure::BAD_TTL, message))
    }
}

fn check_name(what: &str, name: &str) -> Result<(), Failure> {
    if (1..=MAX_NAME_BYTES).contains(&name.len()) {
        Ok(())
    } else {
        let message = format!(
            "the {what} has 1 to {MAX_NAME_BYTES} bytes, not {}",
            name.len()
        );
        Err(refuse(failure::BAD_NAME, message))
    }
}

fn emit(events: &mut Events, event: EventKind, lock: &str, lease: &Lease) {
    let data = LockEvent {
        event,
        lock: lock.to_owned(),
        owner: lease.owner.clone(),
        token: lease.token,
    };
    events.emit_json(lock, &data);
}

fn held(lock: &str, lease: &Lease, now: &Context) -> Failure {
    let (owner, ttl_ms) = (&lease.owner, lease.ttl_ms(now));
    let message = format!("lock {lock:?} is held by {owner:?} for another {ttl_ms} ms");
    refuse(failure::HELD, message)
}

fn refuse(code: u32, message: String) -> Failure {
    Failure { code, message }
}
