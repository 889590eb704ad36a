//! A state that lives in the heap of its module.
//!
//! A trap leaves the heap partly modified. The commands since the last snapshot are therefore kept ([`past`]), and
//! after a trap the state is rebuilt from the snapshot and these commands in a new instance.

mod attempts;
mod calls;
mod frozen;
mod history;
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
use rkv_wasm::{Allowance, Context, Fault, Instance, Snapshot};

pub use calls::Proof;
use frozen::FrozenMemory;
pub use history::History;
use past::Past;
pub use room::fuel_with_slack;

use crate::{
    Calls, Command, Failed, Frozen, Incident, Incidents, Opening, Outcome, Refusal, Response,
    Rules, Saved, Setup, State, StateError, Usage,
};

/// A module that keeps its state in its heap.
#[derive(Debug)]
pub struct Memory {
    shared: Arc<Shared>,
    usage: Usage,
    /// How many of the next commands are applied one at a time, because their run has faulted.
    singly: usize,
    calls: Arc<Calls>,
    incidents: Incidents,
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

const OUT_OF_FUEL: Fault = Fault::Trap(TrapKind::OutOfFuel);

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
            calls::restore(&mut instance, saved)?;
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
            singly: 0,
            calls: Arc::default(),
            incidents: Incidents::default(),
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
        self.usage.fuel_burnt += instance.fuel_burnt() - before;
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
        self.usage.fuel_burnt += instance.fuel_burnt();
        self.usage.rebuilds += 1;
    }

    /// Notes a trap. `logged` is the position in the module's log before the call.
    fn note_trap(&mut self, kind: Option<Kind>, input: Command, failed: &Failed, logged: u64) {
        let setup = &self.shared.setup;
        self.incidents.add(Incident {
            kind,
            input,
            failed: failed.clone(),
            stack: setup.module.messages().last_error_after(logged),
            fuel: setup.limits.fuel_per_entry,
        });
    }

    fn answer(
        &mut self,
        now: Context,
        caller: Option<&str>,
        queries: &[&[u8]],
    ) -> Result<Vec<Response>, StateError> {
        let logged = self.incidents.begin(&self.shared.setup.module);
        let mut answers = self.with_instance(|instance| instance.query_as(caller, now, queries))?;
        if queries.len() == 1 && answers == Err(OUT_OF_FUEL) {
            // Another node may answer it from its caches.
            let live = room::live(&self.shared.setup.limits);
            let fuel_per_entry = room::fuel_after_restore(&self.shared.setup.limits, 0);
            answers = self.with_instance(|instance| {
                instance.allow(Allowance {
                    fuel_per_entry,
                    ..live
                });
                let answers = instance.query_as(caller, now, queries);
                instance.allow(live);
                answers
            })?;
        }
        let fault = match answers {
            Ok(answers) => {
                let refused = |answer: Result<_, _>| answer.map_err(Failed::Refused);
                return Ok(answers.into_iter().map(refused).collect());
            }
            Err(fault @ (Fault::Node(_) | Fault::Poisoned)) => return Err(StateError::Node(fault)),
            Err(fault) => fault,
        };
        let machine = self.shared.setup.machine.as_deref();
        tracing::warn!(machine, queries = queries.len(), %fault, "queries failed");
        self.recover()?;
        if let [query] = queries {
            let failed = trapped(&fault);
            if let Some(logged) = logged {
                self.note_trap(
                    Some(Kind::Query),
                    Command::unlogged(now, caller, query.to_vec()),
                    &failed,
                    logged,
                );
            }
            return Ok(vec![Err(failed)]);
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
        let logged = self.incidents.begin(&self.shared.setup.module);
        let outcomes = self.apply_until_trap(run, rules)?;
        if let (Some(logged), Some(Err(failed @ Failed::Trapped(_)))) =
            (logged, outcomes.last().map(|last| &last.response))
        {
            let command = run[outcomes.len() - 1].clone();
            self.note_trap(
                (!command.bytes.is_empty()).then_some(Kind::Command),
                command,
                failed,
                logged,
            );
        }
        if self.usage.rebuilds != rebuilds {
            self.usage.recovery = started.elapsed();
        }
        for kind in [Some(Kind::Command), None] {
            let all = run.iter().zip(&outcomes);
            let of_kind = all.filter(|(command, _)| command.bytes.is_empty() == kind.is_none());
            let failures = of_kind.map(|(_, outcome)| outcome.response.as_ref().err());
            self.calls.count(kind, failures);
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
        let failures = answers.iter().map(|answer| answer.as_ref().err());
        self.calls.count(Some(Kind::Query), failures);
        Ok(answers)
    }

    fn calls(&self) -> Arc<Calls> {
        Arc::clone(&self.calls)
    }

    fn incidents(&mut self) -> &mut Incidents {
        &mut self.incidents
    }

    fn memory(&mut self) -> Option<&mut Memory> {
        Some(self)
    }

    fn freeze(&mut self) -> Result<Box<dyn Frozen>, StateError> {
        let shared = Arc::clone(&self.shared);
        let frozen = self.with_instance(|instance| FrozenMemory::begin(&shared, instance))?;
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
        self.usage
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
