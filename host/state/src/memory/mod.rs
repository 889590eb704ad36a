//! A state that lives in the heap of its module.
//!
//! A trap leaves the heap partly modified. The commands since the last snapshot are therefore kept ([`past`]), and
//! after a trap the state is rebuilt from the snapshot and these commands in a new instance.

mod calls;
mod frozen;
mod journal;
mod past;
mod room;
#[cfg(test)]
mod tests;

use std::slice;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use parking_lot::Mutex;
use rkv_schema::Kind;
use rkv_types::TrapKind;
use rkv_wasm::{Context, Fault, Instance, Snapshot};

pub use calls::Proof;
use frozen::FrozenMemory;
use past::Past;

use crate::streak::Streak;
use crate::{
    Calls, Command, Failed, Frozen, Opening, Outcome, Refusal, Response, Rules, Saved, Setup,
    State, StateError, Usage,
};

/// Fuel of a short call, which takes about a millisecond.
const SHORT_FUEL: u64 = 1_000_000;

/// A module that keeps its state in its heap.
#[derive(Debug)]
pub struct Memory {
    shared: Arc<Shared>,
    usage: Usage,
    fuel: Streak,
    /// How many of the next commands are applied one at a time, because their run has faulted.
    singly: usize,
    calls: Arc<Calls>,
}

/// The data that frozen states share with the live state.
#[derive(Debug)]
struct Shared {
    setup: Setup,
    instance: Mutex<Instance>,
    past: Mutex<Past>,
    /// Open snapshots that nobody reads any more.
    abandoned: Mutex<Vec<Snapshot>>,
    /// Whether writing the state has failed in the live instance. If so, later snapshots use a separate instance.
    writes_apart: AtomicBool,
}

/// The result of a call, or the fault that made the instance unusable.
type Called<T> = Result<T, Fault>;

impl Memory {
    /// As [`open`](crate::open).
    pub fn open(setup: Setup, saved: Option<Saved>, opening: Opening) -> Result<Self, StateError> {
        let mut instance = match opening {
            Opening::Resumption => calls::instantiate(&setup, room::spare(&setup.limits))?,
            Opening::Activation(rules, _) => {
                let mut instance = calls::instantiate(&setup, room::limited(&setup.limits, rules))?;
                let described = instance.describe().map_err(StateError::reading)?;
                instance.ask_wake().map_err(StateError::reading)?;
                if described != *setup.module.description() {
                    return Err(StateError::Unreadable(Refusal::Description));
                }
                instance
            }
        };
        if let Some(saved) = &saved {
            instance = calls::restore(instance, saved)?;
        }
        instance.allow(room::live(&setup.limits));
        Ok(Self {
            usage: Usage {
                memory_bytes: instance.memory_bytes(),
                wake_ms: instance.wake_ms(),
                fuel_burnt: instance.fuel_burnt(),
                ..Usage::default()
            },
            shared: Arc::new(Shared {
                instance: Mutex::new(instance),
                past: Mutex::new(Past::new(&setup, saved)),
                abandoned: Mutex::default(),
                writes_apart: AtomicBool::default(),
                setup,
            }),
            fuel: Streak::default(),
            singly: 0,
            calls: Arc::default(),
        })
    }

    /// Calls the live instance, after rebuilding it if it was lost. `call` must not change the state.
    pub fn with_instance<T>(
        &mut self,
        call: impl FnOnce(&mut Instance) -> T,
    ) -> Result<T, StateError> {
        let shared = Arc::clone(&self.shared);
        let mut instance = shared.instance.lock();
        let abandoned = std::mem::take(&mut *shared.abandoned.lock());
        for snapshot in abandoned {
            // Errors can be ignored: a trap leads to the rebuild below, and a snapshot of an earlier instance no longer
            // exists.
            let _ = instance.close_snapshot(snapshot);
        }
        if is_lost(&instance) {
            self.rebuild(&mut instance)?;
        }
        let before = instance.fuel_burnt();
        let result = call(&mut instance);
        let fuel = instance.fuel_burnt() - before;
        self.fuel.record(fuel <= SHORT_FUEL);
        self.usage.fuel_burnt += fuel;
        self.usage.memory_bytes = instance.memory_bytes();
        self.usage.wake_ms = instance.wake_ms();
        Ok(result)
    }

    /// Rebuilds the instance now if it was lost.
    fn recover(&mut self) -> Result<(), StateError> {
        self.with_instance(|_| ())
    }

