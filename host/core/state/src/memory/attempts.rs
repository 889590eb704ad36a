//! Applies commands so that their outcomes do not depend on the age of the instance.
//!
//! The live instance has its own heap, caches and seeds on each node. Wherever one of them may have decided, the command is
//! applied again in another instance.

use std::slice;
use std::sync::Arc;

use rkv_wasm::Fault;

use super::calls::{self, Run};
use super::{Memory, OUT_OF_FUEL, room, trapped};
use crate::{Command, Failed, Outcome, Rules, Saved, StateError};

/// The outcomes of a run, or the fault that made the instance unusable.
type Attempt = Result<Vec<Outcome>, Fault>;

impl Memory {
    /// Applies commands in one call.
    fn attempt(&mut self, commands: &[Command], rules: Rules) -> Result<Attempt, StateError> {
        let isolates_draws = rules.isolates_draws;
        let run = Run {
            commands,
            isolates_draws,
        };
        let applied = match self.with_instance(|instance| calls::apply(instance, run))? {
            Ok(applied) if applied.may_have_seeded => self.attempt_warm(run)?,
            applied => applied.map(|applied| applied.outcomes),
        };
        match &applied {
            Ok(outcomes) => self.shared.past.lock().add(run, outcomes),
            Err(fault @ (Fault::Node(_) | Fault::Poisoned)) => {
                return Err(StateError::Node(fault.clone()));
            }
            Err(fault) => {
                let machine = self.shared.setup.machine.as_deref();
                let index = commands.first().map(|command| command.context.index);
                tracing::warn!(machine, index, entries = commands.len(), %fault, "commands failed");
            }
        }
        Ok(applied)
    }

    /// Applies a run again in a new instance, whose runtime takes its seeds beforehand.
    fn attempt_warm(&mut self, run: Run<'_>) -> Result<Attempt, StateError> {
        let shared = Arc::clone(&self.shared);
        let mut instance = shared.instance.lock();
        instance.discard();
        let built = shared
            .past
            .lock()
            .build_and_apply(&shared.setup, Some(run))?;
        self.replace(&mut instance, built.instance);
        drop(instance);
        // Also updates the usage.
        self.recover()?;
        Ok(built.applied)
    }

    /// Applies a single command. Running out of memory or fuel only counts in a compacted instance, which is the same on all
    /// nodes.
    fn apply_alone(&mut self, command: &Command, rules: Rules) -> Result<Vec<Outcome>, StateError> {
        let run = slice::from_ref(command);
        let mut applied = self.attempt(run, rules)?;
        if applied == Err(Fault::Memory) {
            // Retry, because the rebuild frees the memory that snapshots and queries left behind.
            applied = self.attempt(run, rules)?;
        }
        if applied == Err(Fault::Memory)
            || applied == Err(OUT_OF_FUEL) && rules.retries_without_caches
        {
            applied = self.attempt_compacted(run, rules)?;
        }
        applied.or_else(|fault| {
            self.recover()?;
            Ok(vec![Outcome {
                response: Err(trapped(&fault)),
                events: Vec::new(),
            }])
        })
    }

    /// Applies a command in a new instance that has only restored the state, so that it is the same on all nodes.
    fn attempt_compacted(&mut self, run: &[Command], rules: Rules) -> Result<Attempt, StateError> {
        let shared = Arc::clone(&self.shared);
        let setup = &shared.setup;
        let mut instance = shared.instance.lock();
        instance.discard();
        let (now, past) = {
            let mut past = shared.past.lock();
            (past.now(setup), past.clone())
        };
        let saved = calls::save(setup, &mut past.build(setup)?.instance)?;
        let mut compacted = calls::instantiate(setup, room::spare(&setup.limits))?;
        let (new, saved) = match calls::restore(&mut compacted, &saved) {
            Ok(()) => (compacted, Some(saved)),
            // The module cannot save or restore its own state. Use an uncompacted heap, so that commands still run.
            Err(StateError::Unreadable(_) | StateError::Unwritable(_)) => {
                drop(compacted);
                (past.build(setup)?.instance, None)
            }
            Err(error) => return Err(error),
        };
        self.replace(&mut instance, new);
        let state_bytes = saved.as_ref().map(Saved::bytes);
        let allowance = room::last_attempt(&setup.limits, rules, &instance, state_bytes);
        instance.allow(allowance);
        // No snapshot of this new instance is open, so nothing else calls it meanwhile.
        drop(instance);
        let applied = self.attempt(run, rules)?;
        shared.instance.lock().allow(room::live(&setup.limits));
        if let (Ok(_), Some(saved)) = (&applied, saved) {
            // Later rebuilds must start from the compacted state, because the command did not fit into the heap that
            // the earlier commands left.
            shared.past.lock().add_shortcut(now, saved);
        }
        Ok(applied)
    }

    pub(super) fn apply_until_trap(
        &mut self,
        run: &[Command],
        rules: Rules,
    ) -> Result<Vec<Outcome>, StateError> {
        let mut outcomes = Vec::new();
        while let rest @ [first, ..] = &run[outcomes.len()..] {
            if self.singly == 0 && rest.len() > 1 {
                match self.attempt(rest, rules)? {
                    Ok(applied) if outcomes.is_empty() => return Ok(applied),
                    Ok(applied) => outcomes.extend(applied),
                    // The commands of a run share fuel and memory, so one can fail because of the others.
                    Err(_) => self.singly = rest.len(),
                }
                continue;
            }
            self.singly = self.singly.saturating_sub(1);
            outcomes.extend(self.apply_alone(first, rules)?);
            let response = outcomes.last().map(|outcome| &outcome.response);
            if let Some(Err(Failed::Trapped(_))) = response {
                break;
            }
        }
        Ok(outcomes)
    }
}
