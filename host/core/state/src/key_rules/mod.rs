//! The rules on keys that run beside a store.
//!
//! The store reports its changes during a call, and the rules judge them after that call, in the same transaction. A rule's
//! private pairs follow from the changes that the rule has seen. So a new rule first reads the existing keys, one step at each
//! tick, and a rule that has missed a change starts again with no pairs. While a new version reads the keys, the *outgoing*
//! version keeps checking writes, with its complete pairs.
//!
//! Everything here depends only on the log: the progress of each rule is in the map, and the instances end at each flush point.
//! The constants and the texts of failures decide results, so changing them needs a new log version.

mod progress;
mod running;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use rkv_map::{Map, MapError};
use rkv_types::{Failure, LogIndex};
use rkv_wasm::{Cause, Context, Module, Report, Reports, Scope, Version};

pub use progress::Progress;
use progress::Space;
use running::{Call, Running};

use crate::StateError;

/// Above this much linear memory, all instances are dropped.
const MAX_MEMORY_BYTES: u64 = 256 << 20;

/// A rule as the log defines it.
#[derive(Debug, Clone)]
pub struct KeyRule {
    /// The name, which decides the order of the rules.
    pub name: String,
    /// The module with its settings.
    pub module: Module,
    /// The rule judges the keys that begin with this.
    pub prefix: String,
    /// The rule may read the keys that begin with this.
    pub readable: String,
    /// Whether refusals are only counted and logged.
    pub warns: bool,
    /// Whether the rule gets only the sizes of values.
    pub ignores_values: bool,
    /// The entry that has set this version.
    pub since: LogIndex,
    /// The entry that has set the first version with the same private pairs.
    pub pairs_since: LogIndex,
    /// Whether this version follows its successor in the list, and runs only until the successor is active.
    pub is_outgoing: bool,
}

/// An existing key that a rule would refuse.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    /// The key.
    pub key: Vec<u8>,
    /// The rule's refusal.
    pub failure: Failure,
}

/// The result of one step through the existing keys.
#[derive(Debug, Default)]
pub struct Scanned {
    /// The number of keys that the rule has judged.
    pub keys: u64,
    /// The keys that it would refuse.
    pub violations: Vec<Violation>,
}

/// The store, while it is lent to the rules.
pub(crate) type Lent = Option<Box<Scope>>;

fn map_of(scope: &mut Lent) -> &mut Map {
    let access = scope.as_mut().and_then(|scope| scope.access.as_mut());
    &mut access.expect("each call gives it back").map
}

/// The rules of a store.
#[derive(Debug, Default)]
pub(crate) struct RuleSet {
    rules: Vec<Running>,
    /// The private pairs that no rule uses any more.
    garbage: BTreeSet<Space>,
    /// The rules that have run since [`Self::settle`].
    touched: Vec<usize>,
    /// The rules that have yet to read existing keys.
    starting: Vec<usize>,
    has_new: bool,
    memory_bytes: u64,
    /// The fuel since it was last taken.
    pub(crate) fuel: u64,
    pub(crate) steps: u64,
    pub(crate) failed: usize,
}

impl RuleSet {
    /// Continues with the progress that is in the map. `rules` are sorted by name.
    pub(crate) fn load(rules: Vec<KeyRule>, map: &Map) -> Result<Self, MapError> {
        let mut recorded = Progress::read_all(map)?;
        let rules = rules
            .into_iter()
            .filter_map(|rule| Running::resume(rule, &mut recorded))
            .collect();
        let mut set = Self {
            rules,
            garbage: recorded.into_keys().collect(),
            ..Self::default()
        };
        set.summarize();
        Ok(set)
    }

    fn summarize(&mut self) {
        let rules = &self.rules;
        self.starting = (0..rules.len())
            .filter(|at| rules[*at].progress.is_starting())
            .collect();
        self.has_new = rules.iter().any(|running| running.is_new);
        self.failed = rules
            .iter()
            .filter(|running| running.progress.failure.is_some())
            .count();
    }

    /// The collector of the changes that rules want to see. It decides the store's fuel, so it must not depend on whether an outgoing
    /// version had retired when a node loaded the rules.
    pub(crate) fn reports(rules: &[KeyRule]) -> Reports {
        Reports::below(
            rules
                .iter()
                .map(|rule| (rule.prefix.as_bytes(), !rule.ignores_values)),
        )
    }

    pub(crate) fn progress(&self) -> impl Iterator<Item = (&str, &Progress)> {
        self.rules
            .iter()
            .filter(|running| !running.rule.is_outgoing)
            .map(|running| (&*running.rule.name, &running.progress))
    }

    /// Whether the rules want ticks.
    pub(crate) fn has_work(&self) -> bool {
        !self.starting.is_empty() || !self.garbage.is_empty()
    }

