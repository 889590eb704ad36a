//! The findings that stop a switch. No client has a rule of its own.

use rkv_api::services::Outlook;
use rkv_api::switch::{Ground, Objection, PartReport, PartResult};

use super::DryRun;
use crate::check::Checked;

fn objection(kind: Ground, text: String) -> Objection {
    Objection { kind, text }
}

/// `loses_store` says that only the active module speaks the store's protocol.
pub(super) fn of(tried: &DryRun, loses_store: bool, starts_empty: bool) -> Vec<Objection> {
    let mut found = Vec::new();
    let mut add = |kind, text| found.push(objection(kind, text));
    if let Some(reason) = &tried.reason {
        add(
            Ground::State,
            format!("the module cannot take over the state: {reason}"),
        );
    }
    let failures = tried.replay.as_ref().map_or(0, |replay| replay.failures)
        + tried.probes.iter().map(|probe| probe.failures).sum::<u64>();
    if failures > 0 {
        let text = format!(
            "the new version throws or traps in {failures} of the calls that succeeded before"
        );
        add(Ground::Failures, text);
    }
    if !tried.broken_calls.is_empty() {
        let calls = tried.broken_calls.join("; ");
        let text = format!(
            "pages that are open or cached would fail: {calls} (keep old arguments, and make new ones optional)"
        );
        add(Ground::Pages, text);
    }
    if loses_store && tried.accepted {
        let text = format!(
            "the new module does not list {} in its protocols, so all requests for keys would fail",
            rkv_kv_api::PROTOCOL
        );
        add(Ground::Store, text);
    } else if let Some(store) = &tried.store {
        // A store that starts empty has no clients who rely on other answers.
        let matters = |part: &PartReport| !starts_empty || part.result == PartResult::Fails;
        // Only for a store: a new schema of another machine may rule out a plain rollback on purpose.
        let way_back = (tried.way_back.as_ref()).and_then(|way_back| way_back.reason.as_ref());
        if let Some(text) = disabled(&store.parts).filter(|_| store.parts.iter().any(matters)) {
            add(Ground::Store, text);
        } else if let Some(reason) = way_back {
            add(
                Ground::WayBack,
                format!("a plain rollback would not work: {reason}"),
            );
        }
    }
    let hazards: Vec<&str> = tried.tables.iter().flat_map(Outlook::hazards).collect();
    if !hazards.is_empty() {
        add(
            Ground::Plan,
            format!("the plan needs confirmation: {}", hazards.join("; ")),
        );
    }
    found
}

pub(super) fn limits(failure: String) -> Objection {
    objection(
        Ground::Limits,
        format!("the limits are too low for the module ({failure})"),
    )
}

/// Names only the first failed step, because the others often have the same cause.
pub(crate) fn of_check(checked: &Checked) -> impl Iterator<Item = Objection> {
    let failed = checked.failures.first().map(|failure| {
        objection(
            Ground::Check,
            format!("the module fails the check {failure}"),
        )
    });
    let throwing = checked.throwing.first_key_value().map(|(name, failure)| {
        let others = and_more(checked.throwing.len());
        objection(
            Ground::Throws,
            format!(
                "{name}{others} threw or trapped in the check, and never succeeded ({failure})"
            ),
        )
    });
    failed.into_iter().chain(throwing)
}

/// Follows the name of the first of `count` items.
fn and_more(count: usize) -> String {
    match count {
        0 | 1 => String::new(),
        count => format!(" and {} more", count - 1),
    }
}

/// Names the worst part, because the others often have the same cause.
fn disabled(parts: &[PartReport]) -> Option<String> {
    let stopping = || parts.iter().filter(|part| part.result.stops());
    let worst = stopping().rev().max_by_key(|part| part.result)?;
    let others = and_more(stopping().count());
    Some(match (worst.result, &worst.detail) {
        (PartResult::Untried, _) | (_, None) => format!(
            "the trial of the store has ended before the part `{}`{others}",
            worst.name
        ),
        (_, Some(detail)) => format!(
            "the new module breaks the store's part `{}`{others} ({detail})",
            worst.name
        ),
    })
}
