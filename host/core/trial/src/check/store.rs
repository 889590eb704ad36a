//! Tries a module that speaks the store's protocol as a store, as a dry run does.

use rkv_api::switch::{PartReport, PartResult};
use rkv_state::{Rules, Setup};
use rkv_wasm::Context;

use super::report::Report;
use crate::store::StoreTrial;

/// Other answers and refusals may be intended, so only the dry run stops for them: it knows the active module.
pub(super) fn check(setup: &Setup, now: Context, report: &mut Report<'_>) {
    let trial = StoreTrial {
        new: setup,
        active: None,
        position: (Rules::NEWEST, now),
        caller: None,
    };
    let mut parts = trial.run(None).parts;
    let count = parts.len();
    parts.retain(|part| part.result.stops());
    if parts.is_empty() {
        report.line("ok", format!("works as a store, in all {count} parts"));
    }
    parts.sort_by(|left, right| (right.result, &left.detail).cmp(&(left.result, &right.detail)));
    let is_same = |left: &PartReport, right: &PartReport| {
        (left.result, &left.detail) == (right.result, &right.detail)
    };
    for same in parts.chunk_by(is_same) {
        let label = match same[0].result {
            PartResult::Fails => "FAILED",
            PartResult::Differs => "WARNING",
            _ => "UNTRIED",
        };
        let names: Vec<&str> = same.iter().map(|part| &*part.name).collect();
        let detail = same[0].detail.as_deref();
        let detail = detail.unwrap_or("the trial has ended after several traps, or took too long");
        let names = names.join(", ");
        report.line(label, format!("works as a store: {names}"));
        report.detail(detail);
        if same[0].result == PartResult::Fails {
            report
                .checked
                .failures
                .push(format!("`works as a store` ({detail})"));
        }
    }
}
