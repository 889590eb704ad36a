//! The published state of a state machine, which the rest of the node can read without locking the machine.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use rkv_map::{MapError, MapFile};
use rkv_schema::{CATALOG_KEY, OUTBOXES_KEY, Status, TIMERS_KEY};
use rkv_state::{Calls, Usage};
use rkv_types::{LogIndex, Mark, ModuleId, StateDigest};
use rkv_wire::Rule;

use crate::apply::{Machine, Quarantine, Rejection};
use crate::meta::{ActiveModule, Cause, KeptState, WayBack, add_mark, digest_at};

/// Commands are refused above this share of the module's memory limit, or of its quota. The rest is for entries that are already
/// in the log.
const SOFT_PERCENT: u64 = 90;

/// Number of snapshots whose digest is remembered.
const MAX_SNAPSHOT_DIGESTS: usize = 4;

/// The kind of digest that two nodes compare.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Subject {
    /// The digest of all outcomes up to a checkpoint.
    Outcomes,
    /// The digest of the module's part of a snapshot.
    State,
}

/// A difference between this node and the leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Divergence {
    /// What was compared.
    pub subject: Subject,
    /// The log index of the checkpoint or snapshot.
    pub index: LogIndex,
}

/// The state machine of this node after some batch of entries.
#[derive(Debug, Clone, Default)]
pub struct View {
    /// The last entry applied.
    pub applied: Option<LogIndex>,
    /// The active module.
    pub active: Option<Arc<ActiveModule>>,
    /// The modules that were active before, oldest first.
    pub history: Arc<Vec<ActiveModule>>,
    /// The description of the rollback state, if one is kept.
    pub previous: Option<Arc<KeptState>>,
    older: Arc<Vec<KeptState>>,
    /// The rules on keys, by name, with the last removed ones.
    pub rules: Arc<BTreeMap<String, Rule>>,
    /// The kept states whose data this node lacks.
    pub missing: Vec<LogIndex>,
    /// The kind of the last switch that has changed more than limits.
    pub cause: Cause,
    /// The kept state to which that switch has returned.
    pub restored: Option<LogIndex>,
    /// The module that a rollback has replaced by the active one.
    pub abandoned: Option<ModuleId>,
    /// Why the last activation was refused, if it was.
    pub rejection: Rejection,
    /// The last activation that did not migrate the state.
    pub state_since: LogIndex,
    /// The last rollback, reset or restore.
    pub set_back_at: LogIndex,
    /// The number of commands that this machine has received since it was added.
    pub commands: u64,
    /// The number of commands of clients that the rollback state lacks.
    pub commands_since_previous: u64,
    /// The statistics of the calls.
    pub calls: Option<Arc<Calls>>,
    /// When this node applied the last command.
    pub last_command_at: Option<Instant>,
    /// The digest of all outcomes at the last entry applied.
    pub digest: StateDigest,
    /// The digests of all outcomes at the last checkpoints, the latest last.
    pub checkpoints: Arc<Vec<Mark>>,
    /// The steady time of the last entry applied.
    pub steady_ms: u64,
    /// The wall clock of that entry, in ms since 1970.
    pub wall_ms: u64,
    /// The steady time at which the module's clock is paused, because the module traps on work that is due after that
    /// time.
    pub paused_ms: Option<u64>,
    /// A warning, if the module could not write its last snapshot or could not read it back.
    pub(crate) snapshot_fault: Option<String>,
    /// The warnings and backlogs of a service.
    pub of_tables: Arc<Status>,
    /// The index of the last activation for which this process has successfully read back a snapshot. Large snapshots
    /// are read back only once for each activation.
    pub(crate) proven_since: Option<LogIndex>,
    /// The module's resource usage, and when the module wants to run next.
    pub usage: Usage,
    /// The file of a stored machine.
    pub file: Option<Arc<MapFile>>,
    /// Incremented whenever the state is loaded from a snapshot.
    pub(crate) loads: u64,
    /// See [`WayBack`].
    is_empty: bool,
    /// Why the machine is halted.
    halted: Option<Quarantine>,
    /// Why the state differs from the majority's state.
    diverged: Option<Quarantine>,
    /// The digests of the module's part of the last snapshots that this process wrote, the latest last.
    snapshots: Arc<Vec<Mark>>,
}

impl View {
    /// Whether this view is up to date with `machine`.
    pub(crate) fn is_current(&self, machine: &Machine) -> bool {
        let usage = machine.usage();
        self.applied == machine.meta.applied.map(|id| id.index)
            && self.loads == machine.loads
            && (self.usage.rebuilds, self.usage.memory_bytes)
                == (usage.rebuilds, usage.memory_bytes)
            && self.halted.as_ref() == machine.halted()
    }

