//! The retry loop: follows redirects to the leader, fails over to the next node, and repeats a request if that is safe.

use std::time::{Duration, Instant};

use bytes::Bytes;
use http::uri::PathAndQuery;
use http::{Method, StatusCode};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::answer::{Answer, Limit};
use crate::failure::{Attempts, Failed};
use crate::keys::encoded;
use crate::transport::{Call, Node, Silence};
use crate::{Client, Error};

/// The pause after all known nodes have failed. Doubles up to the maximum.
const FIRST_PAUSE: Duration = Duration::from_millis(50);
const MAX_PAUSE: Duration = Duration::from_secs(1);

/// The minimum timeout of an attempt. Each attempt gets a quarter of the remaining time, so that a hanging node does
/// not use all of it.
const MIN_ATTEMPT: Duration = Duration::from_secs(1);

/// No retry starts with less time left than this: it would only time out and make the outcome unknown.
const MIN_LEFT: Duration = Duration::from_millis(100);

/// The maximum number of consecutive redirects. One is enough unless the leader changes meanwhile.
const MAX_REDIRECTS: usize = 5;

/// How long the list of members may take.
const MEMBERS_TIMEOUT: Duration = Duration::from_secs(1);

/// After this many attempts without a response, a call leaves the batches: their size may be the cause.
const MAX_LOST_BATCHES: usize = 2;

/// Whether a request can be retried after an attempt with an unknown outcome.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Repeat {
    /// Retry: the request changes nothing.
    Read,
    /// Retry: the request is idempotent.
    Safe,
    /// Do not retry, and return [`Error::Unknown`].
    Unsafe,
}

/// The state of a retry loop.
pub(crate) struct Pace {
    deadline: Instant,
    pause: Duration,
    failures: usize,
    /// The attempts that were sent, and got no response.
    lost: usize,
    /// Whether every attempt of this round has failed with a certificate error, which retries cannot fix.
    is_hopeless: bool,
}

impl Pace {
    pub(crate) fn new(timeout: Duration) -> Self {
        Self {
            deadline: Instant::now() + timeout,
            pause: FIRST_PAUSE,
            failures: 0,
            lost: 0,
            is_hopeless: true,
        }
    }

    pub(crate) fn note(&mut self, sent: &Result<Answer, Silence>) {
        self.is_hopeless &= matches!(sent, Err(silence) if silence.is_untrusted);
        self.lost += usize::from(matches!(sent, Err(silence) if !silence.was_not_sent));
    }

    /// Whether the next attempt may be a part of a batch.
    pub(crate) fn may_share(&self) -> bool {
        self.lost < MAX_LOST_BATCHES
    }
}

/// The response to [`Client::api`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Api {
    /// The HTTP status.
    pub status: u16,
    /// The body.
    pub body: Bytes,
}

