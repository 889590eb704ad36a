//! A state that lives in a map of the host.
//!
//! Each call is a transaction. The instance for commands is replaced at each *flush point*, and the positions of flush
//! points depend only on the log. A node only ever resumes at a flush point. So any state that a module hides in its
//! memory is the same on all nodes, as are its fuel use and whether it runs out of memory. Queries use a separate
//! instance.

mod accounts;
mod calls;
mod edits;
mod frozen;
mod recording;
mod rehearsal;
mod ruled;
mod takeover;
#[cfg(test)]
mod tests;
mod timers;
mod transfer;

use std::sync::Arc;
use std::time::{Duration, Instant};

use rkv_map::{EncodeMeta, MAX_ROLLBACK_BYTES, Map, Stats, Undo};
use rkv_schema::Kind;
use rkv_types::TrapKind;
use rkv_wasm::{
    Access, Called, Cause, Context, Event, Halt, Lent, Range, Reads, StoredInstance, Written,
};

pub use accounts::Accounts;
pub use calls::{CallTotals, Calls, function_of};
pub use edits::{EDITOR, Edit, Edits, HELD};
pub use frozen::frozen_map;
pub use recording::{Call, Recording, Step};
pub use rehearsal::Effects;
pub use takeover::Switch;
pub(crate) use transfer::for_memory;
pub use transfer::read_portable;

use crate::key_rules::RuleSet;
use crate::{
    Command, DiskPressure, Failed, Frozen, Incidents, MapUsage, Outcome, Response, Rules, Saved,
    Setup, State, StateError, Usage,
};

// A flush point is due after this many commands or this much fuel, or when the map needs one. These values affect
// results, so changing them needs a new log version.
const FLUSH_POINT_COMMANDS: u64 = 32_768;
const FLUSH_POINT_FUEL: u64 = 2_000_000_000;
/// The fuel between flush points with [`Rules::bounds_calls`]. A restart after a crash replays up to three such intervals.
const BOUNDED_FLUSH_POINT_FUEL: u64 = 300_000_000;

/// How long the rollback state is kept, in steady time from the first command after the activation.
pub const ROLLBACK_MS: u64 = 24 * 60 * 60 * 1_000;

/// The old values that a command may add to protected rollback states on a full disk, in bytes. Enough to renew a lease.
const MIN_KEPT_ROOM: u64 = 64 << 10;

/// A module that keeps its state in a map of the host.
#[derive(Debug)]
pub struct Stored {
    setup: Setup,
    /// `None` only during a call.
    access: Option<Box<Access>>,
    /// Both instances are created on first use.
    for_commands: Option<StoredInstance>,
    for_queries: Option<StoredInstance>,
    /// The commands and the fuel since the last flush point.
    commands: u64,
    fuel: u64,
    /// The fuel of all calls so far.
    fuel_burnt: u64,
    recovery: Duration,
    calls: Arc<Calls>,
    recording: Recording,
    timer_trap: Option<TrapKind>,
    rules: RuleSet,
    incidents: Incidents,
}

/// The result of a transaction, or the reason why it was undone.
type Done<T> = Result<Result<T, Failed>, StateError>;

impl Stored {
    fn on(map: Map, setup: Setup) -> Self {
        Self {
            access: Some(Access::new(map, &setup.limits)),
            setup,
            for_commands: None,
            for_queries: None,
            commands: 0,
            fuel: 0,
            fuel_burnt: 0,
            recovery: Duration::ZERO,
            calls: Arc::default(),
            recording: Recording::default(),
            timer_trap: None,
            rules: RuleSet::default(),
            incidents: Incidents::default(),
        }
    }

    /// The map.
    pub fn map(&self) -> &Map {
        &self.access.as_ref().expect("each call gives it back").map
    }

    fn access(&mut self) -> &mut Access {
        self.access.as_mut().expect("each call gives it back")
    }

