//! The result of a try.

use rkv_schema::Outlook;
use rkv_types::{Failure, TrapKind};
use serde::Serialize;

use super::{Comparison, FunctionReport, Ground, Objection, WayBackReport, objections};
use crate::check::Checked;
use crate::store::StoreReport;

/// The result of a dry run, and of the check.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct DryRun {
    /// Whether the module restored the state.
    pub accepted: bool,
    /// Why the module was not accepted, in words.
    pub reason: Option<String>,
    /// Why the module was not accepted.
    #[serde(skip)]
    pub cause: Option<Cause>,
    /// The error with which an activation would be refused.
    #[serde(skip)]
    pub failure: Option<Failure>,
    /// Whether the module is a stored machine, which converts a state in `adopt`, and has no `migrate`.
    pub stored: bool,
    /// The size in bytes of the live state that the module received: its snapshot, or its map.
    pub state_bytes: u64,
    /// The size in bytes of the module's own snapshot of the same state.
    pub migrated_bytes: u64,
    /// Whether that snapshot differs from the live one, although both have the same schema.
    pub state_changed: bool,
    /// The linear memory that the module uses after the restore, in bytes.
    pub memory_bytes: u64,
    /// Duration in ms. An activation takes about as long.
    pub elapsed_ms: u64,
    /// Whether earlier commands were replayed, and all steps have reached their end.
    pub coverage: Coverage,
    /// The comparison on the newest commands, if a replay was requested and there are commands.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replay: Option<Comparison>,
    /// How the activation would change the tables, if the module has tables.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tables: Option<Outlook>,
    /// For a plain module: the comparison on the recent queries, and on the next timers.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub probes: Vec<FunctionReport>,
    /// The trial of a module that speaks the store's protocol.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub store: Option<StoreReport>,
    /// Whether a plain rollback would work. `None` if it was not tried.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub way_back: Option<WayBackReport>,
    /// The steps of the check, as `rkvd fsm check` prints them. `None` if it has not run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub check: Option<String>,
    /// The reasons not to activate the module.
    pub stops: Vec<Objection>,
}

/// Why a module cannot take over a state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    /// The module has refused the state, or has broken the protocol of tables.
    Refused,
    /// A module has trapped or reached a limit while the state was handed over.
    Trapped(TrapKind),
    /// The module has restored the state, but cannot read its own snapshot of it.
    CannotReadItself,
}

/// How much a lack of differences says.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Coverage {
    /// No earlier command was replayed.
    #[default]
    Empty,
    /// The replay or the trial of a store has ended early, or has left out calls.
    Incomplete,
    /// Commands were replayed, and no step has ended early.
    Complete,
}

impl Coverage {
    pub(super) fn of(tried: &DryRun) -> Self {
        let is_store_cut = (tried.store.as_ref()).is_some_and(|store| store.reason.is_some());
        match &tried.replay {
            Some(replay) if replay.reason.is_some() => Self::Incomplete,
            _ if is_store_cut => Self::Incomplete,
            Some(replay) if replay.commands > 0 => Self::Complete,
            _ => Self::Empty,
        }
    }
}

impl DryRun {
    /// The trap that has kept the module from taking over the state.
    pub fn trap(&self) -> Option<TrapKind> {
        match self.cause? {
            Cause::Trapped(kind) => Some(kind),
            Cause::Refused | Cause::CannotReadItself => None,
        }
    }

    /// Adds a reason to stop if the modules differ at all, or if the dry run cannot tell.
    pub fn stop_at_any_doubt(&mut self) {
        let differs = |replay: &Comparison| {
            replay.differences > 0 || replay.state_differs || replay.refusals_change_state
        };
        let has_differences = self.state_changed
            || !self.stops.is_empty()
            || self.replay.as_ref().is_some_and(differs)
            || self.probes.iter().any(|probe| probe.differences > 0);
        let doubt = match self.coverage {
            _ if has_differences => "found differences",
            Coverage::Empty => "replayed no command",
            Coverage::Incomplete => "ended early",
            Coverage::Complete => return,
        };
        let (kind, text) = (Ground::Strict, format!("the dry run has {doubt}"));
        self.stops.push(Objection { kind, text });
    }

    /// The report if there is nothing to try.
    pub(crate) fn of_nothing() -> Self {
        Self {
            accepted: true,
            ..Self::default()
        }
    }

    pub(crate) fn add_check(&mut self, checked: Checked) {
        self.stops.extend(objections::of_check(&checked));
        self.check = Some(checked.text);
    }
}
