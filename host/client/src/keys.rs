//! Keys: reading, writing under conditions, lists and transactions.

mod listing;

use std::time::{Duration, Instant};

use http::header;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode};
use rkv_api::store::{KeyPage, Ttl, TxnResult};
use rkv_api::text::{Key, encode_printable};
use serde::{Deserialize, Serialize};

pub use listing::Listing;
pub use rkv_api::store::{Add, Condition, Put};

use crate::batch::{Form, Request};
use crate::call::Repeat;
use crate::json::KeyValue;
use crate::transport::Call;
use crate::{Client, Error};

/// The duration of one long poll. During a poll, the client cannot tell whether the node hangs.
pub(crate) const HOLD: Duration = Duration::from_secs(5);

/// The characters to percent-encode. The exceptions keep paths readable.
const PATH: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'_')
    .remove(b'.')
    .remove(b'~');

/// Percent-encodes text for the path or the query of [`Client::api`].
pub fn encoded(text: &str) -> String {
    encoded_bytes(text.as_bytes())
}

pub(crate) fn encoded_bytes(bytes: &[u8]) -> String {
    percent_encode(bytes, PATH).to_string()
}

/// A step of a transaction.
#[derive(Debug, Clone, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Step {
    /// Sets a key.
    Put(Put),
    /// Deletes a key.
    Delete(Named),
    /// Reads a key.
    Get(Named),
    /// Adds to the integer value of a key.
    Add(Add),
}

/// A key.
#[derive(Debug, Clone, Serialize)]
pub struct Named(Key);

