//! The queries and the timers of a plain module, on its state after the history. The scenarios only compare such
//! calls, so a query that always traps would pass them.

use std::collections::BTreeSet;

use rkv_state::{Failed, StateError};

use super::finding::Finding;
use super::history::Entry;
use super::report::Report;
use super::text::Shown;
use crate::sandbox::Sandbox;

const MAX_QUERIES: usize = 200;
const MAX_QUERY_TRAPS: usize = 3;
const MAX_TIMERS: usize = 20;

/// Sends the first entries as queries, which include the examples. Then runs the next timers.
pub(super) fn check(mut sandbox: Sandbox, entries: &[Entry], report: &mut Report<'_>) {
    let ran = queries(&mut sandbox, entries, report)
        .map_err(Finding::of_call("answering queries"))
        .and_then(|()| timers(&mut sandbox));
    if ran.is_err() {
        report.step("runs its queries and its next timers", ran);
    }
}

fn queries(
    sandbox: &mut Sandbox,
    entries: &[Entry],
    report: &mut Report<'_>,
) -> Result<(), StateError> {
    let (mut seen, mut is_answered, mut traps) = (BTreeSet::new(), false, 0);
    let all = entries.iter().map(|entry| &entry.command[..]);
    for query in all.filter(|query| seen.insert(*query)).take(MAX_QUERIES) {
        let response = sandbox.query(None, query)?;
        is_answered |= response.is_ok();
        if let Err(Failed::Trapped(kind)) = response {
            traps += 1;
            if traps == 1 {
                report.line(
                    "WARNING",
                    format!("a query trapped ({kind}): {}", Shown(query)),
                );
            } else if traps == MAX_QUERY_TRAPS {
                break;
            }
        }
    }
    if !is_answered {
        let text = "no query was answered, so a fault in a query, or in state that only queries read, would not show";
        report.line("UNTRIED", text);
        report.detail("add queries to the file of --entries");
    }
    Ok(())
}

fn timers(sandbox: &mut Sandbox) -> Result<(), Finding> {
    for _ in 0..MAX_TIMERS {
        let Some((_, outcome)) = sandbox
            .run_next_timer()
            .map_err(Finding::of_call("a timer"))?
        else {
            break;
        };
        if let Err(Failed::Trapped(kind)) = outcome.response {
            let entry = sandbox.position().1.index;
            return Err(Finding::Timer { entry, kind });
        }
    }
    Ok(())
}
