//! The condition of a node at one moment, and its meaning in the terms of etcd's health checks.

use std::collections::BTreeMap;

use crate::Check;

/// The result of every check. Probes, the status and the metrics are views of this account.
#[derive(Debug, Clone, Default)]
pub struct Condition {
    /// The failed checks, each with its reason.
    pub(crate) failures: Vec<(Check, String)>,
    /// Whether writes that grow the store are refused, for lack of room or because a client has raised `NOSPACE`.
    pub(crate) refuses_puts: bool,
    /// Whether this node was added as a learner, and votes only when an operator promotes it.
    pub(crate) awaits_promotion: bool,
}

impl Condition {
    fn failure(&self, check: Check) -> Option<&String> {
        let failure = self.failures.iter().find(|(failed, _)| *failed == check);
        failure.map(|(_, reason)| reason)
    }

    /// Each check by its name, with the reason if it fails.
    pub(crate) fn by_name(&self) -> BTreeMap<String, Option<String>> {
        let entry = |check: &Check| (check.name().to_owned(), self.failure(*check).cloned());
        Check::READY.iter().map(entry).collect()
    }

    /// Whether all of `checks` pass.
    ///
    /// # Errors
    /// The reason of the first check that fails.
    pub fn expect(&self, checks: &[Check]) -> Result<(), String> {
        let failure = checks.iter().find_map(|check| self.failure(*check));
        failure.cloned().map_or(Ok(()), Err)
    }

    /// Whether this node is a learner by the operator's choice.
    pub fn awaits_promotion(&self) -> bool {
        self.awaits_promotion
    }

    /// Whether this node votes, if it should. A member of etcd votes from its first start, so scripts go on to stop the
    /// next host as soon as a member is healthy.
    ///
    /// # Errors
    /// Why the node does not count towards the majority.
    pub fn expect_due_vote(&self) -> Result<(), String> {
        match self.awaits_promotion {
            true => Ok(()),
            false => self.expect(&[Check::Voter]),
        }
    }

    /// Whether none of etcd's alarms is active, apart from the `excluded` alarms.
    ///
    /// # Errors
    /// The alarm, in the words of etcd's `/health`.
    pub fn expect_no_alarm(&self, excluded: &[String]) -> Result<(), String> {
        let is_corrupt = self.failure(Check::Digest).is_some();
        for (alarm, is_active) in [("NOSPACE", self.refuses_puts), ("CORRUPT", is_corrupt)] {
            if is_active && excluded.iter().all(|name| name != alarm) {
                return Err(format!("ALARM {alarm}"));
            }
        }
        Ok(())
    }

    /// Whether a member of etcd in this condition would be healthy, apart from alarms. A serializable check is used
    /// as a liveness probe, so it does not depend on a leader.
    ///
    /// # Errors
    /// The reason, in the words of etcd's `/health`.
    pub fn expect_reads(&self, is_serializable: bool) -> Result<(), String> {
        if !is_serializable && self.expect(Check::LED).is_err() {
            return Err("RAFT NO LEADER".to_owned());
        }
        let state: &[Check] = match is_serializable {
            true => &[Check::Digest],
            false => &[Check::Digest, Check::Module, Check::Applied, Check::Disk],
        };
        self.expect(Check::LIVE)
            .and(self.expect_due_vote())
            .and(self.expect(state))
            .map_err(|reason| format!("RANGE ERROR:{reason}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failing(check: Check) -> Condition {
        Condition {
            failures: vec![(check, "why".to_owned())],
            ..Condition::default()
        }
    }

    #[test]
    fn each_failed_check_maps_to_the_expected_etcd_health_error() {
        let (no_leader, error) = (Some("RAFT NO LEADER"), Some("RANGE ERROR:why"));
        let table = [
            (Check::Running, error, error),
            (Check::MachineThread, error, error),
            (Check::LogWriter, error, error),
            (Check::Leader, no_leader, None),
            (Check::Quorum, no_leader, None),
            (Check::Applied, error, None),
            (Check::Disk, error, None),
            (Check::Module, error, None),
            (Check::Digest, error, error),
            (Check::Voter, error, error),
        ];
        assert_eq!(table.map(|row| row.0), Check::READY);
        for (check, linearizable, serializable) in table {
            let reason = |is_serializable| failing(check).expect_reads(is_serializable).err();
            assert_eq!(reason(false).as_deref(), linearizable, "{check:?}");
            assert_eq!(reason(true).as_deref(), serializable, "{check:?}");
        }
        assert_eq!(Condition::default().expect_reads(false), Ok(()));
    }

    #[test]
    fn a_learner_awaiting_manual_promotion_is_healthy_but_not_ready() {
        let learner = Condition {
            awaits_promotion: true,
            ..failing(Check::Voter)
        };
        assert_eq!(learner.expect_reads(false), Ok(()));
        assert_eq!(learner.expect_reads(true), Ok(()));
        assert_eq!(learner.expect(Check::READY), Err("why".to_owned()));
    }

    #[test]
    fn an_alarm_fails_the_health_check_unless_excluded() {
        let both = Condition {
            refuses_puts: true,
            ..failing(Check::Digest)
        };
        let excluded = ["NOSPACE", "CORRUPT"].map(str::to_owned);
        let alarm = |count: usize| both.expect_no_alarm(&excluded[..count]).err();
        assert_eq!(alarm(0).as_deref(), Some("ALARM NOSPACE"));
        assert_eq!(alarm(1).as_deref(), Some("ALARM CORRUPT"));
        assert_eq!(alarm(2), None);
        assert_eq!(failing(Check::Disk).expect_no_alarm(&[]), Ok(()));
    }
}
