//! The result of a try.

use std::ops::Deref;

use rkv_api::switch::{Comparison, Coverage, DryRunReport, Ground, Objection};
use rkv_types::{Failure, TrapKind};
use serde::Serialize;

/// The result of a dry run: the report for the client, and what only the node needs.
#[derive(Debug, Clone, Default, Serialize)]
#[serde(transparent)]
pub struct DryRun {
    /// The report for the client.
    pub report: DryRunReport,
    /// Why the module was not accepted.
    #[serde(skip)]
    pub cause: Option<Cause>,
    /// The error with which an activation would be refused.
    #[serde(skip)]
    pub failure: Option<Failure>,
    /// The changes of arguments that open pages do not survive.
    #[serde(skip)]
    pub(super) broken_calls: Vec<String>,
}

impl Deref for DryRun {
    type Target = DryRunReport;

    fn deref(&self) -> &DryRunReport {
        &self.report
    }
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

pub(super) fn coverage(tried: &DryRunReport) -> Coverage {
    let is_store_cut = (tried.store.as_ref()).is_some_and(|store| store.reason.is_some());
    match &tried.replay {
        Some(replay) if replay.reason.is_some() => Coverage::Incomplete,
        _ if is_store_cut => Coverage::Incomplete,
        Some(replay) if replay.commands > 0 => Coverage::Complete,
        _ => Coverage::Empty,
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
        self.report.stops.push(Objection { kind, text });
    }
}
