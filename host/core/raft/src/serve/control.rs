//! The control lane on the accepting side.

use std::error::Error;
use std::io;

use futures::StreamExt;
use openraft::raft::{AppendEntriesRequest, AppendError};
use tokio::time::timeout;

use crate::base::SetBack;
use crate::consensus::Consensus;
use crate::node::RaftNode;
use crate::peers::frame::{self, Connection, decode_message};
use crate::peers::message::{ControlRequest, ControlResponse, Envelope, HeartbeatResponse};
use rkv_types::{MachineName, NodeId};
use rkv_wire::{TypeConfig, Vote};

/// Why a request has no answer. The peer gets the text.
type Failure = Box<dyn Error + Send + Sync>;

/// Answers the requests of the node `from`, one after the other.
pub(super) async fn serve_control(
    mut connection: Connection,
    from: NodeId,
    consensus: &Consensus,
) -> io::Result<()> {
    while let Some(frame) = connection.next().await {
        let Envelope { id, message } = decode_message(frame?)?;
        let answered = answer(message, from, consensus).await;
        let message = answered.unwrap_or_else(|error| ControlResponse::Failed(error.to_string()));
        frame::send(&mut connection, &Envelope { id, message }).await?;
    }
    Ok(())
}

async fn answer(
    request: ControlRequest,
    from: NodeId,
    consensus: &Consensus,
) -> Result<ControlResponse, Failure> {
    let node = &consensus.node;
    let takes_part = request.relies_on_votes() || matches!(request, ControlRequest::Heartbeat(_));
    if takes_part && !node.may_take_part().await {
        return Err(node.wait_set_back().await.reason(node.local.id).into());
    }
    Ok(match request {
        ControlRequest::Vote {
            mut request,
            is_transfer,
        } => {
            // A term has one leader, so the term identifies the leader that has asked for the election.
            let asked_in = request.vote.leader_id.term.checked_sub(1);
            let has_asked = |own: &Vote| is_transfer && Some(own.leader_id.term) == asked_in;
            request.leadership_transfer_from = node.log.vote().filter(has_asked);
            ControlResponse::Vote(node.raft.vote(request).await?)
        }
        ControlRequest::PreVote(vote) => ControlResponse::Vote(node.raft.pre_vote(vote).await?),
        ControlRequest::Heartbeat(append) => {
            ControlResponse::Heartbeat(answer_heartbeat(append, node).await?)
        }
        ControlRequest::TransferLeader(transfer) => {
            ControlResponse::TransferLeader(node.raft.handle_transfer_leader(transfer).await?)
        }
        ControlRequest::ReadIndex(vote) => {
            ControlResponse::ReadIndex(node.read_index_for(from, vote).await?)
        }
        ControlRequest::Digest {
            subject,
            index,
            machine,
        } => {
            let machine = consensus.machine(&machine.unwrap_or_else(MachineName::main));
            let digest = machine.and_then(|machine| machine.digest_checker.digest(subject, index));
            ControlResponse::Digest(digest)
        }
        ControlRequest::Donate { to, least } => {
            consensus.main.repairs.donate(to, least).await?;
            ControlResponse::Donating
        }
        ControlRequest::IsLatest(vote) => {
            let own = node.log.vote();
            ControlResponse::IsLatest(own.is_some_and(|own| own.leader_id == vote.leader_id))
        }
        ControlRequest::Messages { machine, after } => {
            ControlResponse::Messages(consensus.messages_for_peer(&machine, after))
        }
        ControlRequest::Report { durable, set_back } => {
            ControlResponse::Seen(node.answer_report(from, durable, set_back))
        }
        ControlRequest::Change(change) => {
            ControlResponse::Changed(consensus.members.carry_out(change).await)
        }
        ControlRequest::Probe { padding } => {
            let vitals = node.vitals_for(from);
            ControlResponse::Vitals { vitals, padding }
        }
        ControlRequest::Status => {
            let status = node.own_status().ok_or("it is starting or stopping")?;
            ControlResponse::Status(Box::new(status))
        }
        ControlRequest::Unknown => {
            return Err("this node's build does not know the question".into());
        }
    })
}

async fn answer_heartbeat(
    append: AppendEntriesRequest<TypeConfig>,
    node: &RaftNode,
) -> Result<HeartbeatResponse, Failure> {
    node.note_leader_contact();
    // While openraft waits for the disk, the leader keeps opening connections. Waiting on each would use up its share.
    let patience = node.stall_reported_after();
    let answer = timeout(patience, node.raft.append_entries(append)).await;
    Ok(match answer.map_err(|_| "it is waiting for its disk")?? {
        Ok(_) => HeartbeatResponse::Success,
        Err(AppendError::HigherVote(vote)) => HeartbeatResponse::HigherVote(vote),
        // A heartbeat names an entry that this node has acknowledged, so the entry was lost.
        Err(AppendError::Conflict { .. }) => {
            node.declare_set_back(SetBack::Node);
            HeartbeatResponse::Conflict
        }
    })
}