    fn rebuild(&mut self, instance: &mut Instance) -> Result<(), StateError> {
        let shared = Arc::clone(&self.shared);
        let (setup, started) = (&shared.setup, Instant::now());
        let machine = setup.machine.as_deref();
        tracing::info!(machine, "rebuilding the state machine");
        // Free the old heap first, so that two heaps never exist at once.
        instance.discard();
        let built = shared.past.lock().build(setup)?;
        let wants_shortcut = built.wants_shortcut && !shared.writes_apart.load(Ordering::Relaxed);
        self.replace(instance, built.instance);
        // Save the rebuilt state, or each further trap would repeat the same long replay.
        if wants_shortcut {
            let saved = calls::save(setup, instance)?;
            if saved.trap().is_some() || is_lost(instance) {
                shared.writes_apart.store(true, Ordering::Relaxed);
                return self.rebuild(instance);
            }
            let mut past = shared.past.lock();
            let now = past.now(setup);
            past.add_shortcut(now, saved);
        }
        tracing::info!(machine, elapsed = ?started.elapsed(), "rebuilt the state machine");
        Ok(())
    }

    fn replace(&mut self, instance: &mut Instance, new: Instance) {
        *instance = new;
        instance.allow(room::live(&self.shared.setup.limits));
        self.fuel = Streak::default();
        self.usage.fuel_burnt += instance.fuel_burnt();
        self.usage.rebuilds += 1;
    }

    /// Applies commands in one call.
    fn attempt(&mut self, run: &[Command]) -> Result<Called<Vec<Outcome>>, StateError> {
        let applied = self.with_instance(|instance| calls::apply(instance, run))?;
        match &applied {
            Ok(_) => self.shared.past.lock().add(run),
            Err(fault @ (Fault::Node(_) | Fault::Poisoned)) => {
                return Err(StateError::Node(fault.clone()));
            }
            Err(fault) => {
                let machine = self.shared.setup.machine.as_deref();
                let index = run.first().map(|command| command.context.index);
                tracing::warn!(machine, index, entries = run.len(), %fault, "commands failed");
            }
        }
        Ok(applied)
    }