impl Client {
    /// Sends any request of the HTTP API, such as `GET /stats`, and follows redirects to the leader. A write is not
    /// retried if its outcome is unknown.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn api(
        &self,
        method: &str,
        target: &str,
        body: impl Into<Bytes>,
    ) -> Result<Api, Error> {
        let is_path = target.starts_with('/') && target.parse::<PathAndQuery>().is_ok();
        let method = method.parse::<Method>().ok().filter(|_| is_path);
        let method = method.ok_or_else(|| Error::Request(target.to_owned()))?;
        let repeat = match method {
            Method::GET | Method::HEAD => Repeat::Read,
            _ => Repeat::Unsafe,
        };
        let call = Call {
            body: body.into(),
            ..Call::new(method, target)
        };
        let answer = self.call(call, repeat).await?;
        Ok(Api {
            status: answer.status.as_u16(),
            body: answer.body,
        })
    }

    /// Reads JSON from a path of the HTTP API, such as `/stats`.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn get_json<T: DeserializeOwned>(&self, target: &str) -> Result<T, Error> {
        self.call(Call::get(target), Repeat::Read).await?.json()
    }

    /// Sends a request until a node has carried it out or refused it.
    pub(crate) async fn call(&self, call: Call, repeat: Repeat) -> Result<Answer, Error> {
        self.call_after(Attempts::default(), call, repeat).await
    }

    /// Like [`Self::call`], for a request that has had `attempts` already.
    pub(crate) async fn call_after(
        &self,
        mut attempts: Attempts,
        call: Call,
        repeat: Repeat,
    ) -> Result<Answer, Error> {
        let call = self.for_subject(call);
        let nodes = &self.shared.nodes;
        let (mut pace, mut redirects) = (Pace::new(self.timeout + call.extra), 0);
        loop {
            if let Err(error) = self.expect_one_cluster(self.brief(&pace)).await {
                return Err(attempts.ended_by(error));
            }
            let node = nodes.current().ok_or(Error::NoNodes)?;
            let mut limit = self.limit(&call, repeat, &pace);
            let sent = if call.may_compile && self.waits_for_compiler {
                // Boxed, so that the futures of other requests stay small. The checks of a late answer need a new limit.
                let sent = Box::pin(self.send_patiently(&node, &call, limit)).await;
                limit = Limit::of(self.timeout);
                sent
            } else if self.gathers && pace.may_share() {
                self.send_together(&node, &call, limit).await
            } else {
                self.send(&node, &call, limit).await
            };
            pace.note(&sent);
            let failed = match sent {
                Err(silence) => Failed::from(silence),
                Ok(answer) if answer.status == StatusCode::TEMPORARY_REDIRECT => {
                    redirects += 1;
                    match answer.redirect().filter(|_| redirects <= MAX_REDIRECTS) {
                        Some(leader) => {
                            nodes.prefer(&leader);
                            continue;
                        }
                        None => Failed::NotDone("the redirects lead to no leader".to_owned()),
                    }
                }
                Ok(answer) => match self.judge(&answer, limit).await {
                    Ok(()) => {
                        self.find_members(&node, limit).await;
                        return Ok(answer);
                    }
                    Err(failed) => failed,
                },
            };
            redirects = 0;
            if let Some(mut problem) = attempts.add(&node, failed, repeat) {
                self.identity.explain(&call, &mut problem);
                return Err(attempts.refused(&call, &node, problem));
            }
            if repeat == Repeat::Unsafe && attempts.is_unclear() {
                nodes.skip(&node);
                return Err(attempts.given_up());
            }
            if !self.may_retry(&mut pace, &node).await {
                return Err(attempts.given_up());
            }
        }
    }

    /// Names the end user for whom the client acts.
    pub(crate) fn for_subject(&self, call: Call) -> Call {
        match &self.subject {
            Some(subject) => call.header("rkv-act-as", &encoded(subject)),
            None => call,
        }
    }

    /// Moves on to the next node, and pauses once all have failed. Returns `false` if it is time to give up.
    pub(crate) async fn may_retry(&self, pace: &mut Pace, failed: &Node) -> bool {
        let nodes = &self.shared.nodes;
        nodes.skip(failed);
        pace.failures += 1;
        let ends_round = pace.failures.is_multiple_of(nodes.len().max(1));
        let rest = if ends_round {
            pace.pause
        } else {
            Duration::ZERO
        };
        let needed = rest + MIN_LEFT.min(self.timeout / 10);
        let is_late = !self.is_single_round && Instant::now() + needed > pace.deadline;
        if is_late || (ends_round && (self.is_single_round || pace.is_hopeless)) {
            return false;
        }
        if ends_round {
            tokio::time::sleep(pace.pause).await;
            pace.pause = (pace.pause * 2).min(MAX_PAUSE);
            pace.is_hopeless = true;
        }
        true
    }

    /// The upper limit for the duration of an attempt.
    pub(crate) fn left(&self, pace: &Pace) -> Duration {
        if self.is_single_round {
            return self.timeout;
        }
        (pace.deadline.saturating_duration_since(Instant::now())).min(self.timeout)
    }

    /// The limit for the checks before an attempt.
    pub(crate) fn brief(&self, pace: &Pace) -> Limit {
        Limit::of(self.left(pace) / 4)
    }

    pub(crate) fn limit(&self, call: &Call, repeat: Repeat, pace: &Pace) -> Limit {
        let left = self.left(pace);
        let share = match self.is_single_round || repeat == Repeat::Unsafe {
            true => left,
            false => (left / 4).max(MIN_ATTEMPT).min(left),
        };
        Limit {
            silence: call.hold + share,
            end: Instant::now() + call.hold + left,
        }
    }

    /// Fails unless the answer says that this cluster has carried out the request.
    pub(crate) async fn judge(&self, answer: &Answer, limit: Limit) -> Result<(), Failed> {
        let is_done = answer.status.is_success() || answer.status == StatusCode::NOT_MODIFIED;
        let mut judged = match is_done {
            true => Ok(()),
            false => Err(Failed::from(answer)),
        };
        if let Err(Failed::Refused(problem)) = &mut judged
            && let Some(advice) = self.callbacks.on_refusal(&answer.body)
        {
            problem.detail = advice;
        }
        if matches!(judged, Ok(()) | Err(Failed::Refused(_))) {
            let checked = self.expect_same_cluster(answer, limit).await;
            checked.map_err(Failed::Unclear)?;
        }
        judged
    }

    /// Refreshes the list of members from a working node, once after each failure of a node.
    pub(crate) async fn find_members(&self, node: &Node, limit: Limit) {
        #[derive(Deserialize)]
        struct Member {
            http_addr: String,
        }
        if !self.finds_members || !self.shared.nodes.must_refresh() {
            return;
        }
        let call = Call::get("/servers");
        let asked = self.send(node, &call, limit.at_most(MEMBERS_TIMEOUT)).await;
        if let Ok(Ok(members)) = asked.map(|answer| answer.json::<Vec<Member>>()) {
            // A member that has not started yet has no address.
            let started = members.iter().filter(|member| !member.http_addr.is_empty());
            let addresses = started.filter_map(|member| node.peer(&member.http_addr));
            self.shared.nodes.set_members(addresses.collect());
        }
    }
}
