//! The queue ("line") for a lock or an election. Each waiter has a key, and the key with the lowest create revision is
//! the owner.

use rkv_etcd_api::store::{
    Compare, CompareTarget, DeleteRangeRequest, KeyValue, Operand, Operation, Outcome, PutRequest,
    RangeRequest, RequestOp, SortOrder, SortTarget, TxnRequest,
};
use rkv_kv_api::{command, prefix_end};
use rkv_raft::ClientCommand;
use tonic::Status;

use super::Etcd;
use crate::kv::Error;
use crate::machines::Consistency;

/// The TTL of a lease that the server creates for a client without one, in seconds.
const DEFAULT_TTL: i64 = 60;

/// A waiter's key in the queue. Dropping it deletes the key, as the client has given up, unless [`Waiter::keep`] was
/// called.
pub(super) struct Waiter {
    etcd: Etcd,
    client: ClientCommand,
    pub(super) key: Vec<u8>,
    pub(super) lease: i64,
    pub(super) value: Vec<u8>,
    /// The revision that created the key.
    pub(super) revision: i64,
    is_kept: bool,
}

impl Waiter {
    /// Keeps the key after the drop. It is still deleted when its lease expires.
    pub(super) fn keep(mut self) -> Self {
        self.is_kept = true;
        self
    }
}

impl Drop for Waiter {
    fn drop(&mut self) {
        if self.is_kept {
            return;
        }
        let (etcd, client) = (self.etcd.clone(), self.client.clone());
        let delete = command::Kind::DeleteRange(DeleteRangeRequest {
            key: std::mem::take(&mut self.key),
            ..DeleteRangeRequest::default()
        });
        self.etcd.kv.spawn("leave-line", async move {
            // If this fails, the key is deleted when its lease expires.
            let _ = etcd.kv.command(delete, client).await;
        });
    }
}

/// The prefix of all keys in the queue for `name`.
pub(super) fn prefix(name: &[u8]) -> Vec<u8> {
    [name, b"/"].concat()
}

/// A comparison that holds if the key was created at `revision`. Revision 0 means that the key does not exist.
pub(super) fn is_created_by(key: &[u8], revision: i64) -> Compare {
    Compare {
        target: CompareTarget::Create.into(),
        key: key.to_vec(),
        target_union: Some(Operand::CreateRevision(revision)),
        ..Compare::default()
    }
}

pub(super) fn operation(operation: Operation) -> RequestOp {
    RequestOp {
        request: Some(operation),
    }
}

impl Etcd {
    /// Adds a key with the client's lease to the queue for `name`, or finds the key if it already exists.
    pub(super) async fn enter_line(
        &self,
        name: &[u8],
        lease: i64,
        value: Vec<u8>,
        client: ClientCommand,
    ) -> Result<Waiter, Status> {
        let is_granted = lease == 0;
        let lease = match lease {
            0 => self.kv.grant(DEFAULT_TTL, None, client.clone()).await?.0,
            lease => lease,
        };
        let key = [&prefix(name)[..], format!("{lease:x}").as_bytes()].concat();
        let put = PutRequest {
            key: key.clone(),
            value: value.clone(),
            lease,
            ..PutRequest::default()
        };
        let get = RangeRequest {
            key: key.clone(),
            ..RangeRequest::default()
        };
        let txn = TxnRequest {
            compare: vec![is_created_by(&key, 0)],
            success: vec![operation(Operation::Put(put))],
            failure: vec![operation(Operation::Range(get))],
        };
        let entered = self.kv.txn(txn, client.clone()).await;
        if is_granted && matches!(entered, Err(Error::Access(_))) {
            // If this fails, the lease expires anyway.
            let _ = self.kv.revoke(lease, client.clone()).await;
        }
        let (present, mut response) = entered?;
        let found = match response.responses.pop().and_then(|one| one.response) {
            Some(Outcome::Range(mut range)) => range.kvs.pop(),
            _ => None,
        };
        let (revision, value) = match found {
            Some(kv) => (kv.create_revision, kv.value),
            None => (present, value),
        };
        Ok(Waiter {
            etcd: self.clone(),
            client,
            key,
            lease,
            value,
            revision,
            is_kept: false,
        })
    }

    /// Waits until no older key is in the queue. Returns the store's revision.
    pub(super) async fn wait_in_line(&self, name: &[u8], waiter: &Waiter) -> Result<i64, Status> {
        loop {
            let before = RangeRequest {
                max_create_revision: waiter.revision - 1,
                sort_order: SortOrder::Descend.into(),
                ..first_in_line(name)
            };
            let (revision, mut before) = self.read(before).await?;
            let Some(before) = before.pop() else {
                break;
            };
            self.wait_deleted(before, revision).await?;
        }
        // The waiter's own key may have been deleted meanwhile, when its lease expired.
        let own = RangeRequest {
            key: waiter.key.clone(),
            ..RangeRequest::default()
        };
        match self.read(own).await? {
            (revision, found) if !found.is_empty() => Ok(revision),
            _ => Err(Status::unknown("mutex: session is expired")),
        }
    }

    /// The store's revision, and the oldest key in the queue.
    pub(super) async fn head_of_line(
        &self,
        name: &[u8],
    ) -> Result<(i64, Option<KeyValue>), Status> {
        let (revision, mut first) = self.read(first_in_line(name)).await?;
        Ok((revision, first.pop()))
    }

    async fn read(&self, request: RangeRequest) -> Result<(i64, Vec<KeyValue>), Status> {
        let range = self.kv.range(request, Consistency::Linearizable).await?;
        Ok((range.revision, range.decode()?.kvs))
    }

    async fn wait_deleted(&self, kv: KeyValue, revision: i64) -> Result<(), Status> {
        let mut watch = self.kv.watch(kv.key, Vec::new(), false).await?;
        watch.seek(revision + 1);
        loop {
            let interval = self.shared.limits.watch_progress_interval;
            let changes = match self.kv.next_changes(&mut watch, interval).await {
                // The deletion may have been compacted away, so let the caller read the queue again.
                Err(Error::RefusedRead(rkv_kv_api::Refusal::Compacted)) => return Ok(()),
                changes => changes?,
            };
            let mut events = changes.iter().flat_map(|revision| &revision.events);
            if events.any(|event| event.is_delete()) {
                return Ok(());
            }
        }
    }
}

fn first_in_line(name: &[u8]) -> RangeRequest {
    let key = prefix(name);
    RangeRequest {
        range_end: prefix_end(&key),
        key,
        limit: 1,
        sort_order: SortOrder::Ascend.into(),
        sort_target: SortTarget::Create.into(),
        ..RangeRequest::default()
    }
}
