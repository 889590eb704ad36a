//! Sends the calls of a batch to their machine.

use std::time::{Duration, Instant};

use futures::future::join_all;
use rkv_raft::{ClientCommand, ProposeError};
use rkv_schema::Kind;

use super::call::{Asked, Callee, Done, Ready, Response, Right};
use crate::access;
use crate::machines::{Consistency, refresh_clocks};
use crate::request::Problem;

/// A call of a batch on its way.
pub(super) struct Job {
    /// Names the call in the audit log.
    pub(super) name: String,
    /// The call and its options, until it is encoded.
    pub(super) asked: Option<(Asked, ClientCommand)>,
    pub(super) ready: Option<Ready>,
    /// `None` for a call that has not ended, or that was never sent.
    pub(super) result: Option<Result<Done, Problem>>,
}

impl Job {
    /// Whether the client may send this command again. No later command of the batch may then be applied before it.
    fn will_be_repeated(&self) -> bool {
        matches!(&self.result, Some(Err(problem)) if problem.is_retryable() || problem.is_unknown())
    }
}

/// An encoded call that has not ended.
struct Open<'a> {
    ready: &'a mut Ready,
    result: &'a mut Option<Result<Done, Problem>>,
}

fn open(jobs: &mut [Job]) -> impl Iterator<Item = Open<'_>> {
    jobs.iter_mut().filter_map(|job| {
        let (ready, result) = (job.ready.as_mut()?, &mut job.result);
        result.is_none().then_some(Open { ready, result })
    })
}

impl Callee<'_> {
    /// Ends each call that is invalid or not allowed. The calls are checked together, because each refusal may wait for the
    /// node to catch up.
    async fn encode_all(&self, jobs: &mut [Job]) {
        let mut encodings = Vec::new();
        for job in jobs {
            let Some((asked, options)) = job.asked.take() else {
                continue;
            };
            encodings.push(async move {
                match self.encode(asked, options).await {
                    Ok(ready) => job.ready = Some(ready),
                    Err(problem) => self.refuse(&mut job.result, problem),
                }
            });
        }
        join_all(encodings).await;
    }

    /// Ends each call whose caller lacks the right now, and notes the checked auth revision in the others.
    async fn confirm_all(&self, jobs: &mut [Job]) {
        let mut checks = Vec::new();
        for call in open(jobs) {
            checks.push(async move {
                match self.confirm(&call.ready.right).await {
                    Ok(revision) => call.ready.command.auth_revision = revision,
                    Err(problem) => self.refuse(call.result, problem),
                }
            });
        }
        join_all(checks).await;
    }

    /// Ends a call that has not reached the module.
    fn refuse(&self, result: &mut Option<Result<Done, Problem>>, problem: Problem) {
        let is_command = self.kind == Kind::Command;
        *result = Some(Err(if is_command {
            problem.not_applied()
        } else {
            problem
        }));
    }

    fn signed(&self, Ready { command, right }: &Ready) -> ClientCommand {
        // As for a single command: the store learns no caller while authentication is off.
        if matches!(right, Right::Store(_)) && command.auth_revision == 0 {
            return command.clone();
        }
        (self.api.caller()).sign(command.clone(), command.auth_revision)
    }

    /// Applies the commands of a user of the cluster. If rights change meanwhile, the log rejects all commands from some point
    /// on, and these are checked and proposed again.
    pub(super) async fn apply(&self, jobs: &mut [Job]) {
        self.encode_all(jobs).await;
        loop {
            self.confirm_all(jobs).await;
            let until_retry = jobs
                .iter()
                .position(Job::will_be_repeated)
                .unwrap_or(jobs.len());
            let calls: Vec<_> = open(&mut jobs[..until_retry]).collect();
            let commands = calls.iter().map(|call| self.signed(call.ready));

            let outcomes = self.machine.commands.propose_all(commands.collect()).await;
            let is_rejected = |outcome: &Result<_, _>| outcome == &Err(ProposeError::RightsChanged);
            let repeats =
                outcomes.iter().any(is_rejected) && access::catch_up(&self.api.consensus).await;
            for (call, outcome) in calls.into_iter().zip(outcomes) {
                if !(repeats && is_rejected(&outcome)) {
                    let response = Response::OfCommand(outcome);
                    *call.result = Some(self.decode(&mut call.ready.right, response).await);
                }
            }
            if !repeats {
                return;
            }
        }
    }

    /// Applies the commands of an end user or a visitor one after the other, because the cost of each decides whether the next
    /// may run.
    pub(super) async fn apply_in_turns(&self, jobs: &mut [Job], wait: Duration) {
        let last_start = Instant::now() + wait / 2;
        for job in jobs {
            if let Some((Asked::Function { name, arguments }, options)) = job.asked.take() {
                let result = async {
                    let call = self.admit(name).await.map_err(Problem::not_applied)?;
                    self.checked(&self.api.functions.command(call, arguments, options).await?)
                };
                job.result = Some(result.await);
            }
            if job.will_be_repeated() || Instant::now() > last_start {
                return;
            }
        }
    }

    /// Answers the queries on one state.
    pub(super) async fn answer(
        &self,
        jobs: &mut [Job],
        consistency: Consistency,
    ) -> Result<(), Problem> {
        self.encode_all(jobs).await;
        if open(jobs).next().is_none() {
            return Ok(());
        }
        refresh_clocks(self.machine, consistency).await?;
        if consistency != Consistency::Stale {
            self.machine.reads.catch_up().await?;
        }
        // Catching up may reveal a revocation from before the request.
        self.confirm_all(jobs).await;
        let calls: Vec<_> = open(jobs).collect();
        let queries = calls.iter().map(|call| call.ready.command.bytes.clone());
        let queries: Vec<_> = queries.collect();
        let is_of_store = |call: &Open<'_>| matches!(call.ready.right, Right::Store(_));
        let caller = self
            .api
            .caller()
            .id()
            .filter(|_| !calls.iter().any(is_of_store));
        let mut answers = self
            .machine
            .reads
            .stale_batch(caller, &queries)
            .await?
            .into_iter();
        for call in calls {
            *call.result = Some(match answers.next() {
                Some(answer) => {
                    self.decode(&mut call.ready.right, Response::OfQuery(answer))
                        .await
                }
                None => Err(Problem::busy(
                    "the earlier queries of the batch were too costly or too large: send this query again",
                )),
            });
        }
        Ok(())
    }
}
