//! Machine metadata: the host's replicated data about one state machine.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::kept::{Cause, KeptState, Shelf};
use rkv_state::Rules;
use rkv_types::clock::Time;
use rkv_types::{
    Description, Limits, LogIndex, Mark, ModuleId, Secret, Settings, StateDigest, UnknownFields,
};
use rkv_wasm::Context;
use rkv_wire::{Activation, Extras, LogId, Rule, StateSource};

use super::bare_keys::KEPT_MS;
use super::replies::KnownReplies;
use super::way_back::{Fate, WayBack};
use crate::cluster::MachineEntry;

/// The maximum number of earlier modules in the history.
const MAX_HISTORY: usize = 64;

/// A module that is active, or was active earlier.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ActiveModule {
    /// The module's id.
    pub module: ModuleId,
    /// The module's name, version and protocols.
    pub description: Description,
    /// The limits that it runs under.
    pub limits: Limits,
    /// The engine that it was activated for.
    pub fingerprint: [u8; 32],
    /// The entry that activated it.
    pub since: LogIndex,
    /// The wall clock of that entry, in ms since 1970. Unknown before log version 10.
    pub time_ms: Option<u64>,
    /// The user who asked for the activation, if that is known.
    pub user: Option<String>,
    /// The secret of the machine, for the random bytes of WASI. `None` before log version 12.
    pub secret: Option<Secret>,
    /// The settings, and the message of the activation.
    pub extras: Box<Extras>,
}

impl ActiveModule {
    /// The module of the activation in `entry`.
    pub(crate) fn new(
        activation: &Activation,
        description: Description,
        entry: &MachineEntry,
    ) -> Self {
        let is_recorded = entry.rules().has_full_history;
        Self {
            time_ms: is_recorded.then_some(activation.time_ms),
            user: activation.user.clone().filter(|_| is_recorded),
            secret: entry.secret.as_deref().copied(),
            module: activation.module,
            description,
            limits: activation.limits.clone(),
            fingerprint: activation.fingerprint,
            since: entry.index(),
            extras: activation.extras.clone(),
        }
    }

    /// Whether this is `module` with `settings`. Other settings make another version, to which a rollback can return.
    pub fn runs(&self, module: ModuleId, settings: &Settings) -> bool {
        self.module == module && self.extras.settings == *settings
    }
}

/// The idempotency keys of a rollback state that has commands which the current state lacks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct KeptReplies {
    pub(crate) replies: KnownReplies,
    /// The steady time at which the last of these keys expires.
    pub(crate) until_ms: u64,
}

/// The host's part of the replicated state of one state machine.
///
/// Fields that seldom change are shared with the published view, so that publishing does not copy them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MachineMeta {
    /// The last entry that the metadata reflects, which may be for another machine. Encoded separately from the
    /// other fields.
    pub applied: Option<LogId>,
    /// The clocks at the machine's last command.
    pub time: Time,
    /// The active module, if there is one.
    pub active: Option<Arc<ActiveModule>>,
    /// The modules that were active before, the latest last; at most 64.
    pub history: Arc<Vec<ActiveModule>>,
    /// The last activation that did not migrate the state. The active module cannot start from older
    /// snapshots.
    pub state_since: LogIndex,
    /// The log index of the last rollback, reset or restore. The state may lack earlier writes that clients have
    /// seen.
    pub set_back_at: LogIndex,
    /// The steady time at which the active module's clock is paused, because the module trapped on work that was
    /// due after that time.
    pub paused_ms: Option<u64>,
    /// The rollback state, if one is kept.
    pub previous: Option<Arc<KeptState>>,
    /// The other kept states, the oldest first. From log version 13, like the next three fields.
    pub older: Arc<Vec<KeptState>>,
    /// The kind of the last switch that has changed more than limits.
    pub cause: Cause,
    /// The kept state to which that switch has returned.
    pub restored: Option<LogIndex>,
    /// The module that a rollback has replaced by the active one.
    pub abandoned: Option<ModuleId>,
    /// The number of commands that this machine has received since it was added.
    pub commands: u64,
    /// How many of these commands were ticks. Counted from log version 10.
    pub ticks: u64,
    /// The value of `commands` when the state was last known to be that of a reset. From log version 12.
    pub empty_at: Option<u64>,
    /// The rules on keys, by name, with the last removed ones. From log version 13.
    pub rules: Arc<BTreeMap<String, Rule>>,
    /// Replies to the last commands with an idempotency key.
    pub(crate) replies: KnownReplies,
    pub(crate) kept_replies: Option<KeptReplies>,
    /// Digest of all entries and their outcomes.
    pub digest: StateDigest,
    /// The digest at the last checkpoints, the latest last; at most 16.
    pub marks: Arc<Vec<Mark>>,
    /// Fields that a newer build added. Written back unchanged.
    pub unknown: UnknownFields,
}

