//! The queries that a plain module has answered on this node, which a dry run asks again.
//!
//! So does the instance that proves a snapshot: if it answers differently, the snapshot lacks a part of the state.

use std::collections::VecDeque;

use prost::Message;
use rkv_types::{LogIndex, TrapKind};
use rkv_wasm::{Context, Fault, Instance};
use sha2::{Digest, Sha256};

use super::{Machine, MachineContext};
use crate::error::MachineError;
use crate::meta::ActiveModule;

const MAX_QUERIES: usize = 100;

/// A larger query is not kept.
const MAX_QUERY_BYTES: usize = 4 << 10;

/// No further query is asked for a snapshot after this much fuel, about 0.1 s, because commands wait meanwhile.
const MAX_FUEL: u64 = 100_000_000;

#[derive(Debug, Clone)]
pub(crate) struct RecentQuery {
    pub(crate) caller: Option<String>,
    pub(crate) bytes: Vec<u8>,
}

/// The newest different queries.
#[derive(Debug, Default)]
pub(crate) struct RecentQueries(VecDeque<RecentQuery>);

impl RecentQueries {
    pub(super) fn add(&mut self, caller: Option<&str>, bytes: &[u8]) {
        if bytes.len() > MAX_QUERY_BYTES || self.0.iter().any(|query| query.bytes == bytes) {
            return;
        }
        self.0.truncate(MAX_QUERIES - 1);
        self.0.push_front(RecentQuery {
            caller: caller.map(str::to_owned),
            bytes: bytes.to_vec(),
        });
    }

    /// Newest first.
    pub(crate) fn to_vec(&self) -> Vec<RecentQuery> {
        self.0.iter().cloned().collect()
    }
}

/// A query that has shown a snapshot to be incomplete. It outlasts a restart, or the next snapshot would count after all.
#[derive(Clone, PartialEq, Message)]
struct TellingQuery {
    #[prost(uint64, tag = "1")]
    activation: LogIndex,
    #[prost(string, optional, tag = "2")]
    caller: Option<String>,
    #[prost(bytes = "vec", tag = "3")]
    bytes: Vec<u8>,
}

/// Queries with the hashes of a memory machine's answers at one moment.
#[derive(Debug, Default)]
pub(crate) struct Answered {
    now: Context,
    answers: Vec<(RecentQuery, [u8; 32])>,
}

impl RecentQuery {
    /// The hash of the answer. Logs nothing.
    fn ask(&self, instance: &mut Instance, now: Context) -> Result<[u8; 32], Fault> {
        instance.set_muted(true);
        let answers = instance.query_as(self.caller.as_deref(), now, &[&self.bytes]);
        instance.set_muted(false);
        let mut hash = Sha256::new();
        for answer in answers? {
            hash.update([u8::from(answer.is_ok())]);
            hash.update(answer.unwrap_or_else(|failure| failure.message.into_bytes()));
        }
        Ok(hash.finalize().into())
    }
}

impl Machine {
    /// Asks a memory machine the recent queries again, newest first.
    pub(super) fn answer_recent_queries(&mut self) -> Result<Answered, MachineError> {
        if self.state.is_none() || self.meta.is_stored() {
            return Ok(Answered::default());
        }
        let note = self.context.catalog.stores.folders.note(self.context.since);
        let telling = note.and_then(|note| TellingQuery::decode(&note[..]).ok());
        let telling = telling.filter(|query| query.activation == self.meta.active_since());
        let telling =
            telling.map(|TellingQuery { caller, bytes, .. }| RecentQuery { caller, bytes });
        let (mut answered, mut fuel) = (Answered::default(), 0);
        for query in telling.into_iter().chain(self.recent_queries.to_vec()) {
            answered.now = self.query_context(0)?;
            let memory = self.state.as_mut().and_then(|state| state.memory());
            let Some(memory) = memory.filter(|_| fuel < MAX_FUEL) else {
                break;
            };
            let answer = memory.with_instance(|instance| {
                let before = instance.fuel_burnt();
                let answer = query.ask(instance, answered.now);
                fuel += instance.fuel_burnt() - before;
                answer
            })?;
            let Ok(hash) = answer else {
                // Each trap costs a rebuild.
                let RecentQueries(recent) = &mut self.recent_queries;
                recent.retain(|recent| recent.bytes != query.bytes);
                break;
            };
            answered.answers.push((query, hash));
        }
        Ok(answered)
    }
}

impl Answered {
    /// Fails unless `restored`, an instance of `active` that has read the snapshot of that moment, gives the same answers.
    pub(crate) fn compare(
        &self,
        restored: &mut Instance,
        context: &MachineContext,
        active: &ActiveModule,
    ) -> Result<(), MachineError> {
        for (query, expected) in &self.answers {
            match query.ask(restored, self.now) {
                Ok(hash) if hash == *expected => continue,
                // This instance lacks the caches of the live one.
                Err(Fault::Trap(TrapKind::OutOfFuel) | Fault::Memory) => break,
                Err(fault @ (Fault::Node(_) | Fault::Poisoned)) => {
                    return Err(MachineError::Fault(fault.to_string()));
                }
                Ok(_) | Err(Fault::Trap(_)) => {}
            }
            let telling = TellingQuery {
                activation: active.since,
                caller: query.caller.clone(),
                bytes: query.bytes.clone(),
            };
            let (folders, module) = (&context.catalog.stores.folders, active.module);
            if let Err(error) = folders.set_note(context.since, &telling.encode_to_vec()) {
                tracing::warn!(%error, "cannot record which query has shown a snapshot to be incomplete");
            }
            let shown = query.bytes[..query.bytes.len().min(200)].escape_ascii();
            let text =
                format!("this query has another answer after a snapshot is restored: {shown}");
            let setup = context.setup_of(active)?;
            setup.module.messages().add(module, "warn", &text);
            return Err(MachineError::Incomplete { module });
        }
        Ok(())
    }
}
