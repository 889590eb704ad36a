//! The outcome of each write of a workload, and how to check the cluster against them.

use std::collections::BTreeSet;

use crate::answer::Answer;
use crate::client::Client;
use crate::cluster::Cluster;
use crate::transport::Unreachable;

/// The outcome of a write as its client knows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// Answered with 200: the write must be visible from then on.
    Acknowledged,
    /// No clear answer: the write may have happened, may still happen, or never.
    Unknown,
    /// Refused, or never sent: the write must never be visible.
    Refused,
}

impl Outcome {
    /// Classifies an answer. Only an explicit `not_applied` counts as refused.
    ///
    /// # Panics
    ///
    /// If an error response breaks the API contract.
    pub fn of(answer: &Result<Answer, Unreachable>) -> Self {
        match answer {
            Ok(answer) => match answer.status {
                200 => Self::Acknowledged,
                // The nodes redirect to each other, so none accepted the write.
                307 => Self::Refused,
                status => match answer.problem(status).outcome.as_deref() {
                    Some("not_applied") => Self::Refused,
                    _ => Self::Unknown,
                },
            },
            Err(unreachable) if unreachable.before_sending => Self::Refused,
            Err(_) => Self::Unknown,
        }
    }
}

/// A write. Its key is written only once.
#[derive(Debug, Clone)]
pub struct Write {
    /// The key.
    pub key: String,
    /// Its value.
    pub value: String,
    /// Whether it took effect.
    pub outcome: Outcome,
}

/// All writes of a workload.
#[derive(Debug)]
pub struct History {
    writes: Vec<Write>,
}

impl History {
    /// A history of these writes.
    pub fn new(writes: Vec<Write>) -> Self {
        Self { writes }
    }

    /// The writes of several histories, whose keys must differ.
    pub fn concat(histories: &[Self]) -> Self {
        let writes = histories.iter().flat_map(|history| &history.writes);
        Self::new(writes.cloned().collect())
    }

    /// The number of writes with this outcome.
    pub fn count(&self, outcome: Outcome) -> usize {
        self.writes
            .iter()
            .filter(|write| write.outcome == outcome)
            .count()
    }

    /// Prints the number of writes by outcome, checks them on every node, and checks that all nodes
    /// have the same state.
    ///
    /// # Panics
    ///
    /// If a write is missing, wrong or was refused, or the nodes differ.
    pub async fn verify_everywhere(&self, cluster: &mut Cluster) {
        eprintln!(
            "{} acknowledged, {} unknown, {} refused",
            self.count(Outcome::Acknowledged),
            self.count(Outcome::Unknown),
            self.count(Outcome::Refused)
        );
        for id in cluster.ids() {
            self.verify(&cluster.client(id)).await;
        }
        cluster.assert_same_state().await;
    }

    /// Checks that a node has every acknowledged write and no refused one. Writes of unknown
    /// outcome may be missing, but not have another value.
    ///
    /// # Panics
    ///
    /// If one of these does not hold.
    pub async fn verify(&self, node: &Client) {
        // This read is linearizable, so the node has applied every acknowledged write.
        let values = node.pairs().await;
        let present: BTreeSet<_> = values.keys().cloned().collect();
        let wrong = self.contradictions(&present);
        assert!(
            wrong.is_empty(),
            "{} wrong of {}: {wrong:#?}",
            wrong.len(),
            self.writes.len()
        );
        for write in &self.writes {
            if let Some(value) = values.get(&write.key) {
                assert_eq!(*value, write.value, "{write:?}");
            }
        }
    }

    fn contradictions(&self, present: &BTreeSet<String>) -> Vec<&Write> {
        let wrong = |write: &&Write| match write.outcome {
            Outcome::Acknowledged => !present.contains(&write.key),
            Outcome::Refused => present.contains(&write.key),
            Outcome::Unknown => false,
        };
        self.writes.iter().filter(wrong).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::answer::tests::answer;

    fn problem(body: &'static str) -> Result<Answer, Unreachable> {
        Ok(answer(503, "application/problem+json", body))
    }

    fn write(key: &str, outcome: Outcome) -> Write {
        Write {
            key: key.to_owned(),
            value: String::new(),
            outcome,
        }
    }

    #[test]
    fn a_failed_write_counts_as_refused_only_if_the_response_says_not_applied() {
        let not_applied = r#"{"type":"t","title":"t","status":503,"detail":"d","code":"no_leader",
            "retryable":true,"outcome":"not_applied"}"#;
        assert_eq!(Outcome::of(&problem(not_applied)), Outcome::Refused);
        let silent = r#"{"type":"t","title":"t","status":503,"detail":"d","code":"no_leader",
            "retryable":true}"#;
        assert_eq!(Outcome::of(&problem(silent)), Outcome::Unknown);
        assert_eq!(Outcome::of(&Ok(answer(200, "", ""))), Outcome::Acknowledged);
    }

    #[test]
    fn the_history_check_reports_lost_acknowledged_writes_and_applied_refused_writes() {
        let history = History::new(vec![
            write("kept", Outcome::Acknowledged),
            write("lost", Outcome::Acknowledged),
            write("refused", Outcome::Refused),
            write("risen", Outcome::Refused),
            write("unknown-kept", Outcome::Unknown),
            write("unknown-gone", Outcome::Unknown),
        ]);
        let present = ["kept", "risen", "unknown-kept"].map(str::to_owned).into();
        let wrong: Vec<_> = history
            .contradictions(&present)
            .iter()
            .map(|write| write.key.as_str())
            .collect();
        assert_eq!(wrong, ["lost", "risen"]);
    }
}
