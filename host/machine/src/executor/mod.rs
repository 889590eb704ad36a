//! Runs a state machine: applies entries, answers queries, and recovers from faults.
//!
//! Single-threaded, and returns what happened instead of publishing it. Long work, such as a rebuild, runs in
//! `block_in_place`, so that other tasks can continue on another thread.
//!
//! A command that traps fails by itself, as if it had never run ([`recovery`]). After an error that is specific
//! to this node, the node continues without a state ([`halt`]).

mod activation;
mod base;
mod commands;
mod halt;
mod host_entries;
mod machine;
mod recovery;
mod snapshots;

use std::collections::BTreeSet;
use std::slice;
use std::time::{Duration, Instant};

use bytes::Bytes;
use rkv_types::{Failure, LogIndex, TrapKind};
use rkv_wasm::Fault;
use rkv_wire::Entry;
use tokio::task::block_in_place;

use halt::Halt;
pub use halt::Quarantine;
pub(crate) use host_entries::change_auth;
pub(crate) use machine::{Applied, LeaderDigest, Machine};
pub(crate) use snapshots::{Frozen, SnapshotRead, Snapshots, Ticket};

use crate::modules::MachineParts;
use crate::recover::Recover;
use crate::state::{ApplyError, FsmError, HostState};

/// Why a query has no answer.
#[derive(Debug, Clone, thiserror::Error)]
pub enum QueryError {
    /// The state machine was closed, or a panic interrupted it.
    #[error("the state machine has stopped: {0}")]
    Stopped(String),
    /// This node's state must not be used, or does not exist. Other nodes may answer.
    #[error("the state of this node cannot be used: {0}")]
    Quarantined(String),
    /// No module is active.
    #[error("no module is active")]
    NoModule,
    /// The module refused the query.
    #[error("refused: {}", .0.message)]
    Refused(Failure),
    /// The query trapped.
    #[error("trapped: {0}")]
    Trapped(TrapKind),
}

/// An answer for each query, or an error for all of them.
pub type Answers = Result<Vec<Result<Bytes, QueryError>>, QueryError>;

/// A state machine with recovery from faults.
#[derive(Debug)]
pub(crate) struct Executor {
    pub(crate) machine: Machine,
    /// Why there is no state, if there is none.
    halted: Option<Halt>,
    /// The last recovery from a fault.
    recovery: Option<Recovery>,
    /// Entries that a replay can only apply after it has compacted the memory.
    tight: BTreeSet<LogIndex>,
}

/// A recovery from a fault of the module.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Recovery {
    /// The last entry of those that faulted.
    pub index: LogIndex,
    /// How long it took, with all entries that had to be applied again.
    pub took: Duration,
    /// Entries of the log that the next one would read again.
    pub repeated: u64,
}

impl Executor {
    pub(crate) fn new(parts: MachineParts, host: HostState) -> Self {
        Self {
            machine: Machine::new(parts, host),
            halted: None,
            recovery: None,
            tight: BTreeSet::new(),
        }
    }

    pub(crate) fn last_recovery(&self) -> Option<Recovery> {
        self.recovery
    }

    /// Applies a run of entries ([`runs`]) that follows the last entry applied. An error means that the node has
    /// to stop.
    pub(crate) fn apply(&mut self, run: &[Entry]) -> Result<Applied, FsmError> {
        let writer = &mut self.machine.previous_writer;
        if let Some(ended) = writer.take_if(|writer| writer.until().is_none()) {
            ended.finish()?;
        }
        self.skip_if_decided(run)?;
        let applied = match self.try_apply(run) {
            Err(ApplyError::Fault(fault)) => {
                let started = Instant::now();
                let recovered = block_in_place(|| self.recover(run, fault));
                self.recovery = run.last().map(|last| Recovery {
                    index: last.log_id.index,
                    took: started.elapsed(),
                    repeated: self.machine.entries_to_repeat(),
                });
                recovered
            }
            applied => applied.map_err(ApplyError::into_node_error),
        };
        match applied {
            Err(error) if !error.is_fatal() => {
                self.halt(error);
                Ok(self.follow(run)?.into())
            }
            applied => applied,
        }
    }

    fn step(&mut self, run: &[Entry]) -> Result<Applied, ApplyError> {
        match self.halted {
            None => self.machine.step(run),
            Some(_) => Ok(self.follow(run)?.into()),
        }
    }

    /// Runs queries of one caller on the present state. A query that traps fails by itself.
    pub(crate) fn query(&mut self, caller: Option<&str>, queries: &[&[u8]]) -> Answers {
        if let Some(halt) = &self.halted {
            return Err(QueryError::Quarantined(halt.quarantine.reason.clone()));
        }
        let result = self.machine.query(caller, queries);
        let refused_memory = |instance: &rkv_wasm::Instance| instance.memory_refused();
        // Even if the module handled a refused allocation, its state may differ from that of other nodes.
        let needs_rebuild = matches!(result, Err(ApplyError::Fault(_)))
            || self.machine.instance.as_ref().is_some_and(refused_memory);
        if needs_rebuild && let Err(error) = block_in_place(|| self.rebuild()) {
            // The state may be that of an earlier entry.
            let reason = error.to_string();
            self.halt(error);
            return Err(QueryError::Quarantined(reason));
        }
        let fault = match result {
            Ok(answers) => {
                let answers = answers.ok_or(QueryError::NoModule)?.into_iter();
                let answer = |answer: Result<Vec<u8>, Failure>| match answer {
                    Ok(bytes) => Ok(Bytes::from(bytes)),
                    Err(failure) => Err(QueryError::Refused(failure)),
                };
                return Ok(answers.map(answer).collect());
            }
            Err(ApplyError::Node(error)) => return Err(unavailable(error)),
            Err(ApplyError::Fault(fault)) => fault,
        };
        let machine = self.machine.parts.scope.label();
        tracing::warn!(machine, queries = queries.len(), %fault, "queries failed");
        if queries.len() > 1 {
            let mut answers = Vec::with_capacity(queries.len());
            for query in queries {
                answers.extend(self.query(caller, slice::from_ref(query))?);
            }
            return Ok(answers);
        }
        match fault {
            Fault::Trap(kind) => Ok(vec![Err(QueryError::Trapped(kind))]),
            Fault::Memory => Ok(vec![Err(QueryError::Trapped(TrapKind::OutOfMemory))]),
            fault => Err(unavailable(FsmError::Fault(fault.to_string()))),
        }
    }

    /// Whether the next call is probably short enough for a thread of the runtime.
    pub(crate) fn is_fast(&self) -> bool {
        self.machine.fuel.is_fast() && self.machine.parts.crashes.suspects().is_empty()
    }
}

fn unavailable(error: FsmError) -> QueryError {
    tracing::error!(%error, "the state machine cannot answer queries");
    QueryError::Quarantined(error.to_string())
}
