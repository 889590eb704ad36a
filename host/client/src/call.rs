//! Sends a request until it is answered: to the leader, to the next node if one fails, and again if that is safe.

use std::time::{Duration, Instant};

use bytes::Bytes;
use http::uri::PathAndQuery;
use http::{Method, StatusCode};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::error::{ALREADY_APPLIED, Problem, RESPONSE_GONE};
use crate::transport::{Answer, Call, Node, Silence};
use crate::{Client, Error};

/// The pause after all known nodes have failed. Doubles up to the maximum.
const FIRST_PAUSE: Duration = Duration::from_millis(50);
const MAX_PAUSE: Duration = Duration::from_secs(1);

/// The least time for an attempt of several. Each gets a quarter of the time that is left, so that a node that hangs does
/// not use up all of it.
const MIN_ATTEMPT: Duration = Duration::from_secs(1);

/// Redirects in a row. One leads to the leader; a few more if it changes meanwhile.
const MAX_REDIRECTS: usize = 5;

/// How long the list of members may take.
const MEMBERS_TIMEOUT: Duration = Duration::from_secs(1);

/// What may be done with a request whose outcome is unknown.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Repeat {
    /// Send it again: it changes nothing, or takes effect once.
    Safe,
    /// Tell the caller.
    Unsafe,
}

/// The answer to a request of the caller's own.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Api {
    /// The status of HTTP.
    pub status: u16,
    /// The body.
    pub body: Bytes,
}

/// How an attempt failed.
enum Failed {
    /// The node refused the request for good.
    Refused(Problem),
    /// It had no effect.
    NotDone(String),
    /// It may have had an effect.
    Unclear(String),
}

impl Client {
    /// Sends any request of the HTTP API, such as `GET /stats`, to the leader if it needs that. A write is not repeated if
    /// its outcome is unknown.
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
            Method::GET | Method::HEAD => Repeat::Safe,
            _ => Repeat::Unsafe,
        };
        let call = Call {
            body: body.into(),
            ..Call::new(method, target)
        };
        let answer = self.call(call, repeat).await?;
        Ok(Api {
            status: answer.status.as_u16(),
            body: answer.bytes().await?,
        })
    }

    /// Reads JSON from a path of the HTTP API, such as `/stats`.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn get_json<T: DeserializeOwned>(&self, target: &str) -> Result<T, Error> {
        self.call(Call::get(target), Repeat::Safe)
            .await?
            .json()
            .await
    }

    /// Sends a request until a node has carried it out or refused it.
    pub(crate) async fn call(&self, call: Call, repeat: Repeat) -> Result<Answer, Error> {
        let nodes = &self.shared.nodes;
        let deadline = Instant::now() + self.timeout;
        let (mut pause, mut failures, mut redirects) = (FIRST_PAUSE, 0, 0);
        let mut reported: Option<Error> = None;
        // Whether no node of this round has a certificate that this client accepts.
        let mut is_hopeless = true;
        loop {
            let node = nodes.current().ok_or(Error::NoNodes)?;
            let left = deadline.saturating_duration_since(Instant::now());
            let limit = match repeat {
                _ if self.is_single_round => self.timeout,
                Repeat::Safe => (left / 4).max(MIN_ATTEMPT).min(left),
                Repeat::Unsafe => left,
            };
            let sent = self.send(&node, &call, limit).await;
            is_hopeless &= matches!(&sent, Err(silence) if silence.is_untrusted);
            let failed = match sent {
                Ok(answer) if is_done(answer.status) => {
                    self.find_members(&node).await;
                    return Ok(answer);
                }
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
                Ok(answer) => failure(answer).await,
                Err(Silence {
                    was_not_sent: true,
                    reason,
                    ..
                }) => Failed::NotDone(reason),
                Err(Silence { reason, .. }) => Failed::Unclear(reason),
            };
            redirects = 0;
            let node_name = node.to_string();
            let error = match failed {
                Failed::Refused(problem) if problem.code == ALREADY_APPLIED => {
                    return Err(Error::Unknown {
                        node: node_name,
                        reason: RESPONSE_GONE.to_owned(),
                    });
                }
                Failed::Refused(problem) => {
                    return Err(Error::Refused {
                        node: node_name,
                        problem: Box::new(problem),
                    });
                }
                Failed::NotDone(reason) => Error::Unavailable {
                    node: node_name,
                    reason,
                },
                Failed::Unclear(reason) => Error::Unknown {
                    node: node_name,
                    reason,
                },
            };
            let is_unknown = matches!(error, Error::Unknown { .. });
            if is_unknown && repeat == Repeat::Unsafe {
                return Err(error);
            }
            // What an earlier attempt may have done stays unknown. Otherwise the first reason is the best one.
            match &reported {
                Some(Error::Unknown { .. }) => {}
                Some(_) if !is_unknown => {}
                _ => reported = Some(error),
            }
            nodes.skip(&node);
            failures += 1;
            if failures % nodes.len().max(1) == 0 {
                let is_last = self.is_single_round || is_hopeless;
                if is_last || Instant::now() + pause >= deadline {
                    return Err(reported.unwrap_or(Error::NoNodes));
                }
                tokio::time::sleep(pause).await;
                pause = (pause * 2).min(MAX_PAUSE);
                is_hopeless = true;
            }
        }
    }

    /// Asks a node that works for the members, once after another one has failed.
    async fn find_members(&self, node: &Node) {
        #[derive(Deserialize)]
        struct Member {
            http_addr: String,
        }
        if !self.shared.nodes.must_refresh() {
            return;
        }
        let call = Call::get("/servers");
        let asked = self.send(node, &call, MEMBERS_TIMEOUT);
        let Ok(answer) = asked.await else { return };
        let read = tokio::time::timeout(MEMBERS_TIMEOUT, answer.json::<Vec<Member>>());
        if let Ok(Ok(members)) = read.await {
            let addresses = members.iter().filter_map(|it| node.peer(&it.http_addr));
            self.shared.nodes.set_members(addresses.collect());
        }
    }
}

fn is_done(status: StatusCode) -> bool {
    status.is_success() || status == StatusCode::NOT_MODIFIED
}

async fn failure(answer: Answer) -> Failed {
    let status = answer.status;
    match answer.problem().await {
        Some(problem) if problem.outcome.as_deref() == Some("unknown") => {
            Failed::Unclear(problem.detail)
        }
        // Other nodes are still members.
        Some(problem) if problem.retryable || problem.code == "removed" => {
            Failed::NotDone(problem.detail)
        }
        Some(problem) => Failed::Refused(problem),
        // A proxy in between has answered, and does not know what the node did. A mistake of the client's stays one.
        None if status.is_client_error() && status != StatusCode::REQUEST_TIMEOUT => {
            Failed::Refused(Problem {
                status: status.as_u16(),
                detail: format!("the answer was {status}"),
                ..Problem::default()
            })
        }
        None => Failed::Unclear(format!("the answer was {status}")),
    }
}
