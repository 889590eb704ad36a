//! Statistics of the calls to a module: for each function of a service, and otherwise for each kind of call.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use rkv_schema::{Kind, is_name};
use serde::Serialize;

use super::{Accounts, Done};
use crate::{ActiveCalls, EXCEPTION, Failed};

/// Calls of further functions are counted together, as are messages that name no function.
const MAX_FUNCTIONS: usize = 1_000;
const OTHER: &str = "(other)";

/// The status of a node names this many functions that have failed. Further ones are counted together.
const MAX_FAILING: usize = 50;

pub(super) const TIMERS: &str = "(timers and jobs)";
const COMMANDS: &str = "(commands)";
const QUERIES: &str = "(queries)";
const OPERATOR: &str = "(operator)";

/// The totals of one function on this node, since the node has loaded the machine.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub struct CallTotals {
    /// All calls.
    pub calls: u64,
    /// The calls that returned an error.
    pub refusals: u64,
    /// The calls that threw an exception. They are part of `refusals`.
    pub exceptions: u64,
    /// The calls that trapped.
    pub traps: u64,
    /// The time of all calls, in microseconds.
    pub time_us: u64,
    /// The fuel of all calls.
    pub fuel: u64,
}

/// The totals of all functions of a machine.
#[derive(Debug, Default)]
pub struct Calls {
    totals: Mutex<Totals>,
    pub(super) accounts: OnceLock<Arc<dyn Accounts>>,
}

#[derive(Debug, Default)]
struct Totals {
    now: BTreeMap<String, CallTotals>,
    at_activation: BTreeMap<String, CallTotals>,
}

/// The function that a message such as `{"hold":{}}` names.
pub fn function_of<'a>(caller: Option<&str>, message: &'a [u8]) -> &'a str {
    if caller == Some(rkv_schema::OPERATOR) {
        return OPERATOR;
    }
    let start = &message[..message.len().min(256)];
    let name = start.split(|byte| *byte == b'"').nth(1).unwrap_or_default();
    let name = str::from_utf8(name).ok();
    name.filter(|name| is_name(name)).unwrap_or(OTHER)
}

impl Calls {
    /// The totals by the name of the function.
    pub fn totals(&self) -> BTreeMap<String, CallTotals> {
        self.totals.lock().now.clone()
    }

    /// The part of the totals that the active module has caused.
    pub fn of_active(&self) -> ActiveCalls {
        let (totals, mut active) = (self.totals.lock(), ActiveCalls::default());
        for (name, now) in totals.now.iter().filter(|(name, _)| *name != OPERATOR) {
            let before = totals.at_activation.get(name).copied().unwrap_or_default();
            let calls = now.calls - before.calls;
            let failures = (now.exceptions - before.exceptions) + (now.traps - before.traps);
            match name.as_str() {
                TIMERS => active.wakes += calls,
                _ => active.calls += calls,
            }
            if failures > 0 {
                let has_room = active.failing.len() < MAX_FAILING;
                let name = if has_room { name.as_str() } else { OTHER };
                let failing = active.failing.entry(name.to_owned()).or_default();
                failing.calls += calls;
                failing.failures += failures;
            }
        }
        active
    }

    /// Attributes all further calls to a new activation.
    pub(super) fn begin_activation(&self) {
        let mut totals = self.totals.lock();
        totals.at_activation = totals.now.clone();
    }

    /// Counts a recorded call as an exception after all.
    pub(super) fn add_exception(&self, function: &str) {
        if let Some(totals) = self.totals.lock().now.get_mut(function) {
            totals.refusals += 1;
            totals.exceptions += 1;
        }
    }

    /// Counts calls of a module that is no service, by how each has failed. `kind` is `None` for timers.
    pub(crate) fn count<'a>(
        &self,
        kind: Option<Kind>,
        calls: impl IntoIterator<Item = Option<&'a Failed>>,
    ) {
        let name = match kind {
            Some(Kind::Command) => COMMANDS,
            Some(Kind::Query) => QUERIES,
            None => TIMERS,
        };
        let all = &mut self.totals.lock().now;
        // `entry` would allocate at every call.
        let totals = match all.get_mut(name) {
            Some(totals) => totals,
            None => all.entry(name.to_owned()).or_default(),
        };
        for failed in calls {
            totals.calls += 1;
            totals.traps += u64::from(matches!(failed, Some(Failed::Trapped(_))));
        }
    }

    pub(super) fn record<T>(&self, function: &str, done: &Done<T>, time: Duration, fuel: u64) {
        let (Ok(result), mut guard) = (done, self.totals.lock()) else {
            return;
        };
        let all = &mut guard.now;
        let failed = result.as_ref().err();
        let code = match failed {
            Some(Failed::Refused(failure)) => Some(failure.code),
            _ => None,
        };
        // A client must not be able to fill the list with names that the service does not have.
        let may_be_made_up = code == Some(rkv_schema::MALFORMED) && function != OPERATOR;
        let may_be_added = !may_be_made_up && all.len() < MAX_FUNCTIONS;
        let new_name = if may_be_added { function } else { OTHER };
        let totals = match all.get_mut(function) {
            Some(totals) => totals,
            None => all.entry(new_name.to_owned()).or_default(),
        };
        totals.calls += 1;
        totals.refusals += u64::from(code.is_some());
        totals.exceptions += u64::from(code == Some(EXCEPTION));
        totals.traps += u64::from(matches!(failed, Some(Failed::Trapped(_))));
        totals.time_us = totals.time_us.saturating_add(time.as_micros() as u64);
        totals.fuel = totals.fuel.saturating_add(fuel);
    }
}

#[cfg(test)]
mod tests {
    use rkv_types::Failure;

    use super::*;

    #[test]
    fn exceptions_are_counted_per_activation_and_in_the_totals() {
        let calls = Calls::default();
        let refuse = |function: &str, code: u32| {
            let message = String::new();
            let done: Done<()> = Ok(Err(Failed::Refused(Failure { code, message })));
            calls.record(function, &done, Duration::ZERO, 0);
        };
        refuse("ask", EXCEPTION);
        calls.begin_activation();
        refuse("ask", 10);
        refuse("bid", 10);
        refuse("bid", EXCEPTION);
        refuse(OPERATOR, 10);
        let (active, ask) = (calls.of_active(), calls.totals()["ask"]);
        assert_eq!((ask.refusals, ask.exceptions), (2, 1));
        assert_eq!((active.calls, active.failing.len()), (3, 1));
        let bid = active.failing["bid"];
        assert_eq!((bid.calls, bid.failures), (2, 1));
    }
}
