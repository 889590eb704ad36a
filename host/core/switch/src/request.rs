//! The request for a switch.

use rkv_types::settings::Edits;
use rkv_types::{LogIndex, ModuleId};

/// The default number of recent commands that a dry run replays.
pub const REPLAYED_COMMANDS: u32 = 1_000;

/// A change of what a machine runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Switch {
    /// Gives a machine its first module.
    Add(ModuleId),
    /// Gives the present state to a module.
    Activate(ModuleId),
    /// Like `Activate`, for the active module. Changes only settings or limits.
    Configure,
    /// Like `Activate`, for the bundled store. Replaces only a store that a release has bundled.
    UpgradeStore(ModuleId),
    /// Starts a module with an empty state.
    Reset(ModuleId),
    /// Gives a module the newest snapshot that all ready voters have, and the commands after it.
    FromSnapshot(ModuleId),
    /// Gives the present state to the earlier module, with that module's limits.
    RollBack,
    /// Returns to the rollback state, with its module and limits.
    Return,
    /// Returns to a kept state, or to the machine's newest one.
    Restore(Option<LogIndex>),
}

/// The limits that a request sets. The others stay as they are.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct WantedLimits {
    /// The module's linear memory.
    pub memory_bytes: Option<u64>,
    /// The fuel of one command.
    pub fuel_per_entry: Option<u64>,
    /// The size of a stored machine.
    pub quota_bytes: Option<u64>,
}

/// How a new module is tried.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Checks {
    /// Whether the check for determinism is skipped.
    pub is_unchecked: bool,
    /// Whether any difference stops the switch, as does a replay that is empty or incomplete.
    pub is_strict: bool,
    /// How many recent commands the dry run replays.
    pub commands: u32,
}

impl Default for Checks {
    fn default() -> Self {
        Self {
            is_unchecked: false,
            is_strict: false,
            commands: REPLAYED_COMMANDS,
        }
    }
}

/// A request for a switch.
#[derive(Debug, Clone)]
pub struct Request {
    /// The change.
    pub switch: Switch,
    /// The limits of the module.
    pub limits: WantedLimits,
    /// The settings that change. The others stay as they are.
    pub settings: Edits,
    /// A text for the history.
    pub message: Option<String>,
    /// The module that must be active before.
    pub expect: Option<ModuleId>,
    /// `None` skips the trial.
    pub checks: Option<Checks>,
    /// Whether the caller accepts the findings that need confirmation.
    pub confirm: bool,
    /// Allows a memory limit that not every member can provide, and discarding a state that cannot be kept.
    pub force: bool,
    /// The user who asks, for the history.
    pub user: Option<String>,
}

impl Request {
    /// A request of the node itself, which needs no trial.
    pub fn untried(switch: Switch) -> Self {
        Self {
            switch,
            limits: WantedLimits::default(),
            settings: Edits::default(),
            message: None,
            expect: None,
            checks: None,
            confirm: false,
            force: false,
            user: None,
        }
    }
}