    /// Builds the next view from the current state of `machine`.
    pub(crate) fn next(&self, machine: &Machine) -> Self {
        let meta = &machine.meta;
        let (applied, usage) = (meta.applied.map(|id| id.index), machine.usage());
        let has_same_tables = (self.commands, self.loads) == (meta.commands, machine.loads)
            && self.active.as_ref().map_or(0, |active| active.since) == meta.active_since();
        Self {
            applied,
            active: meta.active.clone(),
            history: Arc::clone(&meta.history),
            previous: meta.previous.clone(),
            older: Arc::clone(&meta.older),
            rules: Arc::clone(&meta.rules),
            missing: machine.missing(),
            cause: meta.cause,
            restored: meta.restored,
            abandoned: meta.abandoned,
            rejection: machine.rejection,
            state_since: meta.state_since,
            set_back_at: meta.set_back_at,
            commands: meta.commands,
            commands_since_previous: meta.commands_since_previous(),
            calls: machine.calls(),
            last_command_at: if meta.commands == self.commands {
                self.last_command_at
            } else {
                Some(Instant::now())
            },
            digest: meta.digest,
            checkpoints: Arc::clone(&meta.marks),
            steady_ms: meta.time.steady_ms,
            wall_ms: meta.time.wall_ms,
            paused_ms: meta.paused_ms,
            snapshot_fault: self.snapshot_fault.clone(),
            of_tables: if has_same_tables {
                Arc::clone(&self.of_tables)
            } else {
                // Damage is reported by the module's next call, which reads the catalog too.
                Arc::new(status_of_tables(machine).unwrap_or_default())
            },
            proven_since: self.proven_since,
            usage,
            file: machine.map().and_then(|map| map.file().cloned()),
            loads: machine.loads,
            is_empty: meta.way_back().is_empty,
            halted: machine.halted().cloned(),
            diverged: self.diverged.clone(),
            snapshots: Arc::clone(&self.snapshots),
        }
    }

    pub(crate) fn diverged(&self) -> Option<&Quarantine> {
        self.diverged.as_ref()
    }

    /// Why the state must not be used, or `None` if it can be used.
    pub fn quarantine(&self) -> Option<&Quarantine> {
        self.halted.as_ref().or(self.diverged.as_ref())
    }

    /// Whether this node has no state.
    pub fn is_halted(&self) -> bool {
        self.halted.is_some()
    }

    /// The log index of the last switch that replaced or removed a module.
    pub fn last_switch(&self) -> Option<LogIndex> {
        let active = self
            .active
            .as_ref()
            .filter(|_| !self.history.is_empty() || self.restored.is_some());
        active
            .map(|active| active.since)
            .or(self.is_removed().then_some(self.state_since))
    }

    /// Whether the machine was removed, and exists only for its kept states.
    pub fn is_removed(&self) -> bool {
        self.cause == Cause::Removal
    }

    /// Whether the present state is still that of a reset.
    pub fn is_empty(&self) -> bool {
        self.is_empty
    }

    /// All kept states.
    pub fn kept(&self) -> impl Iterator<Item = &KeptState> {
        self.older.iter().chain(self.previous.as_deref())
    }

    /// The kept state with this id, or the newest one.
    pub fn kept_state(&self, id: Option<LogIndex>) -> Option<&KeptState> {
        let chosen = self
            .kept()
            .filter(|kept| id.is_none_or(|id| id == kept.until));
        chosen.max_by_key(|kept| kept.until)
    }

    /// Whether the active module supports a protocol. `None` without a module.
    pub fn speaks(&self, protocol: &str) -> Option<bool> {
        Some(self.active.as_ref()?.description.speaks(protocol))
    }

    /// Whether the active module is a service.
    pub fn has_tables(&self) -> bool {
        self.speaks(rkv_schema::PROTOCOL) == Some(true)
    }

    /// Whether a module is active, or needed for a rollback.
    pub fn needs(&self, module: ModuleId) -> bool {
        let way = self.way_back();
        let kept = way.previous.map(|previous| &previous.active);
        let needed = [way.active, way.earlier_module(), kept];
        needed.iter().flatten().any(|used| used.module == module)
    }

    /// The rules on keys that have not been removed.
    pub fn key_rules(&self) -> impl Iterator<Item = &Rule> {
        self.rules.values().filter(|rule| rule.current.is_some())
    }

