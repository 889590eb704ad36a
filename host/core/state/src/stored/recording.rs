//! The recent calls of a service, for dry runs. No result depends on a recording, and each node has its own.
//!
//! A dry run gives each call the state that the call had, so the calls need not be consecutive. The changes of a call that is
//! not kept, such as a tick, are joined to those of the call before it.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::sync::Arc;

use rkv_map::Changes;
use rkv_schema::{CATALOG_KEY, Kind};
use rkv_wasm::Context;

use super::calls;

/// The calls that are kept of each command, and of all timers together. A tenth of that is kept of each query.
const CALLS_PER_FUNCTION: usize = 1_000;

/// Above this much memory, the oldest calls are dropped.
const MAX_BYTES: usize = 8 << 20;

/// Longer queries are not kept, so that queries cannot push out the commands.
const MAX_QUERY_BYTES: usize = 1 << 10;

/// How long a call is kept, in ms. Its changes include the old values of rows that have been erased since.
const MAX_AGE_MS: u64 = 24 * 60 * 60 * 1_000;

/// The memory of a step in addition to its message and its changes.
const STEP_BYTES: usize = 256;

/// A call of a service.
#[derive(Clone, PartialEq, Eq)]
pub struct Call {
    /// `None` for a run of the timers that are due.
    pub kind: Option<Kind>,
    /// The position in the log, the time and the seed.
    pub context: Context,
    /// The user, if authentication is on.
    pub caller: Option<String>,
    /// The function with its arguments. Empty for timers.
    pub message: Vec<u8>,
}

impl Call {
    /// The name of the command or query, or one name for all timers.
    pub fn function(&self) -> &str {
        match self.kind {
            Some(_) => calls::function_of(None, &self.message),
            None => calls::TIMERS,
        }
    }

    /// Whether the call only reads.
    pub fn is_query(&self) -> bool {
        self.kind == Some(Kind::Query)
    }
}

/// Omits the message, which is user data.
impl fmt::Debug for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at {}", self.function(), self.context.index)
    }
}

/// A call, and all changes of the map from before that call until the next step.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Step {
    /// The call.
    pub call: Call,
    /// The changes.
    pub changes: Changes,
}

impl Step {
    fn bytes(&self) -> usize {
        STEP_BYTES + self.call.message.len() + self.changes.bytes()
    }
}

/// Steps that end at the present state of a map. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct Recording {
    steps: VecDeque<Arc<Step>>,
    bytes: usize,
    /// The calls since the last [`Self::thin_out`].
    added: usize,
}

impl Recording {
    /// The steps, oldest first.
    pub fn steps(&self) -> &VecDeque<Arc<Step>> {
        &self.steps
    }

    /// Adds the next changes, with the call that has made them if that call is worth a replay. `None` stands for unknown changes.
    pub fn add(&mut self, call: Option<Call>, changes: Option<Changes>) {
        // The states before a job or an import has changed the catalog have another layout.
        let Some(changes) = changes.filter(|changes| changes.get(CATALOG_KEY).is_none()) else {
            *self = Self::default();
            return;
        };
        match call.filter(|call| !call.is_query() || call.message.len() <= MAX_QUERY_BYTES) {
            Some(call) => {
                self.expire(call.context.time.wall_ms);
                self.push(Arc::new(Step { call, changes }));
                self.added += 1;
            }
            None => self.join(&changes),
        }
        if self.added >= CALLS_PER_FUNCTION {
            self.thin_out(CALLS_PER_FUNCTION);
        }
        self.shorten(MAX_BYTES);
    }

    fn push(&mut self, step: Arc<Step>) {
        self.bytes += step.bytes();
        self.steps.push_back(step);
    }

    fn join(&mut self, changes: &Changes) {
        if let Some(last) = self.steps.back_mut().filter(|_| changes.bytes() > 0) {
            self.bytes -= last.bytes();
            Arc::make_mut(last).changes.join(changes);
            self.bytes += last.bytes();
        }
    }