fn put(key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Put {
    let (key, key_base64) = encode_printable(key.as_ref());
    let (value, value_base64) = encode_printable(value.as_ref());
    Put {
        key,
        key_base64,
        value,
        value_base64,
        ..Put::default()
    }
}

impl Step {
    /// Sets a key.
    pub fn put(key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Self {
        Self::Put(put(key, value))
    }

    /// Sets a key that is deleted after `ttl` unless it is written again. Whole seconds, rounded up.
    pub fn put_for(key: impl AsRef<[u8]>, value: impl AsRef<[u8]>, ttl: Duration) -> Self {
        let seconds = ttl.as_secs() + u64::from(ttl.subsec_nanos() > 0);
        Self::Put(Put {
            ttl: Some(Ttl::Seconds(seconds.max(1))),
            ..put(key, value)
        })
    }

    /// Sets a key that is deleted with a lease.
    pub fn put_with(key: impl AsRef<[u8]>, value: impl AsRef<[u8]>, lease: i64) -> Self {
        Self::Put(Put {
            lease: Some(lease.to_string()),
            ..put(key, value)
        })
    }

    /// Sets a key that exists, and keeps its lease or its time to live.
    pub fn put_keeping_lease(key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Self {
        Self::Put(Put {
            keep_lease: true,
            ..put(key, value)
        })
    }

    /// Deletes a key.
    pub fn delete(key: impl AsRef<[u8]>) -> Self {
        Self::Delete(Named(Key::printable(key.as_ref())))
    }

    /// Reads a key.
    pub fn get(key: impl AsRef<[u8]>) -> Self {
        Self::Get(Named(Key::printable(key.as_ref())))
    }

    /// Adds to the integer value of a key.
    pub fn add(key: impl AsRef<[u8]>, by: i64) -> Self {
        let (key, key_base64) = encode_printable(key.as_ref());
        Self::Add(Add {
            key,
            key_base64,
            by,
        })
    }
}

/// A transaction: steps that are applied atomically, depending on conditions.
#[derive(Debug, Clone, Default, Serialize)]
pub struct Txn {
    /// The conditions.
    #[serde(rename = "if")]
    pub conditions: Vec<Condition>,
    /// The steps to apply if all conditions hold.
    pub then: Vec<Step>,
    /// The steps to apply otherwise.
    #[serde(rename = "else")]
    pub otherwise: Vec<Step>,
}

/// The outcome of a transaction.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
pub struct Done {
    /// Whether the conditions held.
    pub succeeded: bool,
    /// The revision of the store.
    pub revision: i64,
    /// One for each step.
    pub results: Vec<StepResult>,
}

/// The outcome of a step. Each kind of step fills its own field.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct StepResult {
    /// The keys that were read.
    pub items: Vec<KeyValue>,
    /// The number of deleted keys.
    pub deleted: i64,
    /// The sum.
    pub value: Option<i64>,
}

impl Client {
    /// The value of a key with its revisions. It reflects every write that was acknowledged before.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<KeyValue>, Error> {
        let key = key.as_ref();
        if let Ok(text) = std::str::from_utf8(key) {
            // Read by prefix, because `/keys/{key}` returns only the last revision. If the key exists, it is the first
            // result.
            let target = format!("/keys?values=true&limit=1&prefix={}", encoded(text));
            let call = self.batchable(Call::get(target), Form::Get(text.to_owned()));
            match self.call(call, Repeat::Read).await {
                Err(error) if error.code() == Some("permission_denied") => {}
                answer => {
                    let first = answer?.json::<KeyPage>()?.items.pop().map(KeyValue::from);
                    return Ok(first.filter(|kv| kv.key == key));
                }
            }
        }
        // Fall back to a transaction, which can carry any bytes and needs the right for this key only, but costs a log
        // entry.
        let txn = Txn {
            then: vec![Step::get(key)],
            ..Txn::default()
        };
        let call = self.batchable(Call::post("/txn", to_json(&txn)), Form::Txn);
        let mut done: Done = self.call(call, Repeat::Read).await?.json()?;
        Ok(done.results.pop().and_then(|mut result| result.items.pop()))
    }

    /// Sets a key, and returns its new revision.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn put(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<i64, Error> {
        Ok(self.one(Step::put(key, value)).await?.revision)
    }

    /// Deletes a key. Returns whether it existed.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn delete(&self, key: impl AsRef<[u8]>) -> Result<bool, Error> {
        let done = self.one(Step::delete(key)).await?;
        Ok(done
            .results
            .first()
            .is_some_and(|result| result.deleted > 0))
    }

    /// Adds to the integer value of a key, and returns the sum. A missing key counts as 0.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn add(&self, key: impl AsRef<[u8]>, by: i64) -> Result<i64, Error> {
        let done = self.one(Step::add(key, by)).await?;
        let sum = done.results.first().and_then(|result| result.value);
        Ok(sum.unwrap_or_default())
    }

    async fn one(&self, step: Step) -> Result<Done, Error> {
        let then = vec![step];
        self.txn(&Txn {
            then,
            ..Txn::default()
        })
        .await
    }

    /// Does all steps of a transaction at once, if its conditions hold.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn txn(&self, txn: &Txn) -> Result<Done, Error> {
        self.request(Request::txn(txn)).await?.json()
    }

    /// Runs several transactions as one write, each with its own conditions. Returns for each whether these have held.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn txn_each(&self, txns: &[Txn]) -> Result<Vec<bool>, Error> {
        let steps: Vec<_> = txns
            .iter()
            .map(|txn| serde_json::json!({ "txn": txn }))
            .collect();
        let call = Call::post("/txn", to_json(&serde_json::json!({ "then": steps }))).once();
        let done: TxnResult = self.call(call, Repeat::Safe).await?.json()?;
        Ok(done
            .results
            .iter()
            .map(|result| result.succeeded == Some(true))
            .collect())
    }

    /// All keys with a prefix, in order and of one revision.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn list(&self, prefix: &str) -> Result<Vec<KeyValue>, Error> {
        let mut listing = self.listing(prefix).await?;
        let mut items = Vec::new();
        while let Some(item) = listing.next().await? {
            items.push(item);
        }
        Ok(items)
    }

    /// Like [`list`](Self::list), but streams the keys, for results that do not fit into memory.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn listing(&self, prefix: &str) -> Result<Listing, Error> {
        self.listing_of(format!("/keys?values=true&prefix={}", encoded(prefix)))
            .await
    }

    /// As [`listing`](Self::listing), but at an earlier revision.
    ///
    /// # Errors
    /// See [`Error`]. The code is `compacted` if the store's history no longer has that revision.
    pub async fn listing_at(&self, prefix: &str, revision: i64) -> Result<Listing, Error> {
        let target = format!(
            "/keys?values=true&revision={revision}&prefix={}",
            encoded(prefix)
        );
        self.listing_of(target).await
    }

    /// As [`listing`](Self::listing), but of the store's rollback state. Needs the role root.
    ///
    /// # Errors
    /// See [`Error`]. The status is 409 without a rollback state.
    pub async fn previous_listing(&self, prefix: &str) -> Result<Listing, Error> {
        self.listing_of(format!(
            "/machines/main/previous/keys?prefix={}",
            encoded(prefix)
        ))
        .await
    }

    pub(crate) async fn listing_of(&self, target: String) -> Result<Listing, Error> {
        let call = Call::stream(target).header(header::ACCEPT.as_str(), "application/x-ndjson");
        let answer = self.call(call, Repeat::Read).await?;
        Ok(Listing::new(answer, self.timeout))
    }

    /// Waits for at most `wait` until the key's revision differs from `known`, where 0 means that the key does not
    /// exist. Returns whether the revision differs.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn wait(&self, key: &str, known: i64, wait: Duration) -> Result<bool, Error> {
        let began = Instant::now();
        loop {
            let left = wait.saturating_sub(began.elapsed());
            let hold = left.min(HOLD);
            let mut target = format!("/keys/{}?after={known}", encoded(key));
            // A node limits the number of requests with this parameter.
            if !hold.is_zero() {
                target += &format!("&wait={}ms", hold.as_nanos().div_ceil(1_000_000));
            }
            let call = Call {
                hold,
                extra: left,
                ..Call::get(target)
            };
            let differs = match self.call(call, Repeat::Read).await {
                Ok(answer) => answer.status.is_success(),
                // Deleted, or still missing.
                Err(error) if error.code() == Some("no_such_key") => known != 0,
                Err(error) => return Err(error),
            };
            if differs || left <= HOLD {
                return Ok(differs);
            }
        }
    }
}

pub(crate) fn to_json(value: &impl Serialize) -> Vec<u8> {
    // Serializing strings, numbers and lists cannot fail.
    serde_json::to_vec(value).unwrap_or_default()
}