    /// Applies a single command. Heaps differ between nodes, so running out of memory only counts in a compacted heap,
    /// which is the same on all nodes.
    fn apply_alone(&mut self, command: &Command, rules: Rules) -> Result<Vec<Outcome>, StateError> {
        let run = slice::from_ref(command);
        let mut applied = self.attempt(run)?;
        if applied == Err(Fault::Memory) {
            // Retry, because the rebuild frees the memory that snapshots and queries left behind.
            applied = self.attempt(run)?;
        }
        if applied == Err(Fault::Memory) {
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

    /// Applies a command in a new instance that has only restored the state, so that its heap is the same on all nodes.
    fn attempt_compacted(
        &mut self,
        run: &[Command],
        rules: Rules,
    ) -> Result<Called<Vec<Outcome>>, StateError> {
        let shared = Arc::clone(&self.shared);
        let setup = &shared.setup;
        let mut instance = shared.instance.lock();
        instance.discard();
        let (now, past) = {
            let mut past = shared.past.lock();
            (past.now(setup), past.clone())
        };
        let saved = calls::save(setup, &mut past.build(setup)?.instance)?;
        let empty = calls::instantiate(setup, room::spare(&setup.limits))?;
        let (new, saved) = match calls::restore(empty, &saved) {
            Ok(compacted) => (compacted, Some(saved)),
            // The module cannot save or restore its own state. Use an uncompacted heap, so that commands still run.
            Err(StateError::Unreadable(_) | StateError::Unwritable(_)) => {
                (past.build(setup)?.instance, None)
            }
            Err(error) => return Err(error),
        };
        self.replace(&mut instance, new);
        let state_bytes = saved.as_ref().map_or(instance.memory_bytes(), Saved::bytes);
        let heap_bytes = instance.memory_bytes();
        instance.allow(room::last_attempt(
            &setup.limits,
            rules,
            heap_bytes,
            state_bytes,
        ));
        // No snapshot of this new instance is open, so nothing else calls it meanwhile.
        drop(instance);
        let applied = self.attempt(run)?;
        shared.instance.lock().allow(room::live(&setup.limits));
        if let (Ok(_), Some(saved)) = (&applied, saved) {
            // Later rebuilds must start from the compacted state, because the command did not fit into the heap that
            // the earlier commands left.
            shared.past.lock().add_shortcut(now, saved);
        }
        Ok(applied)
    }

    fn apply_until_trap(
        &mut self,
        run: &[Command],
        rules: Rules,
    ) -> Result<Vec<Outcome>, StateError> {
        let mut outcomes = Vec::new();
        while let rest @ [first, ..] = &run[outcomes.len()..] {
            if self.singly == 0 && rest.len() > 1 {
                match self.attempt(rest)? {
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

    fn answer(
        &mut self,
        now: Context,
        caller: Option<&str>,
        queries: &[&[u8]],
    ) -> Result<Vec<Response>, StateError> {
        let answers = self.with_instance(|instance| instance.query_as(caller, now, queries))?;
        let fault = match answers {
            Ok(answers) => {
                let answers = answers.into_iter();
                return Ok(answers.map(|it| it.map_err(Failed::Refused)).collect());
            }
            Err(fault @ (Fault::Node(_) | Fault::Poisoned)) => return Err(StateError::Node(fault)),
            Err(fault) => fault,
        };
        let machine = self.shared.setup.machine.as_deref();
        tracing::warn!(machine, queries = queries.len(), %fault, "queries failed");
        self.recover()?;
        if let [_] = queries {
            return Ok(vec![Err(trapped(&fault))]);
        }
        let mut answers = Vec::with_capacity(queries.len());
        for query in queries {
            answers.extend(self.answer(now, caller, slice::from_ref(query))?);
        }
        Ok(answers)
    }
}

impl State for Memory {
    fn apply(&mut self, run: &[Command], rules: Rules) -> Result<Vec<Outcome>, StateError> {
        let (started, rebuilds) = (Instant::now(), self.usage.rebuilds);
        let outcomes = self.apply_until_trap(run, rules)?;
        if self.usage.rebuilds != rebuilds {
            self.usage.recovery = started.elapsed();
        }
        for kind in [Some(Kind::Command), None] {
            let all = run.iter().zip(&outcomes);
            let of_kind = all.filter(|(command, _)| command.bytes.is_empty() == kind.is_none());
            (self.calls).count(kind, of_kind.map(|(_, it)| it.response.as_ref().err()));
        }
        Ok(outcomes)
    }

    fn query(
        &mut self,
        now: Context,
        caller: Option<&str>,
        queries: &[&[u8]],
    ) -> Result<Vec<Response>, StateError> {
        let answers = self.answer(now, caller, queries)?;
        let failures = answers.iter().map(|it| it.as_ref().err());
        self.calls.count(Some(Kind::Query), failures);
        Ok(answers)
    }

    fn calls(&self) -> Arc<Calls> {
        Arc::clone(&self.calls)
    }

    fn freeze(&mut self) -> Result<Box<dyn Frozen>, StateError> {
        let shared = Arc::clone(&self.shared);
        // Freezing is a long call that says nothing about the next commands, so keep it out of the streak.
        let fuel = std::mem::take(&mut self.fuel);
        let frozen = self.with_instance(|instance| FrozenMemory::begin(&shared, instance))?;
        self.fuel = fuel;
        self.recover()?;
        Ok(Box::new(frozen))
    }

    fn save(&mut self, rules: Rules) -> Result<Saved, StateError> {
        let setup = self.shared.setup.clone();
        let saved = if rules.has_headroom {
            let description = setup.module.description().clone();
            Saved::of(&mut *self.freeze()?, description, setup.scratch)
        } else {
            self.with_instance(|instance| {
                instance.allow(room::limited(&setup.limits, rules));
                let saved = calls::save(&setup, instance);
                instance.allow(room::live(&setup.limits));
                saved
            })?
        };
        self.recover()?;
        saved
    }

    fn usage(&self) -> Usage {
        // The instance is locked while it writes a chunk of a snapshot.
        let is_ready = |instance: parking_lot::MutexGuard<'_, Instance>| !is_lost(&instance);
        Usage {
            is_fast: self.fuel.is_fast() && self.shared.instance.try_lock().is_some_and(is_ready),
            ..self.usage
        }
    }
}

/// Whether an instance has to be rebuilt. If it was refused memory, its state may differ from that on other nodes.
fn is_lost(instance: &Instance) -> bool {
    instance.is_poisoned() || instance.memory_refused()
}

/// The outcome of a command or query that has faulted by itself.
fn trapped(fault: &Fault) -> Failed {
    Failed::Trapped(match fault {
        Fault::Trap(kind) => *kind,
        _ => TrapKind::OutOfMemory,
    })
}
