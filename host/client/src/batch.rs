//! Several calls in one request.
//!
//! A client puts concurrent calls into one request by itself, and never delays a call for that. Such calls have no
//! order. [`Client::batch`] sends calls in a given order.

mod gathering;
mod wire;

use std::mem;
use std::sync::Arc;

use bytes::Bytes;

use crate::answer::Answer;
use crate::call::{Pace, Repeat};
use crate::failure::{Attempts, Failed};
use crate::keys::{Txn, encoded, to_json};
use crate::transport::{Call, Node};
use crate::{Client, Error};
pub(crate) use gathering::Gathering;
pub(crate) use wire::{Entry, Form};
use wire::{Room, Sent};

/// A call for [`Client::batch`].
#[derive(Debug, Clone)]
pub struct Request {
    form: Form,
    body: Bytes,
}

impl Request {
    fn new(form: Form, body: impl Into<Bytes>) -> Self {
        let body = body.into();
        Self { form, body }
    }

    /// As [`Client::command_bytes`].
    pub fn command(name: &str, arguments: impl Into<Bytes>) -> Self {
        Self::new(Form::Command(name.to_owned()), arguments)
    }

    /// As [`Client::ask_bytes`].
    pub fn ask(name: &str, arguments: impl Into<Bytes>) -> Self {
        Self::new(Form::Query(name.to_owned()), arguments)
    }

    /// As [`Client::apply_bytes`].
    pub fn apply(command: impl Into<Bytes>) -> Self {
        Self::new(Form::RawCommand, command)
    }

    /// As [`Client::query_bytes`].
    pub fn query(query: impl Into<Bytes>) -> Self {
        Self::new(Form::RawQuery, query)
    }

    /// As [`Client::txn`]. The result is the JSON of a [`Done`](crate::keys::Done).
    pub fn txn(txn: &Txn) -> Self {
        Self::new(Form::Txn, to_json(txn))
    }
}

/// A call of an ordered list, and how far it has come.
struct Ordered {
    call: Call,
    repeat: Repeat,
    attempts: Attempts,
    result: Option<Result<Bytes, Error>>,
}

impl Ordered {
    fn is_applied(&self) -> bool {
        let result = self.result.as_ref().filter(|_| self.repeat != Repeat::Read);
        result.is_some_and(|result| result.as_ref().err().is_none_or(Error::is_applied))
    }

    /// Whether the call has ended for good, so that later calls cannot overtake it.
    fn is_settled(&self) -> bool {
        matches!(self.result, Some(Ok(_) | Err(Error::Refused { .. }))) || self.is_applied()
    }
}

/// The calls that have no result yet.
fn open(calls: &mut [Ordered]) -> impl Iterator<Item = &mut Ordered> {
    calls.iter_mut().filter(|call| call.result.is_none())
}

fn give_up(calls: &mut [Ordered]) {
    for call in open(calls) {
        call.result = Some(Err(mem::take(&mut call.attempts).given_up()));
    }
}

/// How many of the first calls fit into one request. At least one.
fn fitting(calls: &[Ordered]) -> usize {
    let mut room = None;
    let entries = calls.iter().map_while(|call| call.call.entry.as_deref());
    let taken = entries.take_while(|entry| room.get_or_insert_with(|| Room::of(entry)).take(entry));
    taken.count().max(1)
}

impl Client {
    /// Sends calls in their order, up to 1,000 in one request, and returns a result for each. Each request has the
    /// client's timeout.
    ///
    /// Each command is a transaction of its own, and takes effect at most once. A refusal affects no other call. After
    /// a request in which a call has ended as [`Error::Unavailable`] or [`Error::Unknown`], the remaining calls are not
    /// sent, and fail with [`Error::Unavailable`].
    ///
    /// ```no_run
    /// # async fn example(client: rkv_client::Client) {
    /// use rkv_client::batch::Request;
    ///
    /// let open = Request::command("open", r#"{"account":"ann"}"#);
    /// let deposit = Request::command("deposit", r#"{"account":"ann","amount":5}"#);
    /// for result in client.machine("bank").batch(vec![open, deposit]).await {
    ///     println!("{result:?}");
    /// }
    /// # }
    /// ```
    pub async fn batch(&self, requests: Vec<Request>) -> Vec<Result<Bytes, Error>> {
        let mut calls = Vec::with_capacity(requests.len());
        for request in requests {
            let (call, repeat) = self.call_of(request);
            calls.push(Ordered {
                call,
                repeat,
                attempts: Attempts::default(),
                result: None,
            });
        }
        let mut rest = &mut calls[..];
        while !rest.is_empty() {
            let count = fitting(rest);
            let (first, later) = rest.split_at_mut(count);
            self.send_in_order(first).await;
            if !first.iter().all(Ordered::is_settled) {
                break;
            }
            rest = later;
        }
        let skipped = || Error::Unavailable {
            node: "the cluster".to_owned(),
            reason: "an earlier call has failed, so send this one again after it".to_owned(),
        };
        let result_of = |call: Ordered| match call.result {
            Some(result) => result,
            None if call.attempts.is_unclear() => Err(call.attempts.given_up()),
            None => Err(skipped()),
        };
        calls.into_iter().map(result_of).collect()
    }

