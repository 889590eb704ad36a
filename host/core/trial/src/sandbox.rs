//! Runs made-up calls on a state that belongs to no cluster, with a clock that the caller moves.

use std::sync::LazyLock;

use rkv_types::TrapKind;
use rkv_wasm::Context;
use tracing::Dispatch;
use tracing::subscriber::NoSubscriber;

use crate::stop::expect_waiter;
use rkv_state::{
    Command, Failed, Opening, Outcome, Response, Rules, Saved, Setup, State, StateError,
};

/// The rules, and the context of the last entry.
pub(crate) type Position = (Rules, Context);

/// Keeps `work` out of the node's log, where its traps and messages would look like incidents.
pub(crate) fn unlogged<T>(work: impl FnOnce() -> T) -> T {
    static NO_LOG: LazyLock<Dispatch> = LazyLock::new(|| Dispatch::new(NoSubscriber::new()));
    tracing::dispatcher::with_default(&NO_LOG, work)
}

/// A module on a copy of a state. Stands in for the log and for the leader's clock.
#[derive(Debug)]
pub(crate) struct Sandbox {
    pub(crate) state: Box<dyn State>,
    rules: Rules,
    now: Context,
}

impl Sandbox {
    /// Continues with a state whose last entry had the context `now`.
    pub(crate) fn new(state: Box<dyn State>, rules: Rules, now: Context) -> Self {
        Self { state, rules, now }
    }

    /// Activates a module on `saved`, or on an empty state.
    pub(crate) fn activate(
        setup: &Setup,
        saved: Option<Saved>,
        (rules, now): Position,
    ) -> Result<Self, StateError> {
        expect_waiter()?;
        let state = rkv_state::open(setup.clone(), saved, Opening::Activation(rules, now))?;
        Ok(Self::new(state, rules, now))
    }

    /// Continues with the module that has written `saved`.
    pub(crate) fn resume(
        setup: &Setup,
        saved: Option<Saved>,
        (rules, now): Position,
    ) -> Result<Self, StateError> {
        expect_waiter()?;
        let state = rkv_state::open(setup.clone(), saved, Opening::Resumption)?;
        Ok(Self::new(state, rules, now))
    }

    /// The rules, and the context of the last entry with the present time.
    pub(crate) fn position(&self) -> Position {
        (self.rules, self.now)
    }

    /// Applies a command as the next entry.
    pub(crate) fn apply(
        &mut self,
        caller: Option<&str>,
        bytes: Vec<u8>,
    ) -> Result<Outcome, StateError> {
        expect_waiter()?;
        self.now.index += 1;
        // Any bits will do that differ from entry to entry.
        self.now.seed = self.now.index.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let command = Command::unlogged(self.now, caller, bytes);
        Ok(self.state.apply(&[command], self.rules)?.remove(0))
    }

    /// Answers a query.
    pub(crate) fn query(
        &mut self,
        caller: Option<&str>,
        bytes: &[u8],
    ) -> Result<Response, StateError> {
        expect_waiter()?;
        Ok(self.state.query(self.now, caller, &[bytes])?.remove(0))
    }

    /// Moves the clock forward, and runs nothing.
    pub(crate) fn wait(&mut self, ms: u64) {
        let time = &mut self.now.time;
        time.wall_ms = time.wall_ms.saturating_add(ms);
        time.steady_ms = time.steady_ms.saturating_add(ms);
    }

    /// The time until the module wants to run, in ms. `None` if it has no timer.
    pub(crate) fn next_timer_ms(&self) -> Option<u64> {
        let wake_ms = self.state.usage().wake_ms?;
        Some(wake_ms.saturating_sub(self.now.time.steady_ms))
    }

    /// Runs the timers that are due. The outcome is a trap if they would stop the machine's clock.
    pub(crate) fn tick(&mut self) -> Result<Outcome, StateError> {
        let mut outcome = self.apply(None, Vec::new())?;
        if let Some(stored) = self.state.stored()
            && stored.map().stats().paused_ms.is_some()
        {
            let kind = stored.timer_trap().unwrap_or(TrapKind::Unreachable);
            outcome.response = Err(Failed::Trapped(kind));
        }
        Ok(outcome)
    }

    /// Waits for the next timer, and runs it. Returns the time waited in ms, or `None` if the module has no timer.
    pub(crate) fn run_next_timer(&mut self) -> Result<Option<(u64, Outcome)>, StateError> {
        let Some(ms) = self.next_timer_ms() else {
            return Ok(None);
        };
        self.wait(ms);
        Ok(Some((ms, self.tick()?)))
    }

    /// Saves the state for another module.
    pub(crate) fn save(&mut self) -> Result<Saved, StateError> {
        let saved = self.state.save(Rules::NEWEST)?;
        match saved.trap() {
            Some(kind) => Err(StateError::Unwritable(kind)),
            None => Ok(saved),
        }
    }

    /// Saves the state in the format of a memory machine. `None` for a stored machine that does not export `transfer`.
    pub(crate) fn save_portable(&mut self, max_bytes: u64) -> Result<Option<Saved>, StateError> {
        match self.state.stored() {
            Some(stored) => stored.portable_state(max_bytes),
            None => self.save().map(Some),
        }
    }
}
