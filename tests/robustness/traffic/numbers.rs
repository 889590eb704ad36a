//! Counters, and accounts whose total never changes.

use reqwest::Method;
use rkv_tests::key_path;
use serde::Deserialize;
use serde_json::json;

use super::TrafficClient;
use crate::caller::Reply;
use crate::checker::{Changes, Moment};
use crate::history::Action;
use crate::keys;

pub(crate) const COUNTERS: u32 = 4;

/// Accounts of an epoch. They are missing at first, so the total is 0.
const ACCOUNTS: u32 = 5;

/// The largest number that is added or transferred.
const MAX_AMOUNT: i64 = 100;

/// About one in this many additions is followed by a different one with the same idempotency key.
const REUSED_EVERY: u32 = 8;

/// A key with its value.
#[derive(Debug, Deserialize)]
struct Item {
    value: String,
}

/// Keys that were read at one revision.
#[derive(Debug, Deserialize)]
struct Items {
    items: Vec<Item>,
    more: bool,
}

#[derive(Debug, Deserialize)]
struct Sum {
    value: i64,
}

/// The answer to a transaction.
#[derive(Debug, Deserialize)]
struct Done<T> {
    revision: i64,
    results: Vec<T>,
}

/// `GET /keys?values=true`.
#[derive(Debug, Deserialize)]
struct Page {
    revision: i64,
    #[serde(flatten)]
    items: Items,
}

pub(crate) fn counter_path(epoch: u64, counter: u32) -> String {
    key_path(&keys::counter(epoch, counter))
}

/// The counter's value after `added` was added, or after a read if `added` is 0. `None` if the
/// request failed.
pub(crate) fn counted(counter: u32, added: i64, reply: &Reply) -> Option<Action> {
    let answer = reply.success()?;
    let sum = match answer.status {
        404 => 0,
        _ => answer.text().parse().expect("a number"),
    };
    Some(Action::Count {
        counter,
        added,
        sum,
    })
}

impl TrafficClient {
    /// Adds to a counter. Repeats that with the same idempotency key until it is acknowledged, so
    /// that it must have happened once.
    pub(super) async fn add(&mut self) {
        let counter = self.caller.random.u32(..COUNTERS);
        let added = self.caller.random.i64(1..MAX_AMOUNT);
        let key = self.unique().to_string();
        let headers = [("idempotency-key", &key[..])];
        let base = counter_path(self.epoch, counter);
        let path = format!("{base}?add={added}");
        let insisted = self
            .caller
            .insist("add", Method::PATCH, &path, &headers, "");
        let Some(reply) = insisted.await else {
            return;
        };
        self.record_count(&reply, counter, added);
        if self.caller.random.u32(..REUSED_EVERY) == 0 {
            // This must be refused. Otherwise its response contradicts the others, and the check
            // fails.
            let path = format!("{base}?add={}", added + 1);
            let reuse = self
                .caller
                .send("reuse", Method::PATCH, &path, &headers, "");
            let reply = reuse.await;
            self.record_count(&reply, counter, added + 1);
        }
    }

    fn record_count(&self, reply: &Reply, counter: u32, added: i64) {
        let Some(action) = counted(counter, added, reply) else {
            return;
        };
        if let Action::Count { sum, .. } = action {
            let key = keys::counter(self.epoch, counter);
            let changes = Changes::from([(key, Some(sum.to_string()))]);
            self.record_write(reply, reply.revision().unwrap_or_default(), changes);
        }
        self.record(reply, action);
    }

    /// Moves an amount from one account to another.
    pub(super) async fn transfer(&mut self) {
        let from = self.caller.random.u32(..ACCOUNTS);
        let to = (from + self.caller.random.u32(1..ACCOUNTS)) % ACCOUNTS;
        let accounts = [from, to].map(|account| keys::account(self.epoch, account));
        let amount = self.caller.random.i64(1..MAX_AMOUNT);
        let txn = json!({"then": [
            {"add": {"key": accounts[0], "by": -amount}},
            {"add": {"key": accounts[1], "by": amount}},
        ]});
        let txn = txn.to_string();
        let transfer = self.caller.send("transfer", Method::POST, "/txn", &[], txn);
        let reply = transfer.await;
        if let Some(answer) = reply.success() {
            let done: Done<Sum> = answer.json();
            let sums = done.results.iter().map(|sum| Some(sum.value.to_string()));
            let changes = accounts.into_iter().zip(sums).collect();
            self.record_write(&reply, done.revision, changes);
        }
    }

    /// Reads all accounts, by a listing or by a transaction.
    pub(super) async fn total(&mut self) {
        let prefix = keys::accounts(self.epoch);
        let is_listing = self.caller.random.bool();
        let reply = if is_listing {
            let path = format!("/keys?prefix={prefix}&values=true");
            self.caller.send("total", Method::GET, &path, &[], "").await
        } else {
            let txn = json!({"then": [{"get": {"prefix": prefix}}]}).to_string();
            let read = self.caller.send("total", Method::POST, "/txn", &[], txn);
            read.await
        };
        let Some(answer) = reply.success() else {
            return;
        };
        let (revision, items) = if is_listing {
            let page: Page = answer.json();
            (page.revision, page.items)
        } else {
            let mut done: Done<Items> = answer.json();
            (done.revision, done.results.remove(0))
        };
        assert!(!items.more, "a part of the accounts: {answer}");
        let amounts = items.items.iter().map(|item| item.value.parse::<i64>());
        let total = amounts.map(|amount| amount.expect("a number")).sum();
        let moment = Moment {
            invoked: reply.invoked,
            returned: reply.returned,
            revision,
            is_write: false,
        };
        let history = &self.caller.history;
        history.record_revision(self.epoch, moment, Changes::new());
        self.record(&reply, Action::Total(total));
    }
}
