//! A node without a state follows the log, so that its cluster keeps its quorum, until it gets a state from a
//! snapshot or an activation.
//!
//! It runs no commands or queries. The host's state moves on, except for the effects of activations, whose
//! outcome is unknown here.

use rkv_types::{Crash, LogIndex};
use rkv_wire::{Activation, Entry, Proposal, Reply, StateSource, proposal_of};

use super::Executor;
use crate::state::{ApplyError, FsmError};

/// Why the state of a node must not be used.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Quarantine {
    /// One line for people.
    pub reason: String,
    /// Whether a peer's snapshot can help.
    pub repairable: bool,
    /// The entry at which the process crashed twice, if that is the reason.
    pub crash: Option<Crash>,
}

/// Why there is no state.
#[derive(Debug)]
pub(super) struct Halt {
    pub(super) quarantine: Quarantine,
    /// Whether another module may have been activated since. Only a snapshot can tell.
    passed_activation: bool,
}

impl Executor {
    /// Why there is no state, if there is none.
    pub(crate) fn halted(&self) -> Option<&Quarantine> {
        self.halted.as_ref().map(|halt| &halt.quarantine)
    }

    /// Continues without a state.
    pub(super) fn halt(&mut self, error: FsmError) {
        let machine = self.machine.parts.scope.label();
        tracing::error!(machine, %error, "the state machine has halted: this node follows the log without a state");
        self.halted = Some(Halt {
            quarantine: Quarantine {
                reason: error.to_string(),
                repairable: !matches!(
                    error,
                    FsmError::Fingerprint { .. } | FsmError::OldBuild { .. }
                ),
                crash: match error {
                    FsmError::Crashed(crash) => Some(crash),
                    _ => None,
                },
            },
            passed_activation: false,
        });
        self.machine.replace_instance(None);
    }

    /// Applies consecutive entries without a state.
    pub(super) fn follow(&mut self, run: &[Entry]) -> Result<Vec<Reply>, FsmError> {
        let mut replies = Vec::with_capacity(run.len());
        for entry in run {
            let host = &mut self.machine.host;
            let reply = match proposal_of(entry) {
                Some(Proposal::Activate(activation)) => {
                    self.try_to_resume(activation, entry.log_id.index)?
                }
                Some(Proposal::Command(command)) => {
                    host.cluster.time.advance(command.time());
                    host.fsm.commands += 1;
                    None
                }
                _ => match self.machine.step_bookkeeping(entry) {
                    // The node is halted already, and a newer build will apply the entry.
                    Err(FsmError::OldBuild { .. }) => Some(Reply::Done),
                    reply => Some(reply?),
                },
            };
            let unapplied = || {
                let reason = self.halted().map(|quarantine| quarantine.reason.clone());
                Reply::Unapplied(reason.unwrap_or_default())
            };
            replies.push(reply.unwrap_or_else(unapplied));
        }
        if let Some(last) = run.last() {
            self.machine.host.applied = Some(last.log_id);
        }
        Ok(replies)
    }

    /// Activates a module if that does not depend on the missing state. `None` if this node cannot tell the
    /// outcome.
    fn try_to_resume(
        &mut self,
        activation: &Activation,
        index: LogIndex,
    ) -> Result<Option<Reply>, FsmError> {
        let passed_activation = self
            .halted
            .as_ref()
            .is_some_and(|halt| halt.passed_activation);
        let can_resume = match activation.state {
            StateSource::Snapshot(_) => !passed_activation,
            StateSource::Reset => !activation.keep_previous,
            StateSource::Migrate | StateSource::Previous => false,
        };
        if can_resume {
            match self.machine.activate(activation, index) {
                Ok(reply) => {
                    if matches!(reply, Reply::Activated { .. }) {
                        tracing::info!(index, "the state machine has a state again");
                        self.halted = None;
                        self.machine.host.fsm.fold(index, &reply, &[]);
                    }
                    return Ok(Some(reply));
                }
                Err(ApplyError::Node(error)) if error.is_fatal() => return Err(error),
                Err(error) => {
                    let error = error.into_node_error();
                    tracing::error!(%error, "cannot activate the module: still without a state");
                }
            }
        }
        if let Some(halt) = &mut self.halted {
            halt.passed_activation = true;
        }
        Ok(None)
    }
}
