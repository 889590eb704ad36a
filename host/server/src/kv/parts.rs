//! Deletes a range or a lease over several revisions, after the store has rejected it as too large for one.
//!
//! The client gets its response when all keys are deleted. A retry with the same idempotency key continues the work,
//! and keeps the keys that were written since the first attempt.

use std::time::Duration;

use rkv_kv_api::command::Kind;
use rkv_kv_api::etcd::{
    DeleteRangeRequest, DeleteRangeResponse, Operation, Outcome, RangeRequest, RequestOp,
    ResponseHeader, ResponseOp, TxnResponse,
};
use rkv_kv_api::{DeletePart, EndLease, Refusal, Reply, answer, query, reply};
use rkv_raft::{ClientCommand, ProposeError};
use rkv_types::TrapKind;

use super::{Consistency, Error, Service};

/// The number of keys in a part, for which other commands wait. It is divided by ten whenever a part is too large for the
/// module.
const PART_KEYS: u64 = 1_000;

/// The number of keys that one step reads ahead of a delete.
const READ_AHEAD_KEYS: u64 = 4_000;

/// The pause between two questions whether the keys of a lease are deleted. Each is a log entry.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A command that only deletes keys, and can therefore be split into parts.
#[derive(Debug)]
pub(super) enum Divisible {
    Range {
        request: DeleteRangeRequest,
        is_txn: bool,
    },
    Lease(i64),
}

impl Divisible {
    pub(super) fn of(kind: &Kind) -> Option<Self> {
        let (request, is_txn) = match kind {
            Kind::Revoke(request) => return Some(Self::Lease(request.id)),
            Kind::DeleteRange(request) => (request, false),
            // Over REST, a transaction is the only way to delete a prefix.
            Kind::Txn(txn) if txn.compare.is_empty() => match &txn.success[..] {
                [
                    RequestOp {
                        request: Some(Operation::DeleteRange(request)),
                    },
                ] => (request, true),
                _ => return None,
            },
            _ => return None,
        };
        (!request.range_end.is_empty() && !request.prev_kv).then(|| Self::Range {
            request: request.clone(),
            is_txn,
        })
    }
}

/// Whether a command had no effect because it was too large for one call into the module.
fn is_too_much(error: &Error) -> bool {
    matches!(
        error,
        Error::RefusedWrite(Refusal::TooManyDeletes)
            | Error::Write(ProposeError::Trapped(
                TrapKind::OutOfFuel
                    | TrapKind::OutOfMemory
                    | TrapKind::AnswerTooLarge
                    | TrapKind::TooManyWrites,
                _
            ))
    )
}

/// Converts an error after the first part. Some keys may be deleted, so the outcome is unknown.
fn unfinished(error: &Error) -> Error {
    let reason = format!("only some of the keys may be deleted, so repeat the request: {error}");
    ProposeError::Unknown(reason).into()
}

impl Service {
    /// Sends a command, and sends it again in parts if it is too large.
    pub(super) async fn send_divisible(
        &self,
        kind: Kind,
        work: Divisible,
        client: ClientCommand,
    ) -> Result<Reply, Error> {
        let later = ClientCommand {
            idempotency_key: None,
            ..client.clone()
        };
        if let Divisible::Range { request, .. } = &work {
            // The delete itself reports whatever has failed here.
            let _ = self.read_ahead(request, &later).await;
        }
        match self.send(kind, client.clone()).await {
            Err(error) if is_too_much(&error) => {}
            outcome => return outcome,
        }
        // Derive a new idempotency key. Clients' keys cannot contain this character.
        let first = ClientCommand {
            idempotency_key: client
                .idempotency_key
                .as_ref()
                .map(|key| format!("{key}\x01")),
            ..client
        };
        let outcome = match work {
            Divisible::Range { request, is_txn } => {
                let outcome = self.delete_in_parts(request, first, later).await;
                outcome.map(|(revision, deleted)| reply_to_delete(revision, deleted, is_txn))
            }
            Divisible::Lease(id) => self.revoke_in_parts(id, first, later).await,
        };
        match outcome {
            Err(Error::RefusedWrite(Refusal::Malformed)) => Err(Error::Indivisible),
            outcome => outcome,
        }
    }