    /// Whether [`Self::step`] must precede this entry.
    pub(crate) fn is_step_due(&self, is_tick: bool) -> bool {
        self.has_new || is_tick && self.has_work()
    }

    pub(crate) fn drop_instances(&mut self) {
        if std::mem::take(&mut self.memory_bytes) > 0 {
            self.rules
                .iter_mut()
                .for_each(|running| running.instance = None);
        }
    }

    pub(crate) fn memory_bytes(&self) -> u64 {
        self.memory_bytes
    }

    /// Does a bounded part of the pending work. A new rule takes its first step before any command, so that it is exact at once
    /// below a small prefix.
    pub(crate) fn step(&mut self, scope: &mut Lent, now: Context) -> Result<(), StateError> {
        self.steps += 1;
        if self.has_new {
            for at in 0..self.rules.len() {
                if self.rules[at].is_new {
                    self.scan(at, scope)?;
                }
            }
        } else if let Some(space) = self.garbage.first().copied() {
            // Before any scan, so that rules which keep starting again cannot pile up pairs.
            if space.sweep(map_of(scope))? {
                self.garbage.remove(&space);
            }
        } else if let Some(turn) = (now.index as usize).checked_rem(self.starting.len()) {
            self.scan(self.starting[turn], scope)?;
        }
        Ok(self.retire_outgoing(map_of(scope))?)
    }

    /// Stops each outgoing version that has failed, or whose successor has read all keys.
    fn retire_outgoing(&mut self, map: &mut Map) -> Result<(), MapError> {
        for at in (1..self.rules.len()).rev() {
            let (successor, running) = (&self.rules[at - 1], &self.rules[at]);
            if running.rule.is_outgoing
                && (successor.progress.is_active() || running.progress.failure.is_some())
            {
                let retired = self.rules.remove(at);
                self.memory_bytes -= retired.memory_bytes();
                self.garbage.insert(retired.retire(map)?);
                self.summarize();
            }
        }
        Ok(())
    }

    /// Passes the next existing keys to one rule.
    pub(crate) fn scan(&mut self, at: usize, scope: &mut Lent) -> Result<Scanned, StateError> {
        let scanned = self.with_rule(at, |running| running.scan(scope))?;
        self.rules[at].save(map_of(scope))?;
        if self.has_new || !self.rules[at].progress.is_starting() {
            self.summarize();
        }
        Ok(scanned)
    }

    /// Passes the changes of one call to the rules, until one of them refuses. [`Self::settle`] must follow the transaction.
    pub(crate) fn judge(
        &mut self,
        scope: &mut Lent,
        reports: &mut [Report],
        cause: Cause,
        caller: Option<&str>,
        now: Context,
    ) -> Result<Result<(), Failure>, StateError> {
        put_growth_last(reports);
        let reports = &*reports;
        let call = Call {
            reports,
            cause,
            caller,
            now,
        };
        for at in 0..self.rules.len() {
            if reports.iter().any(|report| self.rules[at].covers(report)) {
                self.touched.push(at);
                if let Err(failure) = self.with_rule(at, |running| running.judge(scope, call))? {
                    return Ok(Err(failure));
                }
            }
        }
        Ok(Ok(()))
    }

    /// Records what the last [`Self::judge`] has done. `has_stayed` is false if its transaction was undone.
    pub(crate) fn settle(&mut self, map: &mut Map, has_stayed: bool) -> Result<(), MapError> {
        while let Some(at) = self.touched.pop() {
            if let Some(abandoned) = self.rules[at].settle(map, has_stayed)? {
                self.garbage.insert(abandoned);
                self.summarize();
            }
        }
        Ok(())
    }

    /// Runs one rule, and accounts for its fuel and memory.
    fn with_rule<T>(&mut self, at: usize, work: impl FnOnce(&mut Running) -> T) -> T {
        let running = &mut self.rules[at];
        let others_bytes = self.memory_bytes - running.memory_bytes();
        let result = work(running);
        self.memory_bytes = others_bytes + running.memory_bytes();
        self.fuel += std::mem::take(&mut running.fuel_burnt);
        if self.memory_bytes > MAX_MEMORY_BYTES {
            self.drop_instances();
        }
        result
    }
}

/// Lets a rule see first the changes that free something, so that a rename passes at a full quota. Changes of one key need their order.
fn put_growth_last(reports: &mut [Report]) {
    let size = |version: &Option<Version>| version.as_ref().map(|version| version.size);
    let grows = |report: &Report| size(&report.after) > size(&report.before);
    if !reports.is_sorted_by_key(grows)
        && reports
            .iter()
            .map(|report| &report.key)
            .collect::<BTreeSet<_>>()
            .len()
            == reports.len()
    {
        reports.sort_by_key(grows);
    }
}
