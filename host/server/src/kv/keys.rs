//! Keys and transactions.

use std::collections::BTreeMap;
use std::time::Duration;

use rkv_kv_api::etcd::{
    Compare, CompareResult, CompareTarget, DeleteRangeRequest, KeyValue, Operand, Operation,
    Outcome, PutRequest, RangeRequest, RequestOp, TxnRequest, TxnResponse,
};
use rkv_kv_api::{Add, PutAll, Query, command, reply};
use rkv_raft::{ClientCommand, KeyRange};
use rkv_types::failpoint;
use tokio::time::Instant;

use super::gather::expect_range;
use super::sizes::check_key;
use super::{Consistency, Error, Page, Range, Service};

/// A condition that a key must meet for a write to take effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Precondition {
    /// No condition.
    None,
    /// The key exists.
    Exists,
    /// The key does not exist.
    Missing,
    /// The key has this revision.
    Revision(i64),
}

impl Precondition {
    /// The transaction comparison that checks this condition, if any.
    fn comparison(self, key: &[u8]) -> Option<Compare> {
        let (target, result, operand) = match self {
            Self::None => return None,
            Self::Exists => {
                let version = Operand::Version(0);
                (CompareTarget::Version, CompareResult::Greater, version)
            }
            Self::Missing => {
                let version = Operand::Version(0);
                (CompareTarget::Version, CompareResult::Equal, version)
            }
            Self::Revision(revision) => {
                let revision = Operand::ModRevision(revision);
                (CompareTarget::Mod, CompareResult::Equal, revision)
            }
        };
        Some(Compare {
            result: result.into(),
            target: target.into(),
            key: key.to_vec(),
            target_union: Some(operand),
            range_end: Vec::new(),
        })
    }
}

/// The result of reading a key.
#[derive(Debug)]
pub(crate) enum Found {
    Value(KeyValue),
    Missing,
    /// Not modified: the key still has this revision.
    Unchanged(i64),
}

/// The state of a key that the client already has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Known {
    /// The key has this revision. 0 means that the key is missing.
    Revision(i64),
    /// The key exists.
    Exists,
}

impl Known {
    fn is_so(self, kv: Option<&KeyValue>) -> bool {
        match self {
            Self::Revision(known) => kv.map_or(0, |kv| kv.mod_revision) == known,
            Self::Exists => kv.is_some(),
        }
    }
}

impl Found {
    fn of(kv: Option<KeyValue>, known: Option<Known>) -> Self {
        match kv {
            Some(kv) if known.is_some_and(|known| known.is_so(Some(&kv))) => {
                Self::Unchanged(kv.mod_revision)
            }
            Some(kv) => Self::Value(kv),
            None => Self::Missing,
        }
    }
}

impl Service {
    /// Reads a key. Omits the value if it matches `known`.
    pub(crate) async fn get(
        &self,
        key: &[u8],
        known: Option<Known>,
        consistency: Consistency,
    ) -> Result<Found, Error> {
        Ok(Found::of(self.key_value(key, consistency).await?, known))
    }

    /// Waits until the key differs from `known`, for at most `wait`.
    pub(crate) async fn get_changed(
        &self,
        key: &[u8],
        known: Known,
        wait: Duration,
    ) -> Result<Found, Error> {
        let _permit = self.listeners.admit()?;
        let deadline = Instant::now() + wait;
        // Subscribe before the first read, so that no change is missed.
        let changes = self
            .consensus
            .main
            .handle
            .events()
            .subscribe(KeyRange::key(key));
        let mut consistency = Consistency::Linearizable;
        loop {
            let kv = self.key_value(key, consistency).await?;
            if !known.is_so(kv.as_ref()) {
                return Ok(Found::of(kv, None));
            }
            let waited = tokio::time::timeout_at(deadline, changes.changed()).await;
            if waited.is_err() {
                return Ok(Found::of(kv, Some(known)));
            }
            // A stale read is enough from now on: it is at least as new as the first read.
            consistency = Consistency::Stale;
        }
    }

    async fn key_value(
        &self,
        key: &[u8],
        consistency: Consistency,
    ) -> Result<Option<KeyValue>, Error> {
        check_key(key, &self.limits)?;
        let (_, mut range) = expect_range(self.ask(Query::get(key), consistency).await?)?;
        Ok(range.kvs.pop())
    }

