//! Replays the recorded calls of a service. Both modules get each call on the state that the call had, and their writes are
//! undone. So a fault in one function causes no differences in other functions.

mod copies;
mod verdict;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use rkv_api::switch::{Comparison, Differing};
use rkv_map::View;
use rkv_schema::Kind;
use rkv_state::{Call, Effects, Failed, Recording, Setup, Stored};
use rkv_types::clock::now_ms;
use rkv_wasm::Context;

use super::comparison::{add_difference, add_to_function, count_command, report_of};
use super::{Trial, in_ms, logged_errors};
use crate::stop::{Deadline, Stop, expect_waiter};
use copies::Copies;

/// The time limits of a replay, and of the calls of one function in it. A call in progress is not interrupted.
const LONGEST: Duration = Duration::from_secs(10);
const LONGEST_FUNCTION: Duration = Duration::from_secs(2);

/// The newest commands that supply the arguments of made-up queries.
const ARGUMENT_SOURCES: usize = 200;

/// The commands that the new module runs before the dry run tries a rollback.
const WAY_BACK_COMMANDS: u32 = 100;

struct Replay<'a> {
    trial: &'a Trial,
    copies: Copies,
    comparison: &'a mut Comparison,
    deadline: Deadline,
    /// The time of the active and of the new module, and of both for each function.
    took: [Duration; 2],
    took_by_function: BTreeMap<String, Duration>,
}

/// Replays up to `commands` of the commands and timers that lead to the map `view`, and the queries between them. Also tries
/// made-up queries, and the timers that are set.
pub(super) fn replay(
    trial: &Trial,
    active: &Setup,
    recorded: (&View, &Recording),
    commands: u32,
) -> Comparison {
    let mut comparison = Comparison::default();
    if let Err(stop) = compare(trial, active, recorded, commands, &mut comparison) {
        comparison.reason = Some(format!("the replay has ended early: {stop}"));
    }
    comparison
}

/// The newest commands of each function, oldest first.
pub(super) fn newest_commands(recording: &Recording) -> Vec<Call> {
    let calls = chosen(recording, WAY_BACK_COMMANDS).into_iter();
    let calls = calls.map(|at| &recording.steps()[at].call);
    let commands = calls.filter(|call| call.kind == Some(Kind::Command));
    commands.cloned().collect()
}

fn compare(
    trial: &Trial,
    active: &Setup,
    (view, recording): (&View, &Recording),
    commands: u32,
    comparison: &mut Comparison,
) -> Result<(), Stop> {
    let (deadline, copies) = (Deadline::after(LONGEST), Copies::of(trial, active, view)?);
    for (kind, name) in copies.versions.functions() {
        report_of(comparison, kind, &name);
    }
    comparison
        .warnings
        .extend(copies.versions.warnings().cloned());
    let mut replay = Replay {
        trial,
        copies,
        comparison,
        deadline,
        took: Default::default(),
        took_by_function: BTreeMap::new(),
    };
    let made_up = replay.made_up_calls(recording)?;
    let replayed = replay.recorded_calls(recording, &chosen(recording, commands));
    [replay.comparison.old_ms, replay.comparison.new_ms] = replay.took.map(in_ms);
    replayed?;
    replay.copies.prepare(trial.position.1, true)?;
    for call in &made_up {
        replay.try_call(call, false)?;
    }
    Ok(())
}

/// The positions of the steps to replay. Each function gets an equal share of `commands`, with its newest calls.
fn chosen(recording: &Recording, commands: u32) -> BTreeSet<usize> {
    let (steps, ages) = (recording.steps(), recording.ages());
    let (mut queries, mut others): (Vec<usize>, Vec<usize>) =
        (0..steps.len()).partition(|at| steps[*at].call.is_query());
    for positions in [&mut queries, &mut others] {
        positions.sort_by_key(|at| (ages[*at], Reverse(*at)));
        positions.truncate(commands as usize);
    }
    queries.into_iter().chain(others).collect()
}

