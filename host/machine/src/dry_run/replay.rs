//! Replays the newest commands with the active module, and then with a new module. At most one instance exists besides
//! the live one.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rkv_state::Saved;
use rkv_types::{LogIndex, TrapKind};
use rkv_wire::Reply;

use super::comparison::{Comparison, Record};
use super::rehearsal::Rehearsal;
use super::start::{Source, Start};
use super::stop::{Deadline, Stop};
use super::{Candidate, differ, in_ms};
use crate::meta::Handled;

/// Applies up to `commands` of the newest commands on copies of an earlier state, with the active module and with
/// another. Also returns the state of the new module, if it has run them all.
pub(super) fn of_log(
    source: &Source,
    candidate: &Candidate,
    commands: u32,
) -> (Comparison, Option<Saved>) {
    let mut comparison = Comparison::default();
    let state = compare(source, candidate, commands, &mut comparison)
        .map_err(|(who, stop)| comparison.reason = Some(format!("the {who} module: {stop}")));
    (comparison, state.ok())
}

/// Why a replay ended early, and with which module: `active` or `new`.
type Ended = (&'static str, Stop);

fn compare(
    source: &Source,
    candidate: &Candidate,
    commands: u32,
    comparison: &mut Comparison,
) -> Result<Saved, Ended> {
    let of_old = |stop: Stop| ("active", stop);
    let of_new = |stop: Stop| ("new", stop);
    let start = Start::find(source, commands.into()).map_err(of_old)?;
    let most = Limit::Commands(usize::try_from(commands).unwrap_or(usize::MAX));

    let (mut records, mut took) = (Vec::new(), Duration::ZERO);
    let old = || {
        let setup = source.context.setup_of(&source.active)?;
        Rehearsal::new(&start, setup, source.traps.clone(), Deadline::start())
    };
    let old_state = rehearse(old(), most, &mut took, |it| records.push(Record::from(it)));
    comparison.old_ms = in_ms(took);

    // A command that crashed a node's process must not run again, with any module.
    let mut crashing: BTreeMap<LogIndex, TrapKind> = source.traps.clone();
    crashing.retain(|_, kind| *kind == TrapKind::Crash);
    let new = || {
        let setup = candidate.setup(&source.context)?;
        Rehearsal::new(&start, setup, crashing.clone(), Deadline::start())
    };
    let (most, mut records, mut refused) = (
        Limit::WithTicks(records.len()),
        records.iter(),
        BTreeSet::new(),
    );
    let mut took = Duration::ZERO;
    let new_state = rehearse(new(), most, &mut took, |handled| {
        if handled.was_executed && matches!(handled.reply, Reply::Refused(_)) {
            refused.insert(handled.context.index);
        }
        if let Some(old) = records.next() {
            comparison.add(old, handled.into());
        }
    });
    comparison.new_ms = in_ms(took);
    let (new_state, old_state) = (new_state.map_err(of_new)?, old_state.map_err(of_old)?);

    let differs = |other: &Saved| differ(other, &new_state).map_err(|error| of_new(error.into()));
    comparison.state_differs = differs(&old_state)?;
    if !refused.is_empty() {
        let without = new().map(|rehearsal| rehearsal.without(refused));
        let without = rehearse(without, most, &mut took, drop).map_err(of_new)?;
        comparison.refusals_change_state = differs(&without)?;
    }
    Ok(new_state)
}

#[derive(Clone, Copy)]
enum Limit {
    Commands(usize),
    WithTicks(usize),
}

/// Applies up to `most` commands, and sets the time that they took. Returns the state after them.
fn rehearse(
    rehearsal: Result<Rehearsal, Stop>,
    most: Limit,
    took: &mut Duration,
    mut take: impl FnMut(Handled),
) -> Result<Saved, Stop> {
    let mut rehearsal = rehearsal?;
    let (Limit::Commands(mut left) | Limit::WithTicks(mut left)) = most;
    let counts = |it: &&Handled| !it.is_tick || matches!(most, Limit::WithTicks(_));
    while left > 0
        && let Some(handled) = rehearsal.step(left)?
    {
        *took = rehearsal.took;
        left -= handled.iter().filter(counts).count();
        handled.into_iter().for_each(&mut take);
    }
    rehearsal.save()
}
