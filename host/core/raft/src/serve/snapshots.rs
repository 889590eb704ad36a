//! The snapshot lane on the accepting side: receives a snapshot and installs it.

use std::io;
use std::time::Duration;

use openraft::raft::SnapshotResponse;
use openraft::storage::Snapshot;
use tokio::time::{Instant, timeout_at};

use crate::base::Receiving;
use crate::consensus::Consensus;
use crate::node::RaftNode;
use crate::peers::frame::{self, Connection};
use crate::peers::message::{Purpose, SnapshotOffer, SnapshotPart, SnapshotReply};
use crate::peers::transfer::within;
use rkv_storage::IncomingSnapshot;
use rkv_types::failpoint;
use rkv_wire::{SnapshotMeta, TypeConfig};

/// How often the receiver reports that it is still verifying or installing. Shorter than any
/// sender's timeout.
const INSTALLING_INTERVAL: Duration = Duration::from_millis(500);

/// How long the sender may take for each part. It may have to write the part first.
const SENDER_DEADLINE: Duration = Duration::from_secs(30);

/// The pause before a node without room for a repair asks for a snapshot again.
const NO_ROOM_PAUSE: Duration = Duration::from_secs(5);

/// A learner takes at most this long to load a snapshot above this size, before it reports the installation.
const MAX_LOADING: Duration = Duration::from_secs(300);
const LARGE_BYTES: u64 = 64 << 20;

/// With a smaller budget, the leader could have to purge its log during that time, and would send another snapshot.
const MIN_LOG_BUDGET: u64 = 1 << 30;

/// Receives one snapshot and installs it. If the connection breaks, the bytes that arrived stay on disk, and the
/// next offer of the same file is resumed.
pub(super) async fn receive(connection: &mut Connection, consensus: &Consensus) -> io::Result<()> {
    let node = &consensus.node;
    let offer: SnapshotOffer = within(SENDER_DEADLINE, frame::receive(connection)).await?;
    let id = offer.id;
    if offer.purpose == Purpose::Repair && consensus.damaged().is_empty() {
        return refuse(connection, "the state of this node is correct again").await;
    }
    let history = offer.term_changes.iter().copied().chain(id.last_log_id);
    if !node.admits_history(offer.vote, history) {
        let reason = "this node has committed entries that the sender lacks";
        return refuse(connection, reason).await;
    }
    let covered = id.last_log_id.map(|id| id.index);
    if offer.purpose == Purpose::CatchUp && covered <= node.machines.dispatched() {
        let response = skip_transfer(node, &offer).await?;
        return frame::send(connection, &SnapshotReply::Installed(response)).await;
    }
    let store = node.snapshots.clone();
    let incoming = tokio::task::spawn_blocking(move || store.incoming(id)).await?;
    let incoming = incoming.map_err(io::Error::other)?;
    let (offset, copies) = (incoming.offset(), &node.network.copies);
    // The size may be an estimate, so the disk limits the file.
    let mut reserved = offset..id.size.max(offset);
    let mut reservation = match copies.make_room(node.local.id, reserved.end, offset) {
        Ok(reservation) => reservation,
        Err(error) => {
            let sent = refuse(connection, &error.to_string()).await;
            if offer.purpose == Purpose::Repair {
                tokio::time::sleep(NO_ROOM_PAUSE).await;
                for machine in consensus.damaged() {
                    machine.repairs.end_attempt();
                }
            }
            return sent;
        }
    };
    tracing::info!(snapshot = %id, offset, size = id.size, "receiving a snapshot");
    frame::send(connection, &SnapshotReply::Resume(offset)).await?;
    let note_progress = |bytes: u64| {
        if bytes > reserved.end {
            // Releases the old reservation, which the new one includes.
            reservation.written(u64::MAX);
            reservation = copies.make_room(node.local.id, bytes, bytes)?;
            reserved = bytes..bytes;
        }
        reservation.written(bytes - reserved.start);
        let total_bytes = reserved.end;
        *node.receiving.lock() = Some(Receiving { bytes, total_bytes });
        Ok(())
    };
    let incoming = receive_parts(connection, incoming, note_progress).await;
    *node.receiving.lock() = None;

    let mut install = std::pin::pin!(install(consensus, &offer, incoming?));
    let mut still_installing = tokio::time::interval(INSTALLING_INTERVAL);
    let installed = loop {
        tokio::select! {
            installed = &mut install => break installed,
            _ = still_installing.tick() => frame::send(connection, &SnapshotReply::Installing).await?,
        }
    };
    match installed {
        Ok(response) => {
            node.network.metrics().snapshots_received.inc();
            frame::send(connection, &SnapshotReply::Installed(response)).await
        }
        Err(error) => {
            tracing::warn!(snapshot = %id, %error, "cannot install a snapshot");
            refuse(connection, &error.to_string()).await
        }
    }
}

