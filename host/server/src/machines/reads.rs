//! Sends queries to a machine, with the consistency that the client asks for.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use rkv_raft::{ProposeError, RaftMachine, ReadError, Reads};
use tokio::time::Instant;

/// The pause before retrying a read that found no leader.
const ELECTION_PAUSE: Duration = Duration::from_millis(50);

/// How long a stale read of an idle service waits for the present time.
const STALE_REFRESH_TIMEOUT: Duration = Duration::from_millis(200);

/// How up to date the result of a read must be.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Consistency {
    /// Reflects every write that was acknowledged before the read began.
    Linearizable,
    /// Like [`Linearizable`](Self::Linearizable), but waits up to this long if there is no leader.
    LinearizableWithin(Duration),
    /// May miss the writes that this node has not applied yet.
    Stale,
}

/// Runs a query without checking any rights. `caller` is the user name that the module sees.
pub(crate) async fn read(
    machine: &RaftMachine,
    caller: Option<Arc<str>>,
    query: Bytes,
    consistency: Consistency,
) -> Result<Bytes, ReadError> {
    let reads = &machine.reads;
    match consistency {
        Consistency::Linearizable => reads.linearizable(caller, query).await,
        Consistency::LinearizableWithin(timeout) => {
            read_within(reads, caller, query, timeout).await
        }
        Consistency::Stale => reads.stale(caller, query).await,
    }
}

/// Lets the next read of a service see the present time. If the cluster cannot apply commands to the machine, the read
/// sees the time of the last command.
pub(crate) async fn refresh_clocks(
    machine: &RaftMachine,
    consistency: Consistency,
) -> Result<(), ReadError> {
    if !machine.handle.view().has_tables() {
        return Ok(());
    }
    if consistency != Consistency::Stale {
        return match machine.commands.refresh_clocks().await {
            // The read would wait as long again, and then fail too.
            Err(ProposeError::NoLeader) => Err(ReadError::NoLeader),
            _ => Ok(()),
        };
    }
    let _ = Box::pin(tokio::time::timeout(
        STALE_REFRESH_TIMEOUT,
        machine.commands.refresh_clocks(),
    ))
    .await;
    Ok(())
}

/// A linearizable read that is retried while there is no leader.
async fn read_within(
    reads: &Reads,
    caller: Option<Arc<str>>,
    query: Bytes,
    timeout: Duration,
) -> Result<Bytes, ReadError> {
    let deadline = Instant::now() + timeout;
    loop {
        let read = reads.linearizable(caller.clone(), query.clone());
        match tokio::time::timeout_at(deadline, read).await {
            Ok(Err(ReadError::NoLeader | ReadError::NoQuorum(_)))
                if Instant::now() + ELECTION_PAUSE < deadline =>
            {
                tokio::time::sleep(ELECTION_PAUSE).await;
            }
            Ok(read) => return read,
            Err(_) => return Err(ReadError::Deadline(timeout)),
        }
    }
}

/// Waits until the machine is loaded and has an active module. A new cluster activates its first module shortly after
/// the node starts.
pub(crate) async fn wait_for_module(
    machine: &RaftMachine,
    timeout: Duration,
) -> Result<(), ReadError> {
    let handle = &machine.handle;
    if machine.is_loaded() && handle.active().is_some() {
        return Ok(());
    }
    let ready = async {
        machine.wait_loaded().await?;
        handle
            .wait_for(|view| view.active.is_some() || view.is_halted())
            .await;
        match handle.quarantine().filter(|_| handle.active().is_none()) {
            Some(quarantine) => Err(ReadError::Quarantined(quarantine.reason)),
            None => Ok(()),
        }
    };
    // Boxed to keep the future of the common path small.
    let waited = Box::pin(tokio::time::timeout(timeout, ready)).await;
    waited.unwrap_or(Err(if machine.is_loaded() {
        ReadError::NoModule
    } else {
        ReadError::Loading
    }))
}