impl Replay<'_> {
    fn made_up_calls(&self, recording: &Recording) -> Result<Vec<Call>, Stop> {
        let (versions, now) = (&self.copies.versions, self.trial.position.1);
        let commands = recording.steps().iter().rev().map(|step| &step.call);
        let commands = commands.filter(|call| call.kind == Some(Kind::Command));
        let commands = commands.map(|call| (call.caller.as_deref(), &call.message[..]));
        let queries = versions.made_up_queries(commands.take(ARGUMENT_SOURCES))?;
        let queries = queries.into_iter().map(|(caller, message)| Call {
            kind: Some(Kind::Query),
            context: now,
            caller: caller.map(str::to_owned),
            message,
        });
        let timer = |ahead_ms: u64| {
            let mut context: Context = now;
            context.time.wall_ms = now.time.wall_ms.saturating_add(ahead_ms);
            context.time.steady_ms = now.time.steady_ms.saturating_add(ahead_ms);
            Call {
                kind: None,
                context,
                caller: None,
                message: Vec::new(),
            }
        };
        let timers = versions.next_timers(now.time)?;
        Ok(queries.chain(timers.into_iter().map(timer)).collect())
    }

    /// Moves the copies back to the first chosen step, and then forward to the present state.
    fn recorded_calls(
        &mut self,
        recording: &Recording,
        chosen: &BTreeSet<usize>,
    ) -> Result<(), Stop> {
        let steps = recording.steps();
        let first = chosen.first().copied().unwrap_or(steps.len());
        for step in steps.range(first..).rev() {
            self.copies.go_back(&step.changes)?;
        }
        for (at, step) in (first..).zip(steps.range(first..)) {
            expect_waiter()?;
            let mut agreed = None;
            if chosen.contains(&at) {
                if self.copies.prepare(step.call.context, false)? {
                    agreed = self.try_call(&step.call, true)?;
                } else {
                    let reason = "some calls were left out, because the new module refuses the rows of their time, or takes too \
                                  long to index or convert these rows";
                    self.leave_out(reason.to_owned());
                }
            }
            self.copies.go_on(&step.changes, agreed)?;
        }
        Ok(())
    }

    fn leave_out(&mut self, reason: String) {
        self.comparison.reason.get_or_insert(reason);
    }

    /// Returns the effects in both modules, if they were compared and agree.
    fn try_call(&mut self, call: &Call, is_recorded: bool) -> Result<Option<[Effects; 2]>, Stop> {
        let function = call.function();
        self.deadline.check()?;
        if self.took_by_function.get(function) > Some(&LONGEST_FUNCTION) {
            let seconds = LONGEST_FUNCTION.as_secs();
            self.leave_out(format!(
                "the calls of {function} took longer than {seconds} s"
            ));
            return Ok(None);
        }
        let (started_ms, rules) = (now_ms(), self.trial.position.0);
        let spent = (self.took_by_function.entry(function.to_owned())).or_default();
        let mut run = |copy: &mut Stored, total: &mut Duration| {
            let started = Instant::now();
            let effects = copy.rehearse(call, rules);
            *total += started.elapsed();
            *spent += started.elapsed();
            effects
        };
        let old = run(&mut self.copies.old, &mut self.took[0])?;
        // A made-up call that fails shows nothing, and neither does a call that only an earlier version understood.
        let is_unknown = matches!(&old.response, Err(Failed::Refused(failure)) if failure.code == rkv_schema::MALFORMED);
        if is_unknown || !is_recorded && old.response.is_err() {
            return Ok(None);
        }
        let new = run(&mut self.copies.new, &mut self.took[1])?;
        if matches!(&new.response, Err(Failed::Refused(failure)) if failure.code == rkv_schema::BUILDING)
            && old.response != new.response
        {
            self.leave_out(format!(
                "{function} needs an index that is built only after the activation"
            ));
            return Ok(None);
        }
        let Some(mut verdict) = verdict::of(&self.copies.versions, call, &old, &new) else {
            self.leave_out(format!("a call of {function} writes too much to compare"));
            return Ok(None);
        };
        if is_recorded && !call.is_query() && !verdict.functions.is_empty() {
            count_command(self.comparison, call.context.index);
        }
        for (name, calls) in &verdict.functions {
            report_of(self.comparison, call.kind, name).calls += calls;
        }
        self.comparison.warnings.append(&mut verdict.warnings);
        let Some((name, mut difference)) = verdict.difference else {
            return Ok(Some([old, new]));
        };
        if difference.what == Differing::Trap && matches!(new.response, Err(Failed::Trapped(_))) {
            let logged = logged_errors(&self.trial.new.module, started_ms);
            (difference.new).extend(logged.last().map(|text| format!(": {text}")));
        }
        if self.copies.versions.runs_init() {
            let warning = "only the new version has the rows that `init` writes, which may explain differences";
            self.comparison.warnings.insert(warning.to_owned());
        }
        add_to_function(report_of(self.comparison, call.kind, &name), &difference);
        add_difference(self.comparison, difference);
        Ok(None)
    }
}
