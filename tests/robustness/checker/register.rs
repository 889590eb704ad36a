//! The model of one key. Porcupine (`porcupine-rs`) searches for an order of the operations that the model accepts.

use std::collections::HashSet;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};

use porcupine_rs::{Model, Operation, check_operations};

/// Bounds the time and the memory of one search, in which each step can add an entry to Porcupine's cache. Its own
/// timeout would bound no memory, and would depend on the load of the machine.
const MAX_STEPS: usize = 2_000_000;

/// Operations that a report shows before and after the time that no valid order passes.
const SHOWN: usize = 12;

/// Nanoseconds since the run began.
pub(crate) type Timestamp = u64;

/// A value. All writes of a history have different values.
pub(crate) type Value = u64;

/// An operation on one key, with its result.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Call {
    /// Writes a value.
    Put(Value),
    /// Replaced the value, which was the expected one.
    Swap {
        expected: Option<Value>,
        value: Value,
    },
    /// Removes the value.
    Delete,
    /// Returned this value, or that there is none.
    Get(Option<Value>),
}

/// An operation with its start and end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Event {
    /// It took effect at or after this time.
    pub(crate) invoked: Timestamp,
    /// It took effect at or before this time. `None`: the outcome is unknown, so it took effect at
    /// any time after its start, or never.
    pub(crate) returned: Option<Timestamp>,
    pub(crate) call: Call,
}

impl Event {
    fn is_pending_delete(&self) -> bool {
        self.call == Call::Delete && self.returned.is_none()
    }
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
struct Register {
    value: Option<Value>,
    /// Deletes of unknown outcome that were sent, and have not taken effect yet. Each can explain one missing value.
    /// If they stayed open operations instead, the search would try every subset of them.
    pending_deletes: usize,
}

impl Register {
    /// The state after `event`, or `None` if its result is impossible in this state.
    fn after(mut self, event: &Event) -> Option<Self> {
        if let Call::Get(seen) | Call::Swap { expected: seen, .. } = event.call {
            if seen.is_none() && self.value.take().is_some() {
                self.pending_deletes = self.pending_deletes.checked_sub(1)?;
            }
            if seen != self.value {
                return None;
            }
        }
        match event.call {
            Call::Put(value) | Call::Swap { value, .. } => self.value = Some(value),
            Call::Delete if event.is_pending_delete() => self.pending_deletes += 1,
            Call::Delete => self.value = None,
            Call::Get(_) => {}
        }
        Some(self)
    }
}

/// How far a search has come.
#[derive(Debug, Default)]
struct Progress {
    steps: AtomicUsize,
    /// The latest start of an operation that the model has accepted.
    reached: AtomicU64,
}

impl Model for Register {
    type State = Self;
    type Op = (Event, Arc<Progress>);
    type Metadata = ();

    fn init() -> Self {
        Self::default()
    }

    /// Beyond the bound every step is refused, so the search ends without an order.
    fn step(state: &Self, (event, progress): &Self::Op) -> (bool, Self) {
        match state.after(event) {
            Some(next) if progress.steps.fetch_add(1, Relaxed) < MAX_STEPS => {
                progress.reached.fetch_max(event.invoked, Relaxed);
                (true, next)
            }
            _ => (false, *state),
        }
    }
}

/// Checks that the operations on one key are linearizable. `history` can be in any order, and the key has no value at
/// first. A history that Porcupine cannot decide within [`MAX_STEPS`] fails too.
pub(crate) fn check(key: impl fmt::Display, history: &[Event]) -> Result<(), String> {
    let progress = Arc::new(Progress::default());
    let operations: Vec<_> = without_unseen_writes(history)
        .map(|event| operation(event, &progress))
        .collect();
    if check_operations(&operations) {
        return Ok(());
    }
    let verdict = if progress.steps.load(Relaxed) > MAX_STEPS {
        format!("cannot decide {key} within {MAX_STEPS} steps. With fewer clients it may")
    } else {
        format!("rejects {key}: it is not linearizable")
    };
    let report = report(history, progress.reached.load(Relaxed));
    Err(format!("Porcupine {verdict}. {report}"))
}

/// Assumes that a write of unknown outcome never took effect if nobody read its value. That is one of its possible
/// outcomes, so this hides no violation. Nor does it invent one, because a client reads a value before it swaps it.
fn without_unseen_writes(history: &[Event]) -> impl Iterator<Item = Event> {
    let read = |event: &Event| match event.call {
        Call::Get(seen) => seen,
        Call::Swap { expected, .. } if event.returned.is_some() => expected,
        _ => None,
    };
    let seen: HashSet<Value> = history.iter().filter_map(read).collect();
    history
        .iter()
        .copied()
        .filter(move |event| match event.call {
            Call::Put(value) | Call::Swap { value, .. } => {
                event.returned.is_some() || seen.contains(&value)
            }
            Call::Delete | Call::Get(_) => true,
        })
}

fn operation(event: Event, progress: &Arc<Progress>) -> Operation<Register> {
    let call_time = event.invoked.cast_signed();
    let return_time = match event.returned {
        Some(returned) => returned.cast_signed(),
        None if event.is_pending_delete() => call_time,
        None => i64::MAX,
    };
    Operation {
        client_id: None,
        call_time,
        return_time,
        op: (event, Arc::clone(progress)),
        metadata: None,
    }
}

/// The operations around `reached`, by their end. One of the first that end after it fits no order. Porcupine's own
/// report costs as much for each step as the history is long.
fn report(history: &[Event], reached: Timestamp) -> String {
    let end = |event: &Event| event.returned.unwrap_or(event.invoked);
    let mut events = history.to_vec();
    events.sort_by_key(end);
    let (before, after) = events.split_at(events.partition_point(|event| end(event) < reached));
    let lines = |events: &[Event]| events.iter().map(Event::to_string).collect::<Vec<_>>();
    format!(
        "Operations by their end, with times in ms:\n{}\nNo order was found that includes all of these:\n{}",
        lines(&before[before.len().saturating_sub(SHOWN)..]).join("\n"),
        lines(&after[..after.len().min(SHOWN)]).join("\n")
    )
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ms = |moment: Timestamp| (moment / 1_000_000).to_string();
        let returned = self.returned.map_or("unknown".to_owned(), ms);
        write!(
            f,
            "{:>8} - {returned:>8}  {:?}",
            ms(self.invoked),
            self.call
        )
    }
}

#[cfg(test)]
mod tests;
