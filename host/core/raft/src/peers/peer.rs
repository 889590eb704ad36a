//! openraft's view of the network: a factory, and a client per peer.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use futures::{Stream, StreamExt, stream};
use openraft::errors::{
    NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable,
};
use openraft::network::{Backoff, RPCOption, RPCTypes, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::type_config::alias::SnapshotOf;
use parking_lot::Mutex;

use super::append::{self, Answers, AppendConnection, RpcResult};
use super::control::{CallError, ControlLane};
use super::dial::{DialError, Target, dial, keys};
use super::frame::Connection;
use super::handshake::Lane;
use super::history::History;
use super::message::{ControlRequest, ControlResponse, HeartbeatResponse, Purpose, SnapshotOffer};
use super::snapshot_copies::SnapshotCopies;
use super::transfer;
use crate::base::Local;
use rkv_machine::Machines;
use rkv_metrics::{NetworkMetrics, RoundTrip};
use rkv_storage::SnapshotFile;
use rkv_types::{NodeId, NodeInfo};
use rkv_wire::{TypeConfig, Vote};

/// The delay before an unreachable peer is tried again. It doubles up to `LAST_BACKOFF`.
const FIRST_BACKOFF: Duration = Duration::from_millis(20);
const LAST_BACKOFF: Duration = Duration::from_millis(250);

/// Builds that support this log version accept a snapshot under a provisional id. Earlier ones must be told its size and
/// checksum first.
const EARLY_SNAPSHOTS_LOG: u32 = 13;

/// Makes clients for openraft. The clients of a peer share its control lane.
#[derive(Debug, Clone)]
pub struct Network {
    local: Arc<Local>,
    control: Arc<Mutex<HashMap<NodeId, Arc<ControlLane>>>>,
    machines: Machines,
    metrics: NetworkMetrics,
    /// Snapshots for peers.
    pub copies: SnapshotCopies,
    pub(crate) history: History,
}

impl Network {
    /// The connections of `local` to its peers.
    pub fn new(local: Arc<Local>, machines: Machines, history: History) -> Self {
        Self {
            history,
            copies: SnapshotCopies::new(machines.clone()),
            machines,
            local,
            control: Arc::default(),
            metrics: NetworkMetrics::default(),
        }
    }

    /// The metrics of the connections to peers.
    pub fn metrics(&self) -> &NetworkMetrics {
        &self.metrics
    }

    /// From now on, calls a peer at the address of `node`.
    pub fn set_address(&self, id: NodeId, node: &NodeInfo) {
        self.control(id, node);
    }

    /// The control lane to a peer. From now on the peer is called at the address in `node`, even by
    /// existing clients: openraft keeps its clients when only an address in the membership changes.
    pub(crate) fn control(&self, id: NodeId, node: &NodeInfo) -> Arc<ControlLane> {
        let target = Target::of(id, node);
        let mut lanes = self.control.lock();
        if let Some(lane) = lanes.get(&id) {
            lane.retarget(target);
            return Arc::clone(lane);
        }
        let lane = Arc::new(ControlLane::new(Arc::clone(&self.local), target));
        lanes.insert(id, Arc::clone(&lane));
        lane
    }

    /// Sends a snapshot to a peer that asked for one. `deadline` is how long the peer may make no progress.
    pub(crate) async fn donate(
        &self,
        id: NodeId,
        node: &NodeInfo,
        vote: Vote,
        file: &SnapshotFile,
        deadline: Duration,
    ) -> io::Result<()> {
        let peer = self.client(id, node, Lane::Control);
        let sent = peer
            .send_snapshot(file, vote, Purpose::Repair, deadline)
            .await;
        sent.map(drop).map_err(io::Error::other)
    }

    fn client(&self, id: NodeId, node: &NodeInfo, streams_on: Lane) -> Peer {
        Peer {
            network: self.clone(),
            control: self.control(id, node),
            streams_on,
            round_trip: self.metrics.round_trip(id),
            append: None,
        }
    }
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Peer;

    async fn new_client(&mut self, target: NodeId, node: &NodeInfo) -> Peer {
        self.client(target, node, Lane::Append)
    }

    async fn new_heartbeat_client(&mut self, target: NodeId, node: &NodeInfo) -> Peer {
        self.client(target, node, Lane::Control)
    }
}

/// A client of one peer.
#[derive(Debug)]
pub struct Peer {
    network: Network,
    control: Arc<ControlLane>,
    /// The append lane for replication, the control lane for heartbeats.
    streams_on: Lane,
    /// Measures the round trip time of heartbeats.
    round_trip: RoundTrip,
    append: Option<AppendConnection>,
}

impl Peer {
    async fn open(&self, lane: Lane) -> RpcResult<Connection> {
        let dialled = dial(&self.network.local, &self.control.target(), lane).await;
        let (connection, _) = dialled.map_err(|error| unreachable_peer(&error))?;
        Ok(connection)
    }

    /// Sends a snapshot that covers at least as much as this node's `own`. `deadline` is how long the peer may make no
    /// progress.
    async fn send_snapshot(
        &self,
        own: &SnapshotFile,
        vote: Vote,
        purpose: Purpose,
        deadline: Duration,
    ) -> RpcResult<SnapshotResponse<TypeConfig>> {
        let network = &self.network;
        let failed = |error: io::Error| NetworkError::new(&error);
        // No copy is written, and no log is kept, for a peer that is down or that has no room for a copy.
        let status = self.call(ControlRequest::Status, deadline, RPCTypes::InstallSnapshot);
        let ControlResponse::Status(peer) = status.await? else {
            return Err(wrong_answer());
        };
        if let (Some(disk), Some(replaced)) = (peer.disk(), peer.replaceable_bytes)
            && SnapshotCopies::is_needed_for(own).await.map_err(failed)?
        {
            let fits = network.copies.expect_room_on(peer.id, disk, replaced);
            fits.map_err(failed)?;
        }
        let mut sending = network.copies.complete(own).await.map_err(failed)?;
        // Repeated only when the writer discards bytes, which it does a few times at most.
        let response = loop {
            let id = if peer.newest_log_version >= EARLY_SNAPSHOTS_LOG {
                sending.file().early_id().await
            } else {
                sending.file().final_id().await
            };
            let offer = SnapshotOffer {
                vote,
                id: id.map_err(|error| NetworkError::new(&error))?,
                purpose,
                term_changes: network.history.ids().await,
            };
            let mut connection = self.open(Lane::Snapshot).await?;
            let cluster = network.machines.cluster();
            keys::check_snapshot(connection.get_ref(), cluster.auth.authorities.as_ref())
                .map_err(failed)?;
            let sent = transfer::send(&mut connection, offer, sending.file(), deadline).await;
            if let Some(response) = sent.map_err(failed)? {
                break response;
            }
        };
        sending.has_arrived = true;
        network.metrics.snapshots_sent.inc();
        Ok(response)
    }

    async fn ask_for_vote(
        &self,
        request: ControlRequest,
        option: RPCOption,
    ) -> RpcResult<VoteResponse<TypeConfig>> {
        let answer = self.call(request, option.hard_ttl(), RPCTypes::Vote);
        match answer.await? {
            ControlResponse::Vote(answer) => Ok(answer),
            _ => Err(wrong_answer()),
        }
    }

    async fn call(
        &self,
        request: ControlRequest,
        deadline: Duration,
        action: RPCTypes,
    ) -> RpcResult<ControlResponse> {
        self.control
            .call(request, deadline)
            .await
            .inspect_err(|error| self.control.count_failure(error))
            .map_err(|error| match error {
                CallError::Dial(error) => unreachable_peer(&error),
                CallError::Deadline { .. } => Timeout {
                    action,
                    id: self.network.local.id,
                    target: self.control.target().id,
                    timeout: deadline,
                }
                .into(),
                error @ (CallError::Io { .. } | CallError::Failed { .. }) => {
                    NetworkError::new(&error).into()
                }
            })
    }
}

fn unreachable_peer(error: &DialError) -> RPCError<TypeConfig> {
    Unreachable::new(error).into()
}

fn wrong_answer() -> RPCError<TypeConfig> {
    NetworkError::from_string("the peer sent an answer of the wrong kind").into()
}

impl RaftNetworkV2<TypeConfig> for Peer {
    type SnapshotData = Option<SnapshotFile>;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> RpcResult<AppendResult<TypeConfig>> {
        let matching = rpc.last_log_id();
        let request = ControlRequest::Heartbeat(rpc);
        let started = Instant::now();
        // openraft allows one heartbeat interval, which a distant peer would always miss, but it accepts a later answer.
        let deadline = self.control.round_trips.deadline(2, option.hard_ttl());
        let answer = self.call(request, deadline, RPCTypes::AppendEntries).await;
        let ControlResponse::Heartbeat(answer) = answer? else {
            return Err(wrong_answer());
        };
        self.round_trip.note(started);
        match answer {
            HeartbeatResponse::Success => Ok(Ok(matching)),
            HeartbeatResponse::HigherVote(vote) => Ok(Err(AppendError::HigherVote(vote))),
            // The control lane returns a conflict as an error.
            HeartbeatResponse::Conflict => Err(wrong_answer()),
        }
    }

    fn stream_append<'s, S>(
        &'s mut self,
        mut input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, RpcResult<Answers<'s>>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static,
    {
        if self.streams_on == Lane::Control {
            return openraft::network::stream_append_sequential(self, input, option);
        }
        Box::pin(async move {
            // openraft waits for its backoff before it yields a request. Connecting first would retry a dead peer in a loop.
            let Some(first) = input.next().await else {
                return Ok(stream::empty().boxed());
            };
            let input = stream::iter([first]).chain(input);
            let connection = match self.append.take() {
                Some(connection) => connection,
                None => AppendConnection::new(self.open(Lane::Append).await?),
            };
            let (local, target) = (self.network.local.id, Arc::clone(&self.control.witness));
            let slot = &mut self.append;
            Ok(append::stream(slot, connection, input, local, target))
        })
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> RpcResult<VoteResponse<TypeConfig>> {
        let request = ControlRequest::Vote {
            is_transfer: rpc.leadership_transfer_from.is_some(),
            request: rpc,
        };
        self.ask_for_vote(request, option).await
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> RpcResult<VoteResponse<TypeConfig>> {
        self.ask_for_vote(ControlRequest::PreVote(rpc), option)
            .await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: SnapshotOf<TypeConfig, Self::SnapshotData>,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let Some(file) = snapshot.snapshot else {
            return Err(NetworkError::from_string("there is no snapshot to send").into());
        };
        tokio::select! {
            closed = cancel => Err(closed.into()),
            sent = self.send_snapshot(&file, vote, Purpose::CatchUp, option.hard_ttl()) => Ok(sent?),
        }
    }

    async fn transfer_leader(
        &mut self,
        req: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> RpcResult<TransferLeaderResponse<TypeConfig>> {
        let request = ControlRequest::TransferLeader(req);
        match self
            .call(request, option.hard_ttl(), RPCTypes::TransferLeader)
            .await?
        {
            ControlResponse::TransferLeader(answer) => Ok(answer),
            _ => Err(wrong_answer()),
        }
    }

    fn backoff(&self) -> Option<Backoff> {
        let waits = std::iter::successors(Some(FIRST_BACKOFF), |wait| {
            Some((*wait * 2).min(LAST_BACKOFF))
        });
        Some(Backoff::new(waits))
    }
}
