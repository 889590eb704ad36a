//! Checks the `take` commands for one job. Their responses can arrive in any order: a partition may
//! delay one until another worker has taken and finished the job.

use super::register::Timestamp;
use super::revisions::{Moment, check_revisions};

/// The acknowledged commands for a job.
#[derive(Debug, Default)]
pub(crate) struct JobRules {
    /// With the token as the revision.
    takes: Vec<Moment>,
    /// The token with which the job was finished.
    done: Option<i64>,
}

impl JobRules {
    pub(crate) fn is_done(&self) -> bool {
        self.done.is_some()
    }

    /// Records a take. Its token must be unique, and higher than all tokens returned before its
    /// request.
    pub(crate) fn take(
        &mut self,
        invoked: Timestamp,
        returned: Timestamp,
        token: i64,
    ) -> Result<(), String> {
        if self.takes.iter().any(|take| take.revision == token) {
            return Err(format!("two takes have the token {token}: {self:?}"));
        }
        self.takes.push(Moment {
            invoked,
            returned,
            revision: token,
            is_write: true,
        });
        check_revisions(&self.takes)?;
        self.check_last_take()
    }

    /// A job is done once, by the worker that took it last.
    pub(crate) fn finish(&mut self, token: i64) -> Result<(), String> {
        match self.done.replace(token) {
            Some(first) => Err(format!("done twice, first with token {first}: {self:?}")),
            None => self.check_last_take(),
        }
    }

    fn check_last_take(&self) -> Result<(), String> {
        let last = self.takes.iter().map(|take| take.revision).max();
        match self.is_done() && last > self.done {
            true => Err(format!("not done by its last take: {self:?}")),
            false => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn done_with_token_7() -> JobRules {
        let mut job = JobRules::default();
        assert_eq!(job.take(10, 11, 7).and(job.finish(7)), Ok(()));
        job
    }

    #[test]
    fn a_job_claim_sent_before_the_job_finished_may_succeed_afterwards() {
        assert_eq!(done_with_token_7().take(0, 20, 5), Ok(()));
    }

    #[test]
    fn claiming_a_finished_job_is_a_violation_with_any_fencing_token() {
        for (invoked, token) in [(15, 5), (15, 7), (15, 9), (0, 7), (0, 9)] {
            assert!(done_with_token_7().take(invoked, 20, token).is_err());
        }
    }

    #[test]
    fn a_job_can_be_finished_only_once_and_only_with_the_latest_token() {
        assert!(done_with_token_7().finish(7).is_err());
        let mut job = JobRules::default();
        assert_eq!(job.take(0, 1, 5).and(job.take(2, 3, 7)), Ok(()));
        assert!(job.finish(5).is_err());
    }
}