    /// Sets a key, and returns its new revision.
    pub(crate) async fn put(
        &self,
        put: PutRequest,
        precondition: Precondition,
        client: ClientCommand,
    ) -> Result<i64, Error> {
        let Some(compare) = precondition.comparison(&put.key) else {
            let kind = command::Kind::Put(put);
            return Ok(self.command(kind, client).await?.revision);
        };
        // Boxed to keep the future of the common path small.
        Box::pin(self.write_if(compare, Operation::Put(put), client)).await
    }

    /// Deletes a key, if there is one. Returns the revision of the store.
    pub(crate) async fn delete(
        &self,
        key: Vec<u8>,
        precondition: Precondition,
        client: ClientCommand,
    ) -> Result<i64, Error> {
        check_key(&key, &self.limits)?;
        let compare = precondition.comparison(&key);
        let delete = DeleteRangeRequest {
            key,
            ..DeleteRangeRequest::default()
        };
        let Some(compare) = compare else {
            let kind = command::Kind::DeleteRange(delete);
            return Ok(self.command(kind, client).await?.revision);
        };
        self.write_if(compare, Operation::DeleteRange(delete), client)
            .await
    }

    async fn write_if(
        &self,
        compare: Compare,
        operation: Operation,
        client: ClientCommand,
    ) -> Result<i64, Error> {
        let key = compare.key.clone();
        let txn = TxnRequest {
            compare: vec![compare],
            success: vec![request(operation)],
            failure: vec![request(Operation::Range(RangeRequest {
                key,
                keys_only: true,
                ..RangeRequest::default()
            }))],
        };
        let (revision, mut response) = self.txn(txn, client).await?;
        if response.succeeded {
            return Ok(revision);
        }
        let present = match response.responses.pop().and_then(|one| one.response) {
            Some(Outcome::Range(mut range)) => range.kvs.pop(),
            _ => return Err(Error::BrokenModule),
        };
        let present = present.map_or(0, |kv| kv.mod_revision);
        Err(Error::PreconditionFailed { present })
    }

    /// Adds to the key's numeric value. Returns the sum and the key's revision.
    pub(crate) async fn add(
        &self,
        key: Vec<u8>,
        delta: i64,
        client: ClientCommand,
    ) -> Result<(i64, i64), Error> {
        let kind = command::Kind::Add(Add { key, delta });
        let reply = self.command(kind, client).await?;
        match reply.kind {
            Some(reply::Kind::Add(added)) => Ok((added.value, reply.revision)),
            _ => Err(Error::BrokenModule),
        }
    }

    /// Sets several values in one log entry: all of them or none.
    pub(crate) async fn put_all(
        &self,
        pairs: BTreeMap<String, String>,
        client: ClientCommand,
    ) -> Result<(), Error> {
        if pairs.is_empty() {
            return self.expect_kv().await;
        }
        let puts = pairs.into_iter().map(|(key, value)| PutRequest {
            key: key.into_bytes(),
            value: value.into_bytes(),
            ..PutRequest::default()
        });
        let all = command::Kind::PutAll(PutAll {
            puts: puts.collect(),
        });
        self.command(all, client).await?;
        Ok(())
    }

    /// Executes a transaction. Also returns the revision of the store after it.
    pub(crate) async fn txn(
        &self,
        mut txn: TxnRequest,
        client: ClientCommand,
    ) -> Result<(i64, TxnResponse), Error> {
        if failpoint::is_armed("txn-torn") && txn.success.len() > 1 {
            let success = txn.success.split_off(1);
            let rest = TxnRequest {
                success,
                ..TxnRequest::default()
            };
            let (_, mut response) = self.execute(txn, client.clone()).await?;
            let (revision, rest) = self.execute(rest, client).await?;
            response.responses.extend(rest.responses);
            return Ok((revision, response));
        }
        self.execute(txn, client).await
    }

    async fn execute(
        &self,
        txn: TxnRequest,
        client: ClientCommand,
    ) -> Result<(i64, TxnResponse), Error> {
        let reply = self.command(command::Kind::Txn(txn), client).await?;
        match reply.kind {
            Some(reply::Kind::Txn(response)) => Ok((reply.revision, response)),
            _ => Err(Error::BrokenModule),
        }
    }

    /// Reads the first page of a range. The page includes the range that remains.
    pub(crate) async fn list(
        &self,
        range: &Range,
        consistency: Consistency,
    ) -> Result<Page, Error> {
        let (revision, response) = self.first_page(range.request(), consistency).await?;
        Ok(range.page(revision, response))
    }
}

fn request(operation: Operation) -> RequestOp {
    RequestOp {
        request: Some(operation),
    }
}
