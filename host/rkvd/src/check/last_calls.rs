//! The queries and the timers of a plain module, on its state after the history. The scenarios only compare such
//! calls, so a query that always traps would pass them.

use std::collections::BTreeSet;
use std::io::{self, Write};

use rkv_state::{Failed, Sandbox, StateError};
use rkv_types::TrapKind;

use super::finding::Finding;
use super::history::Entry;
use super::report::{self, INDENT};
use super::run::Verdict;
use super::text::Shown;

const MAX_QUERIES: usize = 200;
const MAX_QUERY_TRAPS: usize = 3;
const MAX_TIMERS: usize = 20;

#[derive(Default)]
struct Queries<'a> {
    answered: usize,
    traps: Vec<(&'a [u8], TrapKind)>,
}

/// Sends the first entries as queries, which include the lines of `--entries`. Then runs the next timers.
pub(super) fn check(
    mut sandbox: Sandbox,
    entries: &[Entry],
    out: &mut impl Write,
) -> io::Result<Verdict> {
    let failed = |doing, error: StateError| Finding::Call {
        doing,
        reason: error.to_string(),
    };
    let finding = match queries(&mut sandbox, entries) {
        Ok(queries) => {
            print(&queries, out)?;
            timers(&mut sandbox).unwrap_or_else(|error| Some(failed("a timer", error)))
        }
        Err(error) => Some(failed("answering queries", error)),
    };
    let Some(finding) = finding else {
        return Ok(Verdict::Good);
    };
    report::step("runs its queries and its next timers", &Err(finding), out)?;
    Ok(Verdict::Bad)
}

fn queries<'a>(sandbox: &mut Sandbox, entries: &'a [Entry]) -> Result<Queries<'a>, StateError> {
    let (mut seen, mut found) = (BTreeSet::new(), Queries::default());
    let all = entries.iter().map(|it| &it.command[..]);
    for query in all.filter(|it| seen.insert(*it)).take(MAX_QUERIES) {
        match sandbox.query(None, query)? {
            Ok(_) => found.answered += 1,
            Err(Failed::Trapped(kind)) => found.traps.push((query, kind)),
            Err(Failed::Refused(_)) => {}
        }
        if found.traps.len() >= MAX_QUERY_TRAPS {
            break;
        }
    }
    Ok(found)
}

fn print(queries: &Queries<'_>, out: &mut impl Write) -> io::Result<()> {
    if let Some((query, kind)) = queries.traps.first() {
        writeln!(out, "WARNING a query trapped ({kind}): {}", Shown(query))?;
    }
    if queries.answered == 0 {
        writeln!(
            out,
            "UNTRIED no query was answered, so a fault in a query, or in state that only queries read, would not show\n\
             {INDENT}add queries to the file of --entries"
        )?;
    }
    Ok(())
}

fn timers(sandbox: &mut Sandbox) -> Result<Option<Finding>, StateError> {
    for _ in 0..MAX_TIMERS {
        let Some((_, outcome)) = sandbox.run_next_timer()? else {
            break;
        };
        if let Err(Failed::Trapped(kind)) = outcome.response {
            let entry = sandbox.position().1.index;
            return Ok(Some(Finding::Timer { entry, kind }));
        }
    }
    Ok(None)
}