async fn refuse(connection: &mut Connection, reason: &str) -> io::Result<()> {
    frame::send(connection, &SnapshotReply::Failed(reason.to_owned())).await
}

/// Answers the offer of a snapshot that is not needed. openraft checks the vote, and does not read a snapshot that it has
/// no use for.
async fn skip_transfer(
    node: &RaftNode,
    offer: &SnapshotOffer,
) -> io::Result<SnapshotResponse<TypeConfig>> {
    let meta = SnapshotMeta {
        last_log_id: offer.id.last_log_id,
        ..SnapshotMeta::default()
    };
    let snapshot = Snapshot {
        meta,
        snapshot: None,
    };
    let answer = node.raft.install_full_snapshot(offer.vote, snapshot).await;
    answer.map_err(io::Error::other)
}

async fn receive_parts(
    connection: &mut Connection,
    mut incoming: IncomingSnapshot,
    mut note_progress: impl FnMut(u64) -> io::Result<()>,
) -> io::Result<IncomingSnapshot> {
    loop {
        note_progress(incoming.offset())?;
        let SnapshotPart { bytes } = within(SENDER_DEADLINE, frame::receive(connection)).await?;
        failpoint::crash_at("snapshot-receive");
        if bytes.is_empty() {
            return Ok(incoming);
        }
        let write = move || incoming.write_at_end(&bytes).map(|()| incoming);
        let written = tokio::task::spawn_blocking(write).await?;
        incoming = written.map_err(io::Error::other)?;
    }
}

async fn install(
    consensus: &Consensus,
    offer: &SnapshotOffer,
    incoming: IncomingSnapshot,
) -> io::Result<SnapshotResponse<TypeConfig>> {
    failpoint::crash_at("snapshot-received");
    let verified = tokio::task::spawn_blocking(move || incoming.finish()).await?;
    let file = verified.map_err(io::Error::other)?;
    let node = &consensus.node;
    if offer.purpose == Purpose::Repair {
        let (damaged, repair) = (consensus.damaged(), file.clone());
        // Use a separate task: a rebuild blocks its task, and this task must keep sending progress
        // reports to the sender.
        let repaired = async move {
            // A machine that cannot be repaired must not prevent the repair of the others.
            let mut outcome = Ok(());
            for machine in damaged {
                outcome = outcome.and(machine.repairs.install(repair.clone()).await);
            }
            outcome
        };
        let repaired = node.tasks.run("repair", repaired).await;
        let repaired = repaired.ok_or_else(|| io::Error::other("the node is shutting down"))?;
        node.snapshots.discard(&file).map_err(io::Error::other)?;
        return repaired
            .map(|()| SnapshotResponse::new(offer.vote))
            .map_err(io::Error::other);
    }
    let snapshot = Snapshot {
        meta: file.meta().clone(),
        snapshot: Some(file.clone()),
    };
    let installed = node.raft.install_full_snapshot(offer.vote, snapshot).await;
    let installed = installed.map_err(io::Error::other);
    let is_installed = |answer: &SnapshotResponse<TypeConfig>| answer.vote == offer.vote;
    if installed.as_ref().is_ok_and(is_installed) {
        node.network.history.receive(&offer.term_changes);
    }
    // openraft keeps a copy if it needs the snapshot.
    node.snapshots.discard(&file).map_err(io::Error::other)?;
    // Until the report, the leader paces its writers, and sends no entries that would pile up here. A voter is needed at once.
    if file.size() > LARGE_BYTES
        && node.machines.budget().disk().log_budget() >= MIN_LOG_BUDGET
        && !node.view().voters().contains(&node.local.id)
    {
        let until = Instant::now() + MAX_LOADING;
        for machine in node.machines.all() {
            let _ = timeout_at(until, machine.wait_loaded()).await;
        }
    }
    installed
}
