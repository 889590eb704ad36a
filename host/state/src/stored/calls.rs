//! Statistics of the calls to a service, for each function.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use serde::Serialize;

use super::Done;
use crate::Failed;

/// Calls of further functions are counted together, as are messages that name no function.
const MAX_FUNCTIONS: usize = 1_000;
const OTHER: &str = "(other)";

pub(super) const TIMERS: &str = "(timers and jobs)";
const OPERATOR: &str = "(operator)";

/// The totals of one function on this node, since the node has loaded the machine.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub struct CallTotals {
    /// All calls.
    pub calls: u64,
    /// The calls that returned an error.
    pub refusals: u64,
    /// The calls that trapped.
    pub traps: u64,
    /// The time of all calls, in microseconds.
    pub time_us: u64,
    /// The fuel of all calls.
    pub fuel: u64,
}

/// The totals of all functions of a service.
#[derive(Debug, Default)]
pub struct Calls(Mutex<BTreeMap<String, CallTotals>>);

/// The function that a message such as `{"hold":{}}` names.
pub(super) fn function_of<'a>(caller: Option<&str>, message: &'a [u8]) -> &'a str {
    if caller.is_some_and(|it| it.starts_with('\0')) {
        return OPERATOR;
    }
    let start = &message[..message.len().min(256)];
    let name = start.split(|byte| *byte == b'"').nth(1).unwrap_or_default();
    let name = str::from_utf8(name).ok();
    name.filter(|it| rkv_schema::is_name(it)).unwrap_or(OTHER)
}

impl Calls {
    /// The totals by the name of the function.
    pub fn totals(&self) -> BTreeMap<String, CallTotals> {
        self.0.lock().clone()
    }

    pub(super) fn record<T>(&self, function: &str, done: &Done<T>, time: Duration, fuel: u64) {
        let (Ok(result), mut all) = (done, self.0.lock()) else {
            return;
        };
        let failed = result.as_ref().err();
        // A client must not be able to fill the list with names that the service does not have.
        let may_be_made_up = matches!(failed, Some(Failed::Refused(it)) if it.code == rkv_schema::MALFORMED)
            && function != OPERATOR;
        let is_listed = all.contains_key(function) || !may_be_made_up && all.len() < MAX_FUNCTIONS;
        let totals = all
            .entry(if is_listed { function } else { OTHER }.to_owned())
            .or_default();
        totals.calls += 1;
        totals.refusals += u64::from(matches!(failed, Some(Failed::Refused(_))));
        totals.traps += u64::from(matches!(failed, Some(Failed::Trapped(_))));
        totals.time_us = totals.time_us.saturating_add(time.as_micros() as u64);
        totals.fuel = totals.fuel.saturating_add(fuel);
    }
}
