//! Gives two versions of a plain module the recent queries and the next timers, on the present state. The log has no
//! queries, and only the timers that were due.

use rkv_api::switch::{Difference, Differing, FunctionReport};
use rkv_schema::Kind;
use rkv_state::{Call, Failed, Outcome, Response, Saved};

use super::comparison::{Record, add_to_function, untried};
use super::takeover::differ;
use super::{Live, Trial};
use crate::excerpt::excerpt;
use crate::sandbox::Sandbox;
use crate::stop::{Deadline, MAX_TRAPS, Stop};

const MAX_TIMERS: usize = 10;

/// The results of one module for the queries and timers.
struct Probed {
    answers: Vec<Record>,
    timers: Vec<Record>,
    /// The state after the timers, if any have run.
    after: Option<Saved>,
}

/// Returns a report for the queries and one for the timers. `compares_states` is false if the states differ anyway.
pub(super) fn compare(
    trial: &Trial,
    live: &Live,
    compares_states: bool,
) -> Result<Vec<FunctionReport>, Stop> {
    let (position, recent) = (trial.position, &live.copy.queries);
    let (index, saved) = (position.1.index, || Some(live.saved.clone()));
    let old = probe(
        Sandbox::resume(&live.copy.setup, saved(), position)?,
        recent,
    )?;
    let new = probe(Sandbox::activate(&trial.new, saved(), position)?, recent)?;

    let mut queries = untried(Some(Kind::Query), "queries");
    let answers = old.answers.iter().zip(new.answers).zip(recent);
    for ((old, new), query) in answers {
        queries.calls += 1;
        if let Some(mut difference) = old.difference(new) {
            difference.call = excerpt(&query.message);
            add_to_function(&mut queries, &difference);
        }
    }

    let mut timers = untried(None, "timers");
    let none = record(index, Ok(b"no timer".to_vec()));
    timers.calls = old.timers.len().max(new.timers.len()) as u64;
    let mut pairs =
        (0..MAX_TIMERS).map(|at| [&old.timers, &new.timers].map(|timers| timers.get(at)));
    // After one difference the two states differ, so later timers say nothing.
    let mut first = pairs.find_map(|[old, new]| {
        old.unwrap_or(&none)
            .difference(new.unwrap_or(&none).clone())
    });
    if let (None, true, Some(old), Some(new)) = (&first, compares_states, &old.after, &new.after)
        && differ(old, new)?
    {
        first = Some(Difference {
            index,
            what: Differing::State,
            old: "that of the active module".to_owned(),
            new: "another state".to_owned(),
            ..Difference::default()
        });
    }
    if let Some(found) = &first {
        add_to_function(&mut timers, found);
    }
    Ok(vec![queries, timers])
}

fn record(index: u64, response: Response) -> Record {
    let events = Vec::new();
    Record::of(index, Outcome { response, events })
}

fn probe(mut sandbox: Sandbox, queries: &[Call]) -> Result<Probed, Stop> {
    let (index, deadline) = (sandbox.position().1.index, Deadline::start());
    let (mut answers, mut traps) = (Vec::new(), 0);
    for query in queries {
        // The report counts only the queries that both modules have answered.
        if traps >= MAX_TRAPS || deadline.check().is_err() {
            break;
        }
        let response = sandbox.query(query.caller.as_deref(), &query.message)?;
        traps += usize::from(matches!(response, Err(Failed::Trapped(_))));
        answers.push(record(index, response));
    }
    let (mut timers, mut after) = (Vec::new(), None);
    let deadline = Deadline::start();
    while timers.len() < MAX_TIMERS
        && let Some((ms, mut outcome)) = sandbox.run_next_timer()?
    {
        outcome.response = (outcome.response).map(|_| format!("a timer after {ms} ms").into());
        let has_failed = outcome.response.is_err();
        timers.push(Record::of(index, outcome));
        if has_failed {
            break;
        }
        deadline.check()?;
    }
    if !timers.is_empty() {
        after = Some(sandbox.save()?);
    }
    Ok(Probed {
        answers,
        timers,
        after,
    })
}
