//! The control lane on the accepting side.

use std::io;
use std::sync::Arc;

use futures::StreamExt;
use openraft::raft::{AppendEntriesRequest, AppendError};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::timeout;

use crate::base::SetBack;
use crate::consensus::Consensus;
use crate::node::RaftNode;
use crate::peers::frame::{self, Connection, decode_message};
use crate::peers::message::{ControlRequest, ControlResponse, Envelope, HeartbeatResponse};
use rkv_types::NodeId;
use rkv_wire::TypeConfig;

/// Answers the requests of the node `from`, one after the other.
pub(super) async fn serve_control<S>(
    mut connection: Connection<S>,
    from: NodeId,
    consensus: &Arc<Consensus>,
) -> io::Result<()>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    while let Some(frame) = connection.next().await {
        let request: Envelope<ControlRequest> = decode_message(frame?)?;
        let message = answer(request.message, from, consensus).await;
        frame::send(
            &mut connection,
            &Envelope {
                id: request.id,
                message,
            },
        )
        .await?;
    }
    Ok(())
}

async fn answer(
    request: ControlRequest,
    from: NodeId,
    consensus: &Arc<Consensus>,
) -> ControlResponse {
    let node = &consensus.node;
    let takes_part = request.relies_on_votes() || matches!(request, ControlRequest::Heartbeat(_));
    if takes_part && !node.may_take_part().await {
        return ControlResponse::Failed(node.wait_set_back().await.reason(node.local.id));
    }
    let raft = &node.raft;
    let answered = match request {
        ControlRequest::Vote {
            mut request,
            is_transfer,
        } => {
            // A term has one leader, so the term identifies the leader that has asked for the election.
            let asked_in = request
                .vote
                .leader_id
                .term
                .checked_sub(1)
                .filter(|_| is_transfer);
            request.leadership_transfer_from = node
                .log
                .vote()
                .filter(|own| Some(own.leader_id.term) == asked_in);
            let answer = raft.vote(request).await;
            answer
                .map(ControlResponse::Vote)
                .map_err(|error| error.to_string())
        }
        ControlRequest::PreVote(vote) => raft
            .pre_vote(vote)
            .await
            .map(ControlResponse::Vote)
            .map_err(|error| error.to_string()),
        ControlRequest::Heartbeat(append) => answer_heartbeat(append, node)
            .await
            .map(ControlResponse::Heartbeat),
        ControlRequest::TransferLeader(transfer) => raft
            .handle_transfer_leader(transfer)
            .await
            .map(ControlResponse::TransferLeader)
            .map_err(|error| error.to_string()),
        ControlRequest::ReadIndex(vote) => consensus
            .main
            .reads
            .read_index
            .get_as_leader(from, vote)
            .await
            .map(ControlResponse::ReadIndex)
            .map_err(|error| error.to_string()),
        ControlRequest::Digest {
            subject,
            index,
            machine,
        } => {
            let machine = consensus.machine(&machine.unwrap_or_else(rkv_types::MachineName::main));
            let digest = machine.and_then(|machine| machine.digest_checker.digest(subject, index));
            Ok(ControlResponse::Digest(digest))
        }
        ControlRequest::Donate { to, least } => consensus
            .main
            .repairs
            .donate(to, least)
            .await
            .map(|()| ControlResponse::Donating)
            .map_err(|error| error.to_string()),
        ControlRequest::IsLatest(vote) => {
            let own = consensus.node.log.vote();
            let is_latest = own.is_some_and(|own| own.leader_id == vote.leader_id);
            Ok(ControlResponse::IsLatest(is_latest))
        }
        ControlRequest::Messages { machine, after } => Ok(ControlResponse::Messages(
            consensus.messages_for_peer(&machine, after),
        )),
        ControlRequest::Report { durable, set_back } => Ok(ControlResponse::Seen(
            node.answer_report(from, durable, set_back),
        )),
        ControlRequest::Change(change) => Ok(ControlResponse::Changed(
            consensus.members.carry_out(change).await,
        )),

        ControlRequest::Probe { padding } => {
            let vitals = node.vitals_for(from);
            Ok(ControlResponse::Vitals { vitals, padding })
        }
        ControlRequest::Unknown => Err("this node's build does not know the question".to_owned()),
        ControlRequest::Status => match node.own_status() {
            Some(status) => Ok(ControlResponse::Status(Box::new(status))),
            None => Err("it is starting or stopping".to_owned()),
        },
    };
    answered.unwrap_or_else(ControlResponse::Failed)
}

async fn answer_heartbeat(
    append: AppendEntriesRequest<TypeConfig>,
    node: &RaftNode,
) -> Result<HeartbeatResponse, String> {
    node.note_leader_contact();
    // While openraft waits for the disk, the leader keeps opening connections. Waiting on each would use up its share.
    let answer = timeout(
        node.stall_reported_after(),
        node.raft.append_entries(append),
    )
    .await;
    let answer = answer.map_err(|_| "it is waiting for its disk".to_owned())?;
    Ok(match answer.map_err(|error| error.to_string())? {
        Ok(_) => HeartbeatResponse::Success,
        Err(AppendError::HigherVote(vote)) => HeartbeatResponse::HigherVote(vote),
        // A heartbeat names an entry that this node has acknowledged, so the entry was lost.
        Err(AppendError::Conflict { .. }) => {
            node.declare_set_back(SetBack::Node);
            HeartbeatResponse::Conflict
        }
    })
}