    /// For each step, the number of later calls of its function. A later query counts ten times.
    pub fn ages(&self) -> Vec<usize> {
        let (mut later, mut ages) = (BTreeMap::<&str, usize>::new(), vec![0; self.steps.len()]);
        for (step, age) in self.steps.iter().zip(&mut ages).rev() {
            let count = later.entry(step.call.function()).or_default();
            *age = *count;
            *count += if step.call.is_query() { 10 } else { 1 };
        }
        ages
    }

    /// Keeps the calls whose [age](Self::ages) is below `max_age`. So a frequent function does not push out a rare one.
    pub fn thin_out(&mut self, max_age: usize) {
        let ages = self.ages();
        for (step, age) in std::mem::take(self).steps.into_iter().zip(ages) {
            if age < max_age {
                self.push(step);
            } else {
                self.join(&step.changes);
            }
        }
    }

    /// Drops the steps that are too old at the wall time `now_ms`.
    pub fn expire(&mut self, now_ms: u64) {
        let is_old = |step: &mut Arc<Step>| {
            now_ms.saturating_sub(step.call.context.time.wall_ms) > MAX_AGE_MS
        };
        while let Some(oldest) = self.steps.pop_front_if(is_old) {
            self.bytes -= oldest.bytes();
        }
    }

    /// Drops the oldest steps until the rest takes at most this much memory.
    pub fn shorten(&mut self, max_bytes: usize) {
        while self.bytes > max_bytes
            && let Some(oldest) = self.steps.pop_front()
        {
            self.bytes -= oldest.bytes();
        }
    }
}

#[cfg(test)]
mod tests {
    use rkv_map::Map;

    use super::*;

    /// Records a write of one key, by a command or, without a name, by a tick.
    fn write(recording: &mut Recording, map: &mut Map, name: &str, (key, value): (&[u8], &[u8])) {
        map.watch();
        map.set(key, Some(value)).unwrap();
        let call = (!name.is_empty()).then(|| Call {
            kind: Some(Kind::Command),
            context: Context::default(),
            caller: None,
            message: format!("{{\"{name}\":{{}}}}").into(),
        });
        recording.add(call, map.take_changes());
    }

    #[test]
    fn the_call_history_for_dry_runs_keeps_a_rare_call_while_evicting_frequent_calls() {
        let (mut recording, mut map) = (Recording::default(), Map::default());
        write(&mut recording, &mut map, "", (b"a", b"before"));
        let before = map.stats().live;
        write(&mut recording, &mut map, "refund", (b"a", b"refunded"));
        for number in 0..60_000_u32 {
            let (name, bytes) = (["", "bid"][number as usize % 2], number.to_le_bytes());
            write(&mut recording, &mut map, name, (&bytes[..1], &bytes));
        }
        let steps = recording.steps();
        assert_eq!(steps[0].call.function(), "refund");
        assert!((1_001..=2_001).contains(&steps.len()), "{}", steps.len());
        for (key, change) in steps.iter().rev().flat_map(|step| step.changes.iter()) {
            assert_eq!(map.set(key, change.old.as_deref()).unwrap(), change.new);
        }
        assert_eq!(map.stats().live, before);
    }

    #[test]
    fn the_call_history_for_dry_runs_is_bounded_and_cleared_by_a_huge_write_or_a_catalog_change() {
        let (mut recording, mut map) = (Recording::default(), Map::default());
        for key in 0..20 {
            write(&mut recording, &mut map, "put", (&[key], &vec![0; 1 << 20]));
        }
        assert_eq!(recording.steps().len(), 7);
        for (key, bytes) in [(&b"large"[..], 5 << 20), (CATALOG_KEY, 2)] {
            write(&mut recording, &mut map, "put", (b"a", key));
            write(&mut recording, &mut map, "", (key, &vec![0; bytes]));
            assert!(recording.steps().is_empty());
        }
    }
}