    /// Whether a flush point must come before the next command. If the caller adds none, [`State::apply`] does.
    pub fn is_flush_point_due(&self) -> bool {
        let max_fuel = if self.map().is_bounded() {
            BOUNDED_FLUSH_POINT_FUEL
        } else {
            FLUSH_POINT_FUEL
        };
        self.commands >= FLUSH_POINT_COMMANDS
            || self.fuel >= max_fuel
            || self.map().needs_flush_point()
    }

    /// Drops the instances, and adds a flush point to the map: see [`Map::add_flush_point`].
    pub fn add_flush_point(
        &mut self,
        meta: Option<EncodeMeta>,
    ) -> Result<Option<Undo>, StateError> {
        (self.for_commands, self.for_queries) = (None, None);
        self.rules.drop_instances();
        (self.commands, self.fuel) = (0, 0);
        Ok(self.access().map.add_flush_point(meta)?)
    }

    /// How `wake` has trapped last.
    pub fn timer_trap(&self) -> Option<TrapKind> {
        self.timer_trap
    }

    /// See [`Map::drop_rollback_state`].
    pub fn drop_rollback_state(&mut self, since: u64) {
        self.access().map.drop_rollback_state(since);
    }

    /// Begins to record the keys that calls read.
    pub fn trace_reads(&mut self) {
        self.access().reads = Some(Reads::default());
    }

    /// The ranges of keys that calls have read since [`Self::trace_reads`]. Ends the recording.
    pub fn take_reads(&mut self) -> Vec<Range> {
        self.access().reads.take().unwrap_or_default().into_ranges()
    }

    /// The keys that commands have changed.
    pub fn written(&mut self) -> &mut Written {
        &mut self.access().written
    }

    fn follow(&mut self, rules: Rules) {
        self.access().map.set_bounded(rules.bounds_calls);
    }

    fn check(&self) -> Result<(), StateError> {
        Ok(self.map().file().map_or(Ok(()), |file| file.check())?)
    }

    /// Undoes the writes of `work` if it fails.
    fn transaction<T>(&mut self, work: impl FnOnce(&mut Self) -> Done<T>) -> Done<T> {
        let mark = self.access().map.mark();
        let done = work(self);
        if !matches!(done, Ok(Ok(_))) {
            self.access().map.undo(mark);
        }
        done
    }

    /// Applies a command in a transaction, and lets the rules judge its changes. Also undoes a command that replaces more values of
    /// protected rollback states than the memory or the disks can take at once: these states cannot be given up instead.
    fn command(
        &mut self,
        quota_bytes: u64,
        now: Context,
        caller: Option<&str>,
        bytes: &[u8],
    ) -> Done<(Vec<u8>, Vec<Event>)> {
        let kept = |this: &Self| this.map().stats().rollback_bytes(true);
        let room = self.access().disk_room.unwrap_or(u64::MAX);
        let allowed = kept(self) + room.clamp(MIN_KEPT_ROOM, MAX_ROLLBACK_BYTES);
        let done = self.transaction(|this| {
            let attempted = if caller == Some(EDITOR) {
                this.edit(quota_bytes, bytes)?
            } else if let Some(refusal) = this.refusal_while_held() {
                Err(refusal)
            } else {
                this.attempt(quota_bytes, |instance, map| {
                    instance.apply(map, now, caller, bytes)
                })?
            };
            match attempted {
                Ok(_) if kept(this) > allowed => Ok(Err(Failed::Trapped(TrapKind::OverQuota))),
                Ok(result) => Ok(this.judge(now, Cause::Command, caller)?.map(|()| result)),
                failed => Ok(failed),
            }
        })?;
        self.settle_rules(done.is_ok())?;
        Ok(done)
    }

    fn count_fuel(&mut self, fuel: u64) {
        self.fuel = self.fuel.saturating_add(fuel);
        self.fuel_burnt = self.fuel_burnt.saturating_add(fuel);
    }

