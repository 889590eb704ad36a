//! Activating a module: the old one stays active if the new one refuses the state.

use std::time::Instant;

use rkv_types::clock::Time;
use rkv_types::{Failure, LogIndex, TrapKind, failpoint};
use rkv_wasm::Instance;
use rkv_wire::{Activation, Reply, StateSource};

use super::machine::Machine;
use crate::modules::PreviousStateWriter;
use crate::state::{ActiveModule, ApplyError, FsmError};
use crate::switch::{NewInstance, Switch, objection};

impl Machine {
    /// Activates a module. The outcome is the same on every node.
    pub(super) fn activate(
        &mut self,
        activation: &Activation,
        index: LogIndex,
    ) -> Result<Reply, ApplyError> {
        if self.parts.is_skipped(index) {
            // The text is part of the digest that nodes compare, so it must not change.
            return Ok(Reply::Refused(Failure {
                code: 0,
                message: format!("the activation failed: {}", TrapKind::Crash),
            }));
        }
        if let Some(reason) = objection(&self.parts.scope, &self.host, activation) {
            return Ok(Reply::Rejected(reason));
        }
        failpoint::crash_at("activate-before");
        let started = Instant::now();
        if activation.state == StateSource::Previous
            && let Some(writer) = self.previous_writer.take()
        {
            writer.finish()?;
        }
        let switch = Switch {
            activation,
            index,
            host: &self.host,
            active: self.instance.as_mut(),
            parts: &mut self.parts,
            contexts: &mut self.contexts,
        };
        let new = match switch.prepare()? {
            Ok(new) => new,
            Err(refusal) => return Ok(Reply::Refused(refusal)),
        };
        failpoint::crash_at("activate-with-state");
        let dropped = new.dropped;
        self.switch_to(new, activation, index)?;
        failpoint::crash_at("activate-after");
        let machine = self.parts.scope.label();
        tracing::info!(
            machine, module = %activation.module,
            index,
            state = ?activation.state,
            elapsed = ?started.elapsed(),
            "activated a module"
        );
        Ok(Reply::Activated { dropped })
    }

    fn switch_to(
        &mut self,
        new: NewInstance,
        activation: &Activation,
        index: LogIndex,
    ) -> Result<(), FsmError> {
        let module = activation.module;
        let loaded = self.parts.registry.load(module)?;
        let active = ActiveModule::new(activation, loaded.description().clone(), index);
        let keeps_previous = new.previous.is_some();
        self.base = None;
        self.previous_writer = None;
        if !keeps_previous {
            self.parts.kept.drop_previous()?;
        }
        self.host.cluster.time.advance(Time {
            wall_ms: activation.time_ms,
            steady_ms: 0,
        });
        self.host
            .fsm
            .activate(active, activation.state, new.previous);
        if let Some(replies) = new.replies {
            self.host.fsm.replies = replies;
        }
        if !activation.keep_previous && activation.state == StateSource::Reset {
            // Nodes without a state can continue from here, but do not know which earlier activations succeeded.
            self.host.fsm.history = Default::default();
        }
        if !activation.keep_previous || matches!(activation.state, StateSource::Snapshot(_)) {
            // Nodes without a state can continue from here, but do not know the digest.
            self.host.fsm.restart_digest(index, module);
        }
        let old = self.replace_instance(Some(new.instance));
        if keeps_previous && let Some(old) = old {
            self.keep(old, index)?;
        }
        Ok(())
    }

    /// Starts writing the state that the activation at `index` replaced, unless this is a replay and an earlier
    /// run has written it.
    fn keep(&mut self, old: Instance, index: LogIndex) -> Result<(), FsmError> {
        let snapshots = &self.parts.kept;
        if !matches!(snapshots.previous(index), Ok(Some(_))) {
            let writer = PreviousStateWriter::start(old, snapshots.clone(), index)?;
            self.previous_writer = Some(writer);
        }
        Ok(())
    }
}