impl MachineMeta {
    /// The rules for rollbacks, at this state.
    pub(crate) fn way_back(&self) -> WayBack<'_> {
        WayBack {
            active: self.active.as_deref(),
            history: &self.history,
            previous: self.previous.as_deref(),
            state_since: self.state_since,
            is_empty: self.empty_at == Some(self.commands),
        }
    }

    /// The modules that cannot be removed before log version 6, in which the machine decides that.
    pub(crate) fn needed_modules(&self) -> [Option<ModuleId>; 3] {
        [
            self.active.as_ref().map(|active| active.module),
            self.history.last().map(|before| before.module),
            self.previous.as_ref().map(|kept| kept.active.module),
        ]
    }

    /// Counts the command in `entry`.
    pub(crate) fn count(&mut self, entry: &MachineEntry) {
        let command = entry.command();
        let is_tick = command.is_some_and(|command| command.bytes.is_empty());
        self.commands += 1;
        self.ticks += u64::from(is_tick && entry.rules().has_full_history);
    }

    /// The number of commands that were no ticks.
    pub(crate) fn client_commands(&self) -> u64 {
        self.commands.saturating_sub(self.ticks)
    }

    /// The number of commands of clients since a state was kept.
    pub(crate) fn commands_since(&self, kept: &KeptState) -> u64 {
        self.commands
            .saturating_sub(kept.commands)
            .saturating_sub(self.ticks.saturating_sub(kept.ticks))
    }

    /// The number of commands of clients since the rollback state was kept.
    pub fn commands_since_previous(&self) -> u64 {
        self.previous
            .as_deref()
            .map_or(0, |kept| self.commands_since(kept))
    }

    /// Advances the wall clock to the time of an activation.
    pub(crate) fn note_time_of(&mut self, activation: &Activation) {
        self.time.wall_ms = self.time.wall_ms.max(activation.time_ms);
    }

    /// The log index of the last activation, 0 without a module.
    pub(crate) fn active_since(&self) -> LogIndex {
        self.active.as_ref().map_or(0, |active| active.since)
    }

    /// Whether the active module is a stored machine.
    pub fn is_stored(&self) -> bool {
        let active = self.active.as_ref();
        active.is_some_and(|active| active.description.stored)
    }

    /// Whether the active module has tables.
    pub(crate) fn has_tables(&self) -> bool {
        let active = self.active.as_ref();
        active.is_some_and(|active| active.description.speaks(rkv_schema::PROTOCOL))
    }

    /// The context for an activation in a dry run.
    pub fn now(&self) -> Context {
        let id = self.applied.unwrap_or(LogId::new_term_index(0, 0));
        self.context(id, self.time, 0)
    }

    /// The context that the new module sees: as if the activation had already succeeded.
    pub(crate) fn at_activation(&self, activation: &Activation, id: LogId, seed: u64) -> Context {
        let mut now = self.context(id, self.time, seed);
        now.time = self.time;
        now.time.wall_ms = now.time.wall_ms.max(activation.time_ms);
        if activation.state != StateSource::Migrate && self.active.is_some() {
            now.state_since = id.index;
        }
        now
    }

    /// Records what a repeated request must know to change nothing.
    fn note_cause(&mut self, activation: &Activation) {
        let (cause, active) = (
            Cause::of(activation),
            self.active.as_ref().map(|active| active.module),
        );
        let is_same = self.way_back().is_active(activation);
        // A halted node that resumes here may not know the active module.
        if !is_same || !activation.keep_previous && cause == Cause::Reset {
            self.abandoned = active.filter(|_| matches!(cause, Cause::Rollback | Cause::Return));
        }
        if !is_same || activation.state != StateSource::Migrate {
            self.restored = self.source(activation.state).map(|kept| kept.until);
            self.cause = cause;
        }
    }

    fn replies_to_keep(&self) -> KeptReplies {
        KeptReplies {
            replies: self.replies.clone(),
            until_ms: self.time.steady_ms.saturating_add(KEPT_MS),
        }
    }

    /// Removes the machine at `index`. A machine that is added under the same name inherits only the kept states.
    pub(crate) fn remove(&mut self, index: LogIndex, shelf: Shelf) {
        self.kept_replies = Some(self.replies_to_keep());
        self.replies.truncate(0);
        self.set_shelf(shelf);
        (self.active, self.history, self.paused_ms, self.empty_at) = Default::default();
        (self.cause, self.restored, self.abandoned) = (Cause::Removal, None, None);
        (self.state_since, self.set_back_at) = (index, index);
    }

    /// Makes `next` the active module, with the kept states `shelf`.
    pub(crate) fn activate(
        &mut self,
        next: ActiveModule,
        activation: &Activation,
        shelf: Shelf,
        rules: Rules,
    ) {
        let (state, fate) = (activation.state, self.way_back().fate(activation, rules));
        let source = self.source(state).map(|kept| (kept.until, kept.was_empty));
        let is_empty = match state {
            StateSource::Reset => true,
            StateSource::Migrate => self.active.is_none() || self.way_back().is_empty,
            StateSource::Previous | StateSource::Kept(_) => {
                source.is_some_and(|(_, was_empty)| was_empty)
            }
            StateSource::Snapshot(_) => false,
        };
        let is_known = is_empty && rules.spares_rollback_state;
        self.empty_at = is_known.then_some(self.commands);
        if rules.keeps_states {
            self.note_cause(activation);
        }
        if state != StateSource::Migrate {
            self.state_since = next.since;
            if self.active.is_some() {
                self.set_back_at = next.since;
            }
        }
        let is_set_aside =
            state != StateSource::Migrate && shelf.previous.is_some() && rules.has_full_history;
        let set_aside = is_set_aside.then(|| self.replies_to_keep());
        let kept = match fate {
            Fate::Stays => None,
            Fate::Replaced | Fate::Dropped => std::mem::replace(&mut self.kept_replies, set_aside),
        };
        let previous = self.previous.as_ref().map(|kept| kept.until);
        match (state, source) {
            (_, Some((until, _)))
                if Some(until) == previous
                    && let Some(kept) = kept =>
            {
                self.replies = kept.replies
            }
            // Forget the replies to commands that the new state lacks, so that a retry applies them. After a
            // replay, the caller sets the replies.
            (_, Some((until, _))) => self.replies.truncate(until),
            (StateSource::Reset | StateSource::Snapshot(_), _) => self.replies.truncate(0),
            _ => {}
        }
        self.set_shelf(shelf);
        self.paused_ms = None;
        if let Some(replaced) = self.active.replace(Arc::new(next)) {
            let history = Arc::make_mut(&mut self.history);
            history.push(Arc::unwrap_or_clone(replaced));
        }
        if self.history.len() > MAX_HISTORY {
            // Changes of limits must not push out the module of a rollback.
            let earlier = self.way_back().earlier_module().map(|module| module.since);
            let is_needed = earlier == Some(self.history[0].since) && rules.spares_rollback_state;
            Arc::make_mut(&mut self.history).remove(usize::from(is_needed));
        }
    }
}