    /// The rules for rollbacks, at this state.
    pub fn way_back(&self) -> WayBack<'_> {
        WayBack {
            active: self.active.as_deref(),
            history: &self.history,
            previous: self.previous.as_deref(),
            state_since: self.state_since,
            is_empty: self.is_empty,
        }
    }

    /// Whether the active module is a stored machine.
    pub fn is_stored(&self) -> bool {
        let active = self.active.as_ref();
        active.is_some_and(|active| active.description.stored)
    }

    /// The used bytes and their limit. The limit is the quota for a stored machine, and the memory limit otherwise.
    pub fn room(&self) -> (u64, u64) {
        match (&self.active, self.usage.map) {
            (None, _) => (0, u64::MAX),
            (Some(active), Some(map)) => (map.used_bytes, active.limits.quota_bytes),
            (Some(active), None) => (self.usage.memory_bytes, active.limits.memory_bytes),
        }
    }

    /// The use above which commands should be refused, in bytes.
    pub fn soft_limit(&self) -> u64 {
        self.room().1 / 100 * SOFT_PERCENT
    }

    /// Whether commands that may need more room are refused.
    pub fn is_full(&self) -> bool {
        self.room().0 > self.soft_limit()
    }

    /// A message if the machine has been waiting for a flush of its map for too long.
    pub fn flush_stall(&self) -> Option<String> {
        self.file.as_ref()?.stall()
    }

    /// Problems with the module that do not prevent it from serving commands, one line each.
    pub fn warnings(&self) -> Vec<String> {
        let timers = self.paused_ms.map(|paused_ms| {
            if paused_ms == rkv_state::HELD {
                return "import: the machine refuses all calls until an import or a repair ends. If that was interrupted, repeat it, or keep \
                        what it has written with `rkv machine retry`".to_owned();
            }
            format!(
                "timers: the module fails on what is due after the steady time of {paused_ms} ms, so its clock stands \
                 still there: nothing ends or begins by time until a module is activated. For the bundled store, run \
                 `rkv upgrade store`"
            )
        });
        let full = self.is_full().then(|| self.lack_of_room());
        let file = self.file.as_ref();
        let damage = file.and_then(|file| Some(format!("disk: {}", file.warning()?)));
        let missing = (!self.missing.is_empty()).then(|| format!("kept states: the data of {:?} is missing or damaged on this node, so its backups and the nodes that copy from it lack that data: replace this node, or delete the states with `rkv kept rm`", self.missing));
        let rules = (self.usage.failed_rules > 0).then(|| {
            "rules: a rule has trapped on an existing key, so it has no private pairs: `rkv rule ls` shows the cause".to_owned()
        });
        let warnings = [
            missing,
            timers,
            rules,
            self.snapshot_fault.clone(),
            full,
            damage,
        ];
        let warnings = warnings.into_iter().flatten();
        warnings.chain(self.of_tables.warnings.clone()).collect()
    }

    /// The warning of a machine that [is full](Self::is_full).
    fn lack_of_room(&self) -> String {
        let [used, limit] = <[u64; 2]>::from(self.room()).map(|bytes| bytes.div_ceil(1 << 20));
        if self.is_stored() && self.has_tables() {
            format!(
                "quota: the state has {used} of {limit} MiB, so commands that exceed the quota are refused, and timers and \
                 jobs may wait: delete rows, or activate the module again with a higher quota_mb"
            )
        } else if self.is_stored() {
            format!(
                "quota: the state has {used} of {limit} MiB, so puts of keys and all that exceeds the quota are \
                 refused: delete data (for keys, then run `rkv compact`), or activate the module again with a higher \
                 quota_mb"
            )
        } else {
            format!(
                "memory: the module uses {used} of {limit} MiB, so commands are refused, except deletes of keys: \
                 activate it again with a higher memory_mb"
            )
        }
    }

    /// The digest of all outcomes at the checkpoint at `index`, if it is remembered.
    pub fn checkpoint_digest(&self, index: LogIndex) -> Option<StateDigest> {
        digest_at(&self.checkpoints, index)
    }

    /// The last checkpoint, with the digest of all outcomes.
    pub fn newest_checkpoint(&self) -> Option<Mark> {
        self.checkpoints.last().copied()
    }

    /// The last snapshot that this process wrote, with the digest of the module's part.
    pub fn newest_snapshot(&self) -> Option<Mark> {
        self.snapshots.last().copied()
    }

    /// The digest of the module's part of the snapshot at `index`, if this process wrote that snapshot recently.
    pub fn snapshot_digest(&self, index: LogIndex) -> Option<StateDigest> {
        digest_at(&self.snapshots, index)
    }

    pub(crate) fn add_snapshot(&mut self, mark: Mark) {
        add_mark(&mut self.snapshots, mark, MAX_SNAPSHOT_DIGESTS);
    }

    /// Records why the state differs from the majority's state. Clears the snapshot digests, which may belong to a
    /// different state.
    pub(crate) fn set_diverged(&mut self, diverged: Option<Quarantine>) {
        self.diverged = diverged;
        self.snapshots = Arc::default();
    }
}

fn status_of_tables(machine: &Machine) -> Result<Status, MapError> {
    let Some(map) = machine.map().filter(|_| machine.meta.has_tables()) else {
        return Ok(Status::default());
    };
    let (catalog, timers) = (map.peek(CATALOG_KEY)?, map.peek(TIMERS_KEY)?);
    let outboxes = map.peek(OUTBOXES_KEY)?;
    Ok(Status::of(
        catalog.as_deref(),
        timers.as_deref(),
        outboxes.as_deref(),
    ))
}
