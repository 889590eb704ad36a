//! Compares the failures that the nodes report for a new version with those of the old version.

use std::collections::BTreeMap;

use serde::Deserialize;

/// The name under which nodes count the commands of a machine that is no service.
const COMMANDS: &str = "(commands)";

/// A machine in the statistics of one node.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub(super) struct Reading {
    pub(super) module: Option<String>,
    /// The log index of the activation.
    pub(super) since: Option<u64>,
    /// `None` from an older node.
    pub(super) active_calls: Option<Calls>,
    // These three count from the start of the process.
    commands: u64,
    queries: u64,
    traps: u64,
}

/// The calls of one activation on one node.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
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

impl Reading {
    fn command_rate(&self, base: &Self) -> Rate {
        Rate {
            calls: self.commands.saturating_sub(base.commands),
            failures: self.traps.saturating_sub(base.traps),
        }
    }

    fn calls_after(&self, base: &Self) -> Calls {
        self.active_calls.clone().unwrap_or_else(|| {
            let rate = self.command_rate(base);
            Calls {
                // The node does not say which queries have trapped, so none counts as seen.
                calls: rate.calls,
                wakes: 0,
                failing: BTreeMap::from([(COMMANDS.to_owned(), rate)]),
            }
        })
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
    /// By node, the reading from which the counters of its process count for the new version.
    bases: BTreeMap<u64, Reading>,
    /// The most calls that one node has reported. Each node runs every command, so a sum would be too high.
    pub(super) calls: u64,
    pub(super) wakes: u64,
    pub(super) failures: u64,
}

impl Counts {
    /// `readings` are from before the activation, by node.
    pub(super) fn new(readings: &BTreeMap<u64, Reading>) -> Self {
        let mut old: BTreeMap<String, Rate> = BTreeMap::new();
        for reading in readings.values() {
            for (function, rate) in reading.calls_after(&Reading::default()).failing {
                let sum = old.entry(function).or_default();
                sum.calls += rate.calls;
                sum.failures += rate.failures;
            }
        }
        Self {
            old,
            bases: readings.clone(),
            ..Self::default()
        }
    }

    /// Takes the reading of a node that has not reached the activation, because it lags or replays its log.
    pub(super) fn skip(&mut self, node: u64, reading: &Reading) {
        self.bases.insert(node, reading.clone());
    }

    /// Takes the reading of a node that runs the new version.
    pub(super) fn add(&mut self, node: u64, reading: &Reading) -> Option<Excess> {
        let base = self.bases.entry(node).or_insert_with(|| reading.clone());
        // The node has restarted, and may have counted traps of the old version again.
        if reading.commands < base.commands || reading.queries < base.queries {
            *base = reading.clone();
        }
        let new = reading.calls_after(base);
        self.calls = self.calls.max(new.calls);
        self.wakes = self.wakes.max(new.wakes);
        let failures: u64 = new.failing.values().map(|it| it.failures).sum();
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
    use serde_json::json;

    use super::*;

    fn service(function: &str, calls: u64, failures: u64) -> Reading {
        let failing = json!({ function: { "calls": calls, "failures": failures } });
        serde_json::from_value(json!({ "active_calls": { "calls": calls, "failing": failing } }))
            .unwrap()
    }

    fn plain(commands: u64, traps: u64) -> Reading {
        Reading {
            commands,
            traps,
            ..Reading::default()
        }
    }

    #[test]
    fn each_function_is_compared_with_its_own_past() {
        let mut counts = Counts::new(&BTreeMap::from([(1, service("bid", 1_000, 100))]));
        assert!(counts.add(1, &service("bid", 1, 1)).is_none());
        assert!(counts.add(1, &service("bid", 100, 14)).is_none());
        assert!(counts.add(1, &service("bid", 100, 30)).is_some());
        let excess = counts.add(2, &service("ask", 500, 1)).unwrap();
        assert!(excess.node == 2 && excess.text.starts_with("ask threw or trapped in 1 of 500"));
    }

    #[test]
    fn traps_count_from_the_activation_and_from_a_restart() {
        let mut counts = Counts::new(&BTreeMap::from([(1, plain(1_000, 5))]));
        assert!(counts.add(1, &plain(1_010, 5)).is_none());
        assert!(counts.add(1, &plain(20, 5)).is_none());
        assert_eq!(counts.calls, 10);
        assert!(counts.add(1, &plain(25, 10)).is_some());
    }
}