    /// Makes every node read the keys of a large range in small steps, with parts that delete nothing. One revision has to
    /// read them all at once, and would otherwise hold up other calls for as long as the disk needs.
    async fn read_ahead(
        &self,
        request: &DeleteRangeRequest,
        client: &ClientCommand,
    ) -> Result<(), Error> {
        self.expect_kv().await?;
        let count = query::Kind::Range(RangeRequest {
            key: request.key.clone(),
            range_end: request.range_end.clone(),
            count_only: true,
            max_visited: READ_AHEAD_KEYS as i64,
            ..RangeRequest::default()
        });
        let (_, counted) = self.ask_unguarded(count.into(), Consistency::Stale).await?;
        if !matches!(counted, answer::Kind::Range(range) if !range.next_key.is_empty()) {
            return Ok(());
        }
        let mut part = DeletePart {
            key: request.key.clone(),
            range_end: request.range_end.clone(),
            max_revision: 0,
            max_keys: READ_AHEAD_KEYS,
        };
        for _ in 0..=Refusal::MAX_DELETED_KEYS / READ_AHEAD_KEYS {
            let reply = self.send(Kind::DeletePart(part.clone()), client.clone());
            match reply.await?.kind {
                Some(reply::Kind::DeletePart(done)) if !done.next_key.is_empty() => {
                    part.key = done.next_key;
                }
                _ => break,
            }
        }
        Ok(())
    }

    /// Returns the revision of the store, and the number of deleted keys.
    async fn delete_in_parts(
        &self,
        request: DeleteRangeRequest,
        first: ClientCommand,
        later: ClientCommand,
    ) -> Result<(i64, i64), Error> {
        let mut part = DeletePart {
            key: request.key,
            range_end: request.range_end,
            ..DeletePart::default()
        };
        // This first part deletes nothing. Its reply is cached under the idempotency key, so every retry gets the same
        // revision.
        let begun = self.send(Kind::DeletePart(part.clone()), first).await?;
        (part.max_revision, part.max_keys) = (begun.revision, PART_KEYS);
        let mut deleted = 0;
        loop {
            match self
                .send(Kind::DeletePart(part.clone()), later.clone())
                .await
            {
                Ok(Reply {
                    revision,
                    kind: Some(reply::Kind::DeletePart(done)),
                }) => {
                    deleted += done.deleted;
                    if done.next_key.is_empty() {
                        return Ok((revision, deleted));
                    }
                    if done.next_key <= part.key {
                        return Err(unfinished(&Error::BrokenModule));
                    }
                    part.key = done.next_key;
                }
                Ok(_) => return Err(unfinished(&Error::BrokenModule)),
                Err(error) if is_too_much(&error) && part.max_keys > 1 => part.max_keys /= 10,
                Err(error) => return Err(unfinished(&error)),
            }
        }
    }

    /// Marks the lease as revoked, then polls while the store deletes its keys.
    async fn revoke_in_parts(
        &self,
        id: i64,
        first: ClientCommand,
        later: ClientCommand,
    ) -> Result<Reply, Error> {
        let end = |is_poll| Kind::EndLease(EndLease { id, is_poll });
        self.send(end(false), first).await?;
        loop {
            match self.send(end(true), later.clone()).await {
                Ok(_) if self.consensus.main.handle.view().paused_ms.is_none() => {
                    tokio::time::sleep(POLL_INTERVAL).await;
                }
                Ok(_) => {
                    let reason = "the lease has ended, but its keys stay while the module's clock is paused: see \
                                  `rkv status`";
                    return Err(ProposeError::Unknown(reason.to_owned()).into());
                }
                Err(Error::RefusedWrite(Refusal::LeaseNotFound)) => break,
                Err(error) => return Err(unfinished(&error)),
            }
        }
        let status = self.status(Consistency::Linearizable).await;
        Ok(Reply {
            revision: status.map_err(|error| unfinished(&error))?.0,
            kind: None,
        })
    }
}

/// The reply that the store would have given to the undivided command.
fn reply_to_delete(revision: i64, deleted: i64, is_txn: bool) -> Reply {
    let response = DeleteRangeResponse {
        header: Some(ResponseHeader {
            revision,
            ..ResponseHeader::default()
        }),
        deleted,
        prev_kvs: Vec::new(),
    };
    let kind = match is_txn {
        false => reply::Kind::DeleteRange(response),
        true => reply::Kind::Txn(TxnResponse {
            header: None,
            succeeded: true,
            responses: vec![ResponseOp {
                response: Some(Outcome::DeleteRange(response)),
            }],
        }),
    };
    Reply {
        revision,
        kind: Some(kind),
    }
}
