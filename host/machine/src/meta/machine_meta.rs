//! Machine metadata: the host's replicated data about one state machine.

use std::sync::Arc;

use rkv_types::clock::Time;
use rkv_types::{Description, Limits, LogIndex, Mark, ModuleId, StateDigest, UnknownFields};
use rkv_wasm::Context;
use rkv_wire::{Activation, LogId, StateSource};

use super::replies::KnownReplies;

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
}

impl ActiveModule {
    /// The module of the activation at log index `since`.
    pub(crate) fn new(activation: &Activation, description: Description, since: LogIndex) -> Self {
        Self {
            module: activation.module,
            description,
            limits: activation.limits.clone(),
            fingerprint: activation.fingerprint,
            since,
        }
    }
}

/// Describes the rollback state: the state that the last activation replaced. Its data is in the snapshots, or in
/// the map.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Previous {
    /// The module that the state belongs to.
    pub active: ActiveModule,
    /// The activation that replaced it. The state includes all entries before this index.
    pub until: LogIndex,
    /// The size of the saved state in bytes.
    pub bytes: u64,
    /// Value of [`MachineMeta::commands`] at that time.
    pub commands: u64,
    /// Whether the state is in a stored machine's map, as the old values of the keys that have changed since.
    pub is_in_map: bool,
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
    pub previous: Option<Arc<Previous>>,
    /// The number of commands that this machine has received since it was added.
    pub commands: u64,
    /// Replies to the last commands with an idempotency key.
    pub(crate) replies: KnownReplies,
    /// Digest of all entries and their outcomes.
    pub digest: StateDigest,
    /// The digest at the last checkpoints, the latest last; at most 16.
    pub marks: Arc<Vec<Mark>>,
    /// Fields that a newer build added. Written back unchanged.
    pub unknown: UnknownFields,
}

impl MachineMeta {
    /// The modules that are active, or needed for a rollback.
    pub(crate) fn needed_modules(&self) -> [Option<ModuleId>; 3] {
        [
            self.active.as_ref().map(|active| active.module),
            self.history.last().map(|before| before.module),
            self.previous.as_ref().map(|kept| kept.active.module),
        ]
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
    pub(crate) fn now(&self) -> Context {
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

    /// Makes `next` the active module. `previous` is the new rollback state, if one is kept.
    pub(crate) fn activate(
        &mut self,
        next: ActiveModule,
        state: StateSource,
        previous: Option<Previous>,
    ) {
        if state != StateSource::Migrate {
            self.state_since = next.since;
            if self.active.is_some() {
                self.set_back_at = next.since;
            }
        }
        match (state, &self.previous) {
            // Forget the replies to commands that the new state lacks, so that a retry applies them. After a
            // replay, the caller sets the replies.
            (StateSource::Reset | StateSource::Snapshot(_), _) => self.replies.truncate(0),
            (StateSource::Previous, Some(restored)) => self.replies.truncate(restored.until),
            (StateSource::Previous, None) | (StateSource::Migrate, _) => {}
        }
        self.previous = previous.map(Arc::new);
        self.paused_ms = None;
        if let Some(replaced) = self.active.replace(Arc::new(next)) {
            let history = Arc::make_mut(&mut self.history);
            history.push(Arc::unwrap_or_clone(replaced));
            let surplus = history.len().saturating_sub(MAX_HISTORY);
            history.drain(..surplus);
        }
    }
}