    /// Sends one call, which may share a request with concurrent calls.
    pub(crate) async fn request(&self, request: Request) -> Result<Answer, Error> {
        let (call, repeat) = self.call_of(request);
        self.call(call, repeat).await
    }

    fn call_of(&self, Request { form, body }: Request) -> (Call, Repeat) {
        let target = match &form {
            Form::Command(name) => self.route(&format!("commands/{}", encoded(name))),
            Form::Query(name) => self.route(&format!("queries/{}", encoded(name))),
            Form::RawCommand => self.route("apply"),
            Form::RawQuery => self.route("query"),
            Form::Txn | Form::Get(_) => "/txn".to_owned(),
        };
        let (call, repeat) = if form.is_query() {
            (Call::post(target, body), Repeat::Read)
        } else {
            (Call::post(target, body).once(), Repeat::Safe)
        };
        (self.batchable(call, form), repeat)
    }

    /// Sends calls that fit into one request. If they cannot share it, sends one after the other.
    async fn send_in_order(&self, calls: &mut [Ordered]) {
        let (mut pace, mut left) = (Pace::new(self.timeout), calls.len());
        while calls.len() > 1
            && pace.may_share()
            && self.expect_one_cluster(self.brief(&pace)).await.is_ok()
            && let Some(node) = self.shared.nodes.current()
            && self.attempt_in_order(&node, calls, &mut pace).await
        {
            // A retry must not take effect after a later command.
            let overtaken = calls.iter().rposition(Ordered::is_applied).unwrap_or(0);
            give_up(&mut calls[..overtaken]);
            let before = mem::replace(&mut left, open(calls).count());
            if left == 0 {
                return;
            }
            if left < before && !open(calls).any(|call| call.attempts.is_unclear()) {
                // The node has ended a long batch early. The rest is a new request.
                pace = Pace::new(self.timeout);
            } else if !self.may_retry(&mut pace, &node).await {
                return give_up(calls);
            }
        }
        for call in calls.iter_mut() {
            if call.result.is_some() {
                continue;
            }
            let mut client = self.without_batches();
            if call.attempts.is_unclear() {
                // The cluster may forget the key of the earlier attempt, so the retry gets no new timeout.
                client.timeout = self.left(&pace);
            }
            let attempts = mem::take(&mut call.attempts);
            let answer = client.call_after(attempts, call.call.clone(), call.repeat);
            call.result = Some(answer.await.map(|answer| answer.body));
            if !call.is_settled() {
                return;
            }
        }
    }

    /// Sends the open calls once. Returns `false` if the node has refused the batch.
    async fn attempt_in_order(&self, node: &Node, calls: &mut [Ordered], pace: &mut Pace) -> bool {
        let limit = self.limit(&calls[0].call, calls[0].repeat, pace);
        let mut calls: Vec<&mut Ordered> = open(calls).collect();
        let entries: Vec<Arc<Entry>> = (calls.iter())
            .filter_map(|call| call.call.entry.clone())
            .collect();
        let outcomes: Vec<Option<Sent>> = self.send_batch(node, &entries, limit).await;
        if let Some(Some(first)) = outcomes.first() {
            pace.note(first);
        }
        for (call, sent) in calls.iter_mut().zip(outcomes) {
            let Some(sent) = sent else { return false };
            let judged = match sent {
                Ok(answer) => self.judge(&answer, limit).await.map(|()| answer.body),
                Err(silence) => Err(Failed::from(silence)),
            };
            call.result = match judged {
                Ok(body) => Some(Ok(body)),
                Err(failed) => call.attempts.add(node, failed, call.repeat).map(|problem| {
                    Err(mem::take(&mut call.attempts).refused(&call.call, node, problem))
                }),
            };
        }
        if calls.iter().all(|call| call.result.is_some()) {
            self.find_members(node, limit).await;
        }
        true
    }
}
