//! Compares the failures that the nodes report for a new version with those of the old version.

use std::collections::BTreeMap;

use serde::Deserialize;

/// A machine in the statistics of one node.
#[derive(Debug, Deserialize)]
pub(super) struct Reading {
    pub(super) module: Option<String>,
    /// The log index of the activation.
    pub(super) since: Option<u64>,
    /// `None` while the machine has no state on this node.
    pub(super) active_calls: Option<Calls>,
}

/// The calls of one activation on one node.
#[derive(Debug, Deserialize)]
pub(super) struct Calls {
    calls: u64,
    wakes: u64,
    failing: BTreeMap<String, Rate>,
}

#[derive(Debug, Clone, Copy, Default, Deserialize)]
struct Rate {
    calls: u64,
    failures: u64,
}

impl Rate {
    /// If the old version failed too, allows for chance: one failure and three standard deviations.
    fn exceeds(self, old: Self) -> bool {
        if old.failures == 0 {
            return self.failures > 0;
        }
        let share = (old.failures as f64 / old.calls as f64).min(1.0);
        let expected = self.calls as f64 * share;
        self.failures as f64 > expected + 1.0 + 3.0 * (expected * (1.0 - share)).sqrt()
    }
}

/// A function that fails more often than before.
#[derive(Debug)]
pub(super) struct Excess {
    pub(super) node: u64,
    pub(super) text: String,
}

/// The readings of a guard so far.
#[derive(Debug, Default)]
pub(super) struct Counts {
    /// The failures of the old version, by function.
    old: BTreeMap<String, Rate>,
    /// The most calls that one node has reported. Each node runs every command, so a sum would be too high.
    pub(super) calls: u64,
    pub(super) wakes: u64,
    pub(super) failures: u64,
}

impl Counts {
    /// `before` has the calls of the old version on each node.
    pub(super) fn new<'a>(before: impl IntoIterator<Item = &'a Calls>) -> Self {
        let mut old: BTreeMap<String, Rate> = BTreeMap::new();
        for (function, rate) in before.into_iter().flat_map(|calls| &calls.failing) {
            let sum = old.entry(function.clone()).or_default();
            sum.calls += rate.calls;
            sum.failures += rate.failures;
        }
        Self {
            old,
            ..Self::default()
        }
    }

    /// Takes the calls of the new version on one node.
    pub(super) fn add(&mut self, node: u64, new: &Calls) -> Option<Excess> {
        self.calls = self.calls.max(new.calls);
        self.wakes = self.wakes.max(new.wakes);
        let failures: u64 = new.failing.values().map(|failing| failing.failures).sum();
        self.failures = self.failures.max(failures);
        new.failing.iter().find_map(|(function, rate)| {
            let old = self.old.get(function).copied().unwrap_or_default();
            let before = match old.failures {
                0 => "none".to_owned(),
                failures => format!("{:.1}%", 100.0 * failures as f64 / old.calls as f64),
            };
            rate.exceeds(old).then(|| Excess {
                node,
                text: format!(
                    "{function} threw or trapped in {} of {} calls on node {node}, and in {before} with the old version",
                    rate.failures, rate.calls
                ),
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn service(function: &str, calls: u64, failures: u64) -> Calls {
        Calls {
            calls,
            wakes: 0,
            failing: BTreeMap::from([(function.to_owned(), Rate { calls, failures })]),
        }
    }

    #[test]
    fn a_functions_failure_rate_is_compared_with_its_rate_in_the_old_module_version() {
        let mut counts = Counts::new([&service("bid", 1_000, 100)]);
        assert!(counts.add(1, &service("bid", 1, 1)).is_none());
        assert!(counts.add(1, &service("bid", 100, 14)).is_none());
        assert!(counts.add(1, &service("bid", 100, 30)).is_some());
        let excess = counts.add(2, &service("ask", 500, 1)).unwrap();
        assert!(excess.node == 2 && excess.text.starts_with("ask threw or trapped in 1 of 500"));
    }
}