    /// Calls the instance for commands. The call also fails if it grows the map beyond `quota_bytes`.
    fn attempt<T>(
        &mut self,
        quota_bytes: u64,
        call: impl FnOnce(&mut StoredInstance, Lent<'_>) -> Called<T>,
    ) -> Done<T> {
        let used = |this: &Self| this.map().stats().live.used_bytes();
        let before = used(self);
        // The changes of an earlier call that has failed.
        self.access().reports.take();
        let (called, fuel) = in_instance(&self.setup, &mut self.for_commands, |instance| {
            call(instance, &mut self.access)
        });
        self.count_fuel(fuel);
        match called {
            Ok(Ok(_)) if used(self) > quota_bytes.max(before) => {
                Ok(Err(Failed::Trapped(TrapKind::OverQuota)))
            }
            done => done,
        }
    }

    /// Calls the instance for queries. Also returns the fuel of the call.
    fn ask(&mut self, now: Context, caller: Option<&str>, query: &[u8]) -> (Done<Vec<u8>>, u64) {
        if let Some(refusal) = self.refusal_while_held() {
            return (Ok(Err(refusal)), 0);
        }
        in_instance(&self.setup, &mut self.for_queries, |instance| {
            instance.query(&mut self.access, now, caller, query)
        })
    }

    fn apply_one(&mut self, command: &Command) -> Result<Outcome, StateError> {
        let room = match command.pressure {
            DiskPressure::None => return self.wake_and_apply(command),
            DiskPressure::Room(bytes) | DiskPressure::LimitedGrowth(bytes) => bytes,
        };
        let kept = |this: &Self| this.map().stats().rollback_bytes(false);
        let allowed = kept(self).saturating_add(room);
        self.access().disk_room = Some(room);
        let outcome = self.wake_and_apply(command);
        self.access().disk_room = None;
        if kept(self) > allowed {
            let (machine, index) = (self.setup.machine.as_deref(), command.context.index);
            tracing::warn!(
                machine,
                index,
                "gave up the rollback state, because the disks are short of space"
            );
            self.access().map.drop_ordinary_states();
        }
        outcome
    }

    fn wake_and_apply(&mut self, command: &Command) -> Result<Outcome, StateError> {
        let Stats {
            wake_ms, paused_ms, ..
        } = *self.map().stats();
        let mut now = command.context;
        now.time.steady_ms = now.time.steady_ms.min(paused_ms.unwrap_or(u64::MAX));
        self.access()
            .map
            .age_rollback_states(now.time.steady_ms, ROLLBACK_MS);
        self.commands += 1;
        self.step_rules(now, command.bytes.is_empty())?;
        let is_due = wake_ms.is_some_and(|ms| ms <= now.time.steady_ms);
        let mut events = if is_due && paused_ms.is_none() {
            let seed = command.timer_seed.unwrap_or(now.seed);
            self.wake(Context { seed, ..now })?
        } else {
            Vec::new()
        };
        let (caller, bytes) = (command.caller.as_deref(), &command.bytes);
        let done = if bytes.is_empty() {
            Ok(Default::default())
        } else {
            let mut quota_bytes = self.setup.limits.quota_bytes;
            if let DiskPressure::LimitedGrowth(room) = command.pressure {
                let used = self.map().stats().live.used_bytes();
                quota_bytes = quota_bytes.min(used.saturating_add(room));
            }
            self.recorded(Some(Kind::Command), now, caller, bytes, |this| {
                this.command(quota_bytes, now, caller, bytes)
            })?
        };
        let response = done.map(|(response, mut own)| {
            if events.is_empty() {
                events = own;
            } else {
                events.append(&mut own);
            }
            if let Some(message) = rkv_schema::reply_exception(&response) {
                self.note_reply_exception(command, message);
            }
            response
        });
        Ok(Outcome { response, events })
    }

    /// The current state, without the rollback state.
    fn saved(&self) -> Saved {
        Saved::of_map(self.map().view(), self.setup.clone())
    }
}

/// Calls the instance in `slot`, or a new one. After a trap the slot is empty. Also returns the fuel of the call.
fn in_instance<T>(
    setup: &Setup,
    slot: &mut Option<StoredInstance>,
    call: impl FnOnce(&mut StoredInstance) -> Called<T>,
) -> (Done<T>, u64) {
    let instance = match slot {
        Some(instance) => Ok(instance),
        None => (setup.module.instantiate_stored(&setup.limits)).map(|new| slot.insert(new)),
    };
    let called = instance.and_then(call);
    let fuel = slot.as_mut().map_or(0, StoredInstance::take_fuel);
    slot.take_if(|_| called.is_err());
    let done = match called {
        Ok(result) => Ok(result.map_err(Failed::Refused)),
        Err(Halt::Trap(kind)) => Ok(Err(Failed::Trapped(kind))),
        Err(halt) => Err(StateError::halted(halt)),
    };
    (done, fuel)
}

impl State for Stored {
    /// Also stops after a command that makes a flush point due, or that pauses the clock.
    fn apply(&mut self, run: &[Command], rules: Rules) -> Result<Vec<Outcome>, StateError> {
        self.check()?;
        if self.is_flush_point_due() {
            self.add_flush_point(None)?;
        }
        // Switch rules only after the check above, or the new rules could make a flush point due that the caller has
        // not seen.
        self.follow(rules);
        let (started, paused_ms) = (Instant::now(), self.map().stats().paused_ms);
        let mut outcomes = Vec::with_capacity(run.len());
        for command in run {
            self.access().salt = rules.isolates_draws.then(|| command.salt());
            let fuel = self.fuel_burnt;
            let outcome = self.apply_one(command)?;
            self.incidents
                .end_entry(command.context.index, self.fuel_burnt - fuel);
            self.access().salt = None;
            let has_trapped = matches!(outcome.response, Err(Failed::Trapped(_)));
            outcomes.push(outcome);
            if has_trapped {
                self.recovery = started.elapsed() / outcomes.len() as u32;
            }
            if has_trapped || self.is_flush_point_due() || self.map().stats().paused_ms != paused_ms
            {
                break;
            }
        }
        self.access().map.add_apply_time(started.elapsed());
        Ok(outcomes)
    }

