//! What a client knows of a request after attempts that have failed.

use http::StatusCode;

use crate::Error;
use crate::answer::Answer;
use crate::error::{ALREADY_APPLIED, Problem, RESPONSE_GONE};
use crate::transport::{Call, Node, Silence};

/// How an attempt failed.
pub(crate) enum Failed {
    /// The node refused the request for good.
    Refused(Problem),
    /// It had no effect.
    NotDone(String),
    /// It may have had an effect.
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
            // Other nodes are still members.
            Some(problem) if problem.retryable || problem.code == "removed" => {
                Self::NotDone(problem.detail)
            }
            Some(problem) => Self::Refused(problem),
            // A proxy in between has answered, and does not know what the node did. A mistake of the client's stays one.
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
    /// The first one that may have had an effect.
    unclear: Option<(Node, String)>,
    /// The first reason of each node, among those that had none.
    not_done: Vec<(Node, String)>,
}

impl Attempts {
    pub(crate) fn unclear(&mut self, node: &Node, reason: String) {
        self.unclear.get_or_insert_with(|| (node.clone(), reason));
    }

    pub(crate) fn not_done(&mut self, node: &Node, reason: String) {
        if self.not_done.iter().all(|(known, _)| known != node) {
            self.not_done.push((node.clone(), reason));
        }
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
        let is_for_all = match &problem.code[..] {
            ALREADY_APPLIED => {
                let reason = RESPONSE_GONE.to_owned();
                return Error::Unknown { node, reason };
            }
            // The state machine gives all attempts with one idempotency key the same answer.
            "refused" | "precondition_failed" => call.is_once(),
            // A renewal that came before the end has no effect any more.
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

    /// The error if the last attempt had no effect for this reason, which says nothing about earlier ones.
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
