//! Halted machines. A halted machine has no state, but still follows the log so that the cluster keeps its quorum. It
//! resumes when a snapshot or an activation gives it a state.
//!
//! A halted machine runs no commands or queries. Its metadata still advances, but lacks the effects of activations
//! whose outcome this node cannot compute.

use rkv_types::{Crash, LogIndex};
use rkv_wire::{Activation, Proposal, Reply, StateSource};

use super::Machine;
use crate::cluster::MachineEntry;
use crate::error::MachineError;

/// Why the state of a node must not be used.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Quarantine {
    /// A one-line, human-readable explanation.
    pub reason: String,
    /// Whether a peer's snapshot can help.
    pub repairable: bool,
    /// The entry at which the process crashed twice, if that is the reason.
    pub crash: Option<Crash>,
    /// An entry that this node cannot apply itself, so that only a snapshot with that entry helps.
    pub needs: Option<LogIndex>,
}

/// Why a machine is halted.
#[derive(Debug)]
pub(super) struct Halt {
    quarantine: Quarantine,
    /// Whether an activation with an unknown outcome has passed since the halt. If so, only a snapshot can tell which
    /// module is active.
    passed_activation: bool,
}

impl Machine {
    /// Why the machine is halted, or `None` if it is not.
    pub(crate) fn halted(&self) -> Option<&Quarantine> {
        self.halt.as_ref().map(|halt| &halt.quarantine)
    }

    /// Drops the state. The machine follows the log without one from now on.
    pub(super) fn halt(&mut self, error: MachineError) {
        let machine = self.context.label();
        tracing::error!(machine, %error, "the state machine has halted: this node follows the log without a state");
        self.halt = Some(Halt {
            quarantine: Quarantine {
                reason: error.to_string(),
                repairable: !matches!(
                    error,
                    MachineError::Fingerprint { .. } | MachineError::OldBuild { .. }
                ),
                crash: match error {
                    MachineError::Crashed(crash) => Some(crash),
                    _ => None,
                },
                needs: match error {
                    MachineError::Crashed(crash) => Some(crash.index),
                    MachineError::Changed(index) => Some(index),
                    _ => None,
                },
            },
            passed_activation: false,
        });
        (self.state, self.flush_points) = (None, None);
        self.crashes.give_up();
    }

    /// Passes a fatal error on. Any other error halts the machine, and becomes `None`.
    pub(super) fn halt_on_error<T>(
        &mut self,
        result: Result<T, MachineError>,
    ) -> Result<Option<T>, MachineError> {
        match result {
            Err(error) if !error.is_fatal() => {
                self.halt(error);
                Ok(None)
            }
            result => result.map(Some),
        }
    }

    /// Halts the machine if damage has been found in its map's file. Fails if the file cannot be written any more.
    pub(crate) fn check_file(&mut self) -> Result<(), MachineError> {
        let file = self.map().and_then(|map| map.file());
        let checked = file.map_or(Ok(()), |file| file.check());
        self.halt_on_error(checked.map_err(Into::into)).map(drop)
    }

    /// Applies an entry to a halted machine.
    pub(super) fn follow(&mut self, entry: &MachineEntry) -> Result<Reply, MachineError> {
        let reply = match &entry.proposal {
            Some(Proposal::Activate(activation)) => self.try_to_resume(activation, entry)?,
            Some(Proposal::SetAside(_)) => self.pass_switch(),
            Some(Proposal::Command(command)) => {
                self.meta.time.advance(command.time());
                self.meta.count(entry);
                None
            }
            _ => Some(self.keep_books(entry)),
        };
        self.advance(Some(entry.id));
        self.add_flush_point_or_halt()?;
        let reason = || self.halted().map(|quarantine| quarantine.reason.clone());
        Ok(reply.unwrap_or_else(|| Reply::Unapplied(reason().unwrap_or_default())))
    }

    /// Activates a module if that does not depend on the missing state. `None` if this node cannot tell the outcome.
    fn try_to_resume(
        &mut self,
        activation: &Activation,
        entry: &MachineEntry,
    ) -> Result<Option<Reply>, MachineError> {
        let knows_module = self
            .halt
            .as_ref()
            .is_some_and(|halt| !halt.passed_activation);
        let can_resume = match activation.state {
            StateSource::Snapshot(_) => knows_module,
            StateSource::Reset if activation.only_first => knows_module,
            // A reset that protects no state deletes all kept states, so it needs no knowledge of them.
            StateSource::Reset => {
                !activation.keep_previous && (knows_module || activation.keeping.ends_ms.is_none())
            }
            StateSource::Migrate | StateSource::Previous | StateSource::Kept(_) => false,
        };
        if can_resume {
            match self.activate(activation, entry) {
                Ok(reply) => {
                    if matches!(reply, Reply::Activated { .. }) {
                        tracing::info!(
                            index = entry.index(),
                            "the state machine has a state again"
                        );
                        self.halt = None;
                        self.meta.fold(entry.index(), &reply, &[]);
                    }
                    return Ok(Some(reply));
                }
                Err(error) if error.is_fatal() => return Err(error),
                Err(error) => {
                    tracing::error!(%error, "cannot activate the module: still without a state");
                }
            }
        }
        Ok(self.pass_switch())
    }

    /// Notes a switch whose outcome this node cannot tell.
    fn pass_switch(&mut self) -> Option<Reply> {
        if let Some(halt) = &mut self.halt {
            halt.passed_activation = true;
        }
        None
    }
}
