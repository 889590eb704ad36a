//! Sends requests to random nodes, and counts them.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use reqwest::Method;
use rkv_tests::wait::TIMEOUT;
use rkv_tests::{Answer, Client, EventStream, Outcome, Unreachable};
use tokio::time::{Instant, sleep, timeout};
use tonic::transport::Channel;

use crate::checker::Timestamp;
use crate::history::{History, Request};
use crate::run::Run;

/// Timeout of a request. Longer than the nodes' own timeout, which a paused node cannot enforce.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

/// Pause before a request is repeated.
const PAUSE: Duration = Duration::from_millis(20);

/// One client of the key-value store.
#[derive(Debug)]
pub(crate) struct Caller {
    pub(crate) run: Arc<Run>,
    pub(crate) history: Arc<History>,
    pub(crate) random: fastrand::Rng,
    /// For gRPC, by node. Kept, because a TLS handshake costs more than a request.
    pub(crate) channels: BTreeMap<SocketAddr, Channel>,
    http: Client,
}

/// The result of a request.
#[derive(Debug)]
pub(crate) struct Reply {
    pub(crate) invoked: Timestamp,
    pub(crate) returned: Timestamp,
    /// Never `Unknown` for a read.
    pub(crate) outcome: Outcome,
    pub(crate) answer: Option<Answer>,
}

impl Reply {
    /// The answer of a request that succeeded. A read also succeeds if there is no such key.
    pub(crate) fn success(&self) -> Option<&Answer> {
        let answer = self.answer.as_ref();
        answer.filter(|_| self.outcome == Outcome::Acknowledged)
    }

    pub(crate) fn status(&self) -> Option<u16> {
        self.answer.as_ref().map(|answer| answer.status)
    }

    /// The revision of the key, if the answer names it.
    pub(crate) fn revision(&self) -> Option<i64> {
        let tag = self.success()?.header("etag");
        tag.trim_matches('"').parse().ok()
    }
}

impl Caller {
    pub(crate) fn new(run: &Arc<Run>, history: &Arc<History>, seed: u64) -> Self {
        Self {
            run: Arc::clone(run),
            history: Arc::clone(history),
            random: fastrand::Rng::with_seed(seed),
            channels: BTreeMap::new(),
            http: run.users.app.clone(),
        }
    }

    /// Another client, which sends its HTTP requests as root.
    pub(crate) fn fork_root(&mut self) -> Self {
        Self {
            http: self.run.users.root.clone(),
            ..self.fork()
        }
    }

    /// Another client with its own random numbers.
    pub(crate) fn fork(&mut self) -> Self {
        Self {
            run: Arc::clone(&self.run),
            history: Arc::clone(&self.history),
            random: self.random.fork(),
            channels: BTreeMap::new(),
            http: self.http.clone(),
        }
    }

    /// Sends one request. `kind` is its name in the report.
    pub(crate) async fn send(
        &mut self,
        kind: &'static str,
        method: Method,
        path: &str,
        headers: &[(&str, &str)],
        body: impl Into<Bytes>,
    ) -> Reply {
        let run = Arc::clone(&self.run);
        let _request = run.request_gate.read().await;
        // After taking the lock, because there are no members while a cluster is restored.
        let node = self.http.at(run.random_member(&mut self.random));
        let (is_read, body) = (method == Method::GET, body.into());
        let request = async {
            match headers {
                [] => node.try_follow(method, path, body).await,
                // Only for requests that every node forwards.
                headers => node.try_send_with(method, path, headers, body).await,
            }
        };
        let invoked = run.now();
        let answer = timeout(REQUEST_TIMEOUT, request).await;
        let returned = run.now();
        let outcome = match (&answer, is_read) {
            (Ok(answer), true) => outcome_of_read(answer),
            (Err(_), true) => Outcome::Refused,
            (Ok(answer), false) => Outcome::of(answer),
            (Err(_), false) => Outcome::Unknown,
        };
        if !is_read && outcome == Outcome::Acknowledged {
            run.note_write();
        }
        self.count(kind, invoked, outcome);
        Reply {
            invoked,
            returned,
            outcome,
            answer: answer.ok().and_then(Result::ok),
        }
    }

    /// Opens an event stream. `None` if the node does not answer.
    pub(crate) async fn listen(
        &mut self,
        kind: &'static str,
        path: &str,
        last: Option<&str>,
    ) -> Option<Result<EventStream, Answer>> {
        let run = Arc::clone(&self.run);
        let _request = run.request_gate.read().await;
        let node = self.http.at(run.random_member(&mut self.random));
        let sent = run.now();
        let opened = timeout(REQUEST_TIMEOUT, node.try_listen(path, last)).await;
        let opened = opened.ok().and_then(Result::ok);
        let outcome = match &opened {
            Some(Ok(_)) => Outcome::Acknowledged,
            _ => Outcome::Refused,
        };
        self.count(kind, sent, outcome);
        opened
    }

    pub(crate) fn count(&self, kind: &'static str, sent: Timestamp, outcome: Outcome) {
        self.history.count(Request {
            sent,
            outcome,
            kind,
        });
    }

    /// Repeats a request until it succeeds. `None` if the run has failed, because then there may be
    /// no leader any more.
    pub(crate) async fn insist(
        &mut self,
        kind: &'static str,
        method: Method,
        path: &str,
        headers: &[(&str, &str)],
        body: &'static str,
    ) -> Option<Reply> {
        let begun = self.run.now();
        let deadline = Instant::now() + TIMEOUT;
        while !self.run.has_failed() {
            let reply = self.send(kind, method.clone(), path, headers, body).await;
            if reply.success().is_some() {
                let invoked = begun;
                return Some(Reply { invoked, ..reply });
            }
            if Instant::now() > deadline {
                let violation = format!("{method} {path} fails for {TIMEOUT:?}: {reply:?}");
                self.run.violation(violation);
            }
            sleep(PAUSE).await;
        }
        None
    }
}

/// Asserts that a failed read is retryable, or failed because the node was removed.
pub(crate) fn expect_temporary(refused: &Answer) {
    let problem = refused.problem(refused.status);
    assert!(problem.retryable || problem.code == "removed", "{refused}");
}

/// Sends a command to a state machine.
pub(crate) async fn post(
    node: &Client,
    path: &str,
    command: impl Into<Bytes>,
) -> (Outcome, Option<Answer>) {
    let answer = node.try_follow(Method::POST, path, command);
    let answer = timeout(REQUEST_TIMEOUT, answer).await;
    let outcome = answer.as_ref().map_or(Outcome::Unknown, Outcome::of);
    (outcome, answer.ok().and_then(Result::ok))
}

fn outcome_of_read(answer: &Result<Answer, Unreachable>) -> Outcome {
    match answer {
        Ok(answer) if matches!(answer.status, 200 | 304 | 404) => Outcome::Acknowledged,
        Ok(answer) => {
            expect_temporary(answer);
            Outcome::Refused
        }
        Err(_) => Outcome::Refused,
    }
}
