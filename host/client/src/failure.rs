//! Combines the failed attempts of a request into one error.

use http::StatusCode;

use crate::Error;
use crate::answer::Answer;
use crate::call::Repeat;
use crate::error::{ALREADY_APPLIED, Problem, RESPONSE_GONE};
use crate::transport::{Call, Node, Silence};

/// How an attempt failed.
pub(crate) enum Failed {
    /// The node refused the request, and a retry would not help.
    Refused(Problem),
    /// The attempt had no effect.
    NotDone(String),
    /// The attempt may have had an effect.
    Unclear(String),
}

impl From<Silence> for Failed {
    fn from(silence: Silence) -> Self {
        match silence.was_not_sent {
            true => Self::NotDone(silence.reason),
            false => Self::Unclear(silence.reason),
        }
    }
}

impl From<&Answer> for Failed {
    fn from(answer: &Answer) -> Self {
        let status = answer.status;
        match answer.problem() {
            Some(problem) if problem.outcome.as_deref() == Some("unknown") => {
                Self::Unclear(problem.detail)
            }
            // A removed node refuses for good, but another node can serve the request.
            Some(problem) if problem.retryable || problem.code == "removed" => {
                Self::NotDone(problem.detail)
            }
            Some(problem) => Self::Refused(problem),
            // A proxy has answered. A 4xx status is still a refusal; with any other status, the node's outcome is
            // unknown.
            None if status.is_client_error() && status != StatusCode::REQUEST_TIMEOUT => {
                Self::Refused(Problem {
                    status: status.as_u16(),
                    detail: format!("the answer was {status}"),
                    ..Problem::default()
                })
            }
            None => Self::Unclear(format!("the answer was {status}")),
        }
    }
}

/// The attempts of a request that have failed.
#[derive(Default)]
pub(crate) struct Attempts {
    /// The first attempt that may have had an effect.
    unclear: Option<(Node, String)>,
    /// For each node, the reason of its first attempt that had no effect.
    not_done: Vec<(Node, String)>,
}

impl Attempts {
    /// Records an attempt that can be repeated, or returns its refusal.
    pub(crate) fn add(&mut self, node: &Node, failed: Failed, repeat: Repeat) -> Option<Problem> {
        match failed {
            Failed::Refused(problem) => return Some(problem),
            Failed::Unclear(reason) if repeat != Repeat::Read => {
                self.unclear.get_or_insert_with(|| (node.clone(), reason));
            }
            Failed::NotDone(reason) | Failed::Unclear(reason) => {
                if self.not_done.iter().all(|(known, _)| known != node) {
                    self.not_done.push((node.clone(), reason));
                }
            }
        }
        None
    }

    /// Whether an attempt may have had an effect.
    pub(crate) fn is_unclear(&self) -> bool {
        self.unclear.is_some()
    }

    /// The error if no node has answered.
    pub(crate) fn given_up(self) -> Error {
        if let Some((node, reason)) = self.unclear {
            let node = node.to_string();
            return Error::Unknown { node, reason };
        }
        let Some(((node, first), others)) = self.not_done.split_first() else {
            return Error::NoNodes;
        };
        let others = others.iter().filter(|(_, reason)| reason != first);
        let others = others.map(|(node, reason)| format!("; {node}: {reason}"));
        Error::Unavailable {
            node: node.to_string(),
            reason: first.clone() + &others.collect::<String>(),
        }
    }

    /// The error if the last attempt was refused.
    pub(crate) fn refused(self, call: &Call, node: &Node, problem: Problem) -> Error {
        let node = node.to_string();
        if problem.code == ALREADY_APPLIED || problem.outcome.as_deref() == Some("applied") {
            let reason = RESPONSE_GONE.to_owned();
            return Error::Unknown { node, reason };
        }
        let is_for_all = match &problem.code[..] {
            // All attempts with the same idempotency key get the same answer, so this refusal also covers the earlier
            // attempts.
            "refused" | "precondition_failed" => call.idempotency_key().is_some(),
            // The lease is gone, so it does not matter whether an earlier attempt renewed it.
            "no_such_lease" => true,
            _ => false,
        };
        let problem = Box::new(problem);
        let error = Error::Refused { node, problem };
        match is_for_all {
            true => error,
            false => self.ended_by(error),
        }
    }

    /// Returns `error`, the failure of the last attempt, unless an earlier attempt may have had an effect.
    pub(crate) fn ended_by(self, error: Error) -> Error {
        match self.unclear {
            Some((node, reason)) => Error::Unknown {
                node: node.to_string(),
                reason: format!("{reason}; when it was repeated, {error}"),
            },
            None => error,
        }
    }
}