    fn query(
        &mut self,
        now: Context,
        caller: Option<&str>,
        queries: &[&[u8]],
    ) -> Result<Vec<Response>, StateError> {
        self.check()?;
        let answers = queries.iter().map(|query| {
            self.recorded(Some(Kind::Query), now, caller, query, |this| {
                let (answer, fuel) = this.ask(now, caller, query);
                this.fuel_burnt = this.fuel_burnt.saturating_add(fuel);
                answer
            })
        });
        answers.collect()
    }

    fn freeze(&mut self) -> Result<Box<dyn Frozen>, StateError> {
        self.check()?;
        Ok(frozen_map(self.map().view()))
    }

    fn save(&mut self, _: Rules) -> Result<Saved, StateError> {
        self.check()?;
        Ok(self.saved())
    }

    fn usage(&self) -> Usage {
        let (map, instances) = (self.map(), [&self.for_commands, &self.for_queries]);
        let stats = map.stats();
        let instances = instances.into_iter().flatten();
        Usage {
            memory_bytes: instances.map(StoredInstance::memory_bytes).sum::<u64>()
                + self.rules.memory_bytes(),
            wake_ms: self.rules.has_work().then_some(0).or(stats.wake_ms),
            rule_steps: self.rules.steps,
            failed_rules: self.rules.failed,
            fuel_burnt: self.fuel_burnt,
            rebuilds: 0,
            recovery: self.recovery,
            map: Some(MapUsage {
                pairs: stats.live.pairs,
                used_bytes: stats.live.used_bytes(),
                rollback_bytes: (!stats.rollbacks.is_empty())
                    .then(|| stats.rollback_bytes(false) + stats.rollback_bytes(true)),
            }),
        }
    }

    fn calls(&self) -> Arc<Calls> {
        Arc::clone(&self.calls)
    }

    fn incidents(&mut self) -> &mut Incidents {
        &mut self.incidents
    }

    fn stored(&mut self) -> Option<&mut Stored> {
        Some(self)
    }

    fn map(&self) -> Option<&Map> {
        Some(self.map())
    }
}
