//! The snapshot lane on the accepting side: receives a snapshot and installs it.

use std::io;
use std::time::Duration;

use openraft::raft::SnapshotResponse;
use openraft::storage::Snapshot;
use tokio::io::{AsyncRead, AsyncWrite};

use crate::base::Receiving;
use crate::consensus::Consensus;
use crate::peers::frame::{self, Connection, decode_message};
use crate::peers::message::{Purpose, SnapshotOffer, SnapshotPart, SnapshotReply};
use crate::peers::transfer::next_frame;
use rkv_storage::{IncomingSnapshot, SnapshotId, SnapshotStore};
use rkv_types::failpoint;
use rkv_wire::{SnapshotMeta, TypeConfig};

/// How often the receiver reports that it is still verifying or installing. Shorter than any
/// sender's timeout.
const INSTALLING_INTERVAL: Duration = Duration::from_millis(500);

/// How long the sender may take for each part. It only has to read 1 MiB from its disk.
const SENDER_DEADLINE: Duration = Duration::from_secs(30);

/// The pause before a node without room for a repair asks for a snapshot again.
const NO_ROOM_PAUSE: Duration = Duration::from_secs(5);

/// Receives one snapshot and installs it. If the connection breaks, the bytes that arrived stay on disk, and the
/// next offer of the same file is resumed.
pub(super) async fn receive<S>(
    connection: &mut Connection<S>,
    consensus: &Consensus,
) -> io::Result<()>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let offer: SnapshotOffer = decode_message(next_frame(connection, SENDER_DEADLINE).await?)?;
    let id = offer.id;
    if offer.purpose == Purpose::Repair && consensus.damaged().is_empty() {
        let reason = "the state of this node is correct again".to_owned();
        return frame::send(connection, &SnapshotReply::Failed(reason)).await;
    }
    let history = offer.term_changes.iter().copied().chain(id.last_log_id);
    if !consensus.node.admits_history(offer.vote, history) {
        let reason = "this node has committed entries that the sender lacks".to_owned();
        return frame::send(connection, &SnapshotReply::Failed(reason)).await;
    }
    let covered = id.last_log_id.map(|id| id.index);
    if offer.purpose == Purpose::CatchUp && covered <= consensus.node.machines.dispatched() {
        // The snapshot is not needed, so skip the transfer. openraft checks the vote, and does not
        // read a snapshot that it has no use for.
        let meta = SnapshotMeta {
            last_log_id: id.last_log_id,
            ..SnapshotMeta::default()
        };
        let snapshot = Snapshot {
            meta,
            snapshot: None,
        };
        let answer = consensus
            .node
            .raft
            .install_full_snapshot(offer.vote, snapshot)
            .await;
        return frame::send(
            connection,
            &SnapshotReply::Installed(answer.map_err(io::Error::other)?),
        )
        .await;
    }
    let incoming = open(&consensus.node.snapshots, id).await?;
    let offset = incoming.offset();
    let (node, copies) = (consensus.node.local.id, &consensus.node.network.copies);
    let mut reservation = match copies.make_room(node, id.size, offset) {
        Ok(reservation) => reservation,
        Err(error) => {
            let sent = frame::send(connection, &SnapshotReply::Failed(error.to_string())).await;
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
    let show = |bytes: u64| {
        reservation.written(bytes - offset);
        let total_bytes = id.size;
        *consensus.node.receiving.lock() = Some(Receiving { bytes, total_bytes });
    };
    let incoming = receive_parts(connection, incoming, show).await;
    *consensus.node.receiving.lock() = None;
    let incoming = incoming?;

    let install = install(consensus, &offer, incoming);
    tokio::pin!(install);
    let mut still_installing = tokio::time::interval(INSTALLING_INTERVAL);
    loop {
        tokio::select! {
            outcome = &mut install => {
                let message = match outcome {
                    Ok(response) => {
                        consensus.node.network.metrics().snapshots_received.inc();
                        SnapshotReply::Installed(response)
                    }
                    Err(error) => {
                        tracing::warn!(snapshot = %id, %error, "cannot install a snapshot");
                        SnapshotReply::Failed(error.to_string())
                    }
                };
                return frame::send(connection, &message).await;
            }
            _ = still_installing.tick() => frame::send(connection, &SnapshotReply::Installing).await?,
        }
    }
}

async fn open(store: &SnapshotStore, id: SnapshotId) -> io::Result<IncomingSnapshot> {
    let store = store.clone();
    tokio::task::spawn_blocking(move || store.incoming(id))
        .await?
        .map_err(io::Error::other)
}

async fn receive_parts<S>(
    connection: &mut Connection<S>,
    mut incoming: IncomingSnapshot,
    mut show_progress: impl FnMut(u64),
) -> io::Result<IncomingSnapshot>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    loop {
        show_progress(incoming.offset());
        let frame = next_frame(connection, SENDER_DEADLINE).await?;
        failpoint::crash_at("snapshot-receive");
        let bytes = match decode_message(frame)? {
            SnapshotPart::Bytes(bytes) => bytes,
            SnapshotPart::End => return Ok(incoming),
        };
        incoming = tokio::task::spawn_blocking(move || {
            incoming
                .write_at_end(&bytes)
                .map(|()| incoming)
                .map_err(io::Error::other)
        })
        .await??;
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
    let store = &consensus.node.snapshots;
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
        let repaired = consensus.node.tasks.run("repair", repaired).await;
        let repaired = repaired.ok_or_else(|| io::Error::other("the node is shutting down"))?;
        store.discard(&file).map_err(io::Error::other)?;
        return repaired
            .map(|()| SnapshotResponse::new(offer.vote))
            .map_err(io::Error::other);
    }
    let snapshot = Snapshot {
        meta: file.meta().clone(),
        snapshot: Some(file.clone()),
    };
    let installed = consensus
        .node
        .raft
        .install_full_snapshot(offer.vote, snapshot)
        .await
        .map_err(io::Error::other);
    let is_installed = |answer: &SnapshotResponse<TypeConfig>| answer.vote == offer.vote;
    if installed.as_ref().is_ok_and(is_installed) {
        consensus.node.network.history.receive(&offer.term_changes);
    }
    // openraft keeps a copy if it needs the snapshot.
    store.discard(&file).map_err(io::Error::other)?;
    installed
}
