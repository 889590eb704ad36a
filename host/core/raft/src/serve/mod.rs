//! Accepts the connections of other nodes, and serves each lane.

mod admission;
mod appends;
mod control;
mod forwards;
mod inquiries;
mod log_throttle;
mod snapshots;

use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::consensus::Consensus;
use crate::peers::dial::tune;
use crate::peers::frame::{self, Connection, overdue};
use crate::peers::handshake::{Hello, Lane, Refusal, Support, Welcome, answer_hello, first_frame};
use crate::peers::inquiry;
use admission::{PeerSlot, Peers};
use appends::serve_appends;
use control::serve_control;
use forwards::serve_forwards;
use log_throttle::LogThrottle;
use rkv_net::limiter::{ConnectionLimiter, Slot};
use rkv_net::node_tls::Proof;
use rkv_net::stream::NetStream;
use rkv_net::tasks::Tasks;
use rkv_storage::Origin;

/// The pause after a failed accept, which is mostly due to a lack of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// How long a calling node may take for a TLS handshake, or to send its first byte.
const TLS_DEADLINE: Duration = Duration::from_secs(2);

/// The most connections that may be in their handshake at the same time.
const MAX_HANDSHAKES: usize = 128;

/// How long a removed member keeps its connections at least. It may wait for the answer to its own removal.
const REMOVAL_GRACE: Duration = Duration::from_secs(3);

/// Serves the Raft protocol on `listener` until the tasks are cancelled. Connections on which other
/// nodes relay client requests are sent to `http`.
pub async fn serve(
    listener: TcpListener,
    consensus: Arc<Consensus>,
    http: mpsc::Sender<NetStream>,
    tasks: Tasks,
) {
    let handshakes = ConnectionLimiter::new(MAX_HANDSHAKES);
    tasks.spawn("removed-peers", shut_out_removed(Arc::clone(&consensus)));
    let server = Arc::new(PeerServer {
        consensus,
        http,
        peers: Peers::default(),
        log: LogThrottle::new(),
    });
    loop {
        let (stream, peer) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(%error, "cannot accept a raft connection");
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        let Some(handshake) = handshakes.admit(peer.ip()).await else {
            continue;
        };
        let server = Arc::clone(&server);
        tasks.spawn("raft-connection", async move {
            let served = server.serve_connection(stream, handshake, peer.ip()).await;
            if let Err(error) = served
                && !is_disconnect(&error)
            {
                server.log.note(peer.ip(), &error);
            }
        });
    }
}

/// Closes the connections with removed members. Never returns.
async fn shut_out_removed(consensus: Arc<Consensus>) {
    let node = &consensus.node;
    loop {
        let removed = node.cluster().retired.iter().copied().collect();
        tokio::time::sleep(REMOVAL_GRACE).await;
        node.local.tls.shut_out(removed);
    }
}

fn is_disconnect(error: &io::Error) -> bool {
    use io::ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
    matches!(error.kind(), BrokenPipe | ConnectionReset | UnexpectedEof)
}

/// Serves the connections of other nodes.
struct PeerServer {
    consensus: Arc<Consensus>,
    http: mpsc::Sender<NetStream>,
    peers: Peers,
    log: LogThrottle,
}

impl PeerServer {
    async fn serve_connection(
        &self,
        stream: TcpStream,
        handshake: Slot,
        peer: IpAddr,
    ) -> io::Result<()> {
        tune(&stream)?;
        let mut slot = None;
        let greeted = tokio::select! {
            greeted = self.greet(stream, &mut slot) => greeted?,
            () = handshake.evicted() => {
                let text = "it made room for newer connections before its handshake was done";
                return Err(io::Error::other(text));
            }
        };
        drop(handshake);
        let Some((mut connection, received)) = greeted else {
            return Ok(());
        };
        let hello = match received {
            Ok(hello) => hello,
            Err(refusal) => {
                self.log.note(peer, &refusal);
                return Ok(());
            }
        };
        let consensus = &self.consensus;
        // Before the lanes part, so that each of them follows later changes of the rules.
        let tls = &consensus.node.local.tls;
        tls.guard(connection.get_mut(), hello.from);
        let counters = consensus.node.local.traffic.of(hello.from);
        connection.codec_mut().count_in(counters);
        match hello.lane {
            Lane::Control => serve_control(connection, hello.from, consensus).await,
            Lane::Append => unless_set_back(consensus, serve_appends(connection, consensus)).await,
            Lane::Snapshot => {
                unless_set_back(consensus, snapshots::receive(&mut connection, consensus)).await
            }
            Lane::Forward => serve_forwards(connection, consensus).await,
            Lane::Http => {
                // Sending fails only if the HTTP server is gone, which means that this node is
                // shutting down.
                let _ = self.http.send(connection.into_inner()).await;
                Ok(())
            }
            Lane::Invite => Ok(()),
        }
    }

    /// Does the handshake, and takes a `slot` if the caller is admitted. `None` after an inquiry, which ends the connection.
    async fn greet(
        &self,
        stream: TcpStream,
        slot: &mut Option<PeerSlot>,
    ) -> io::Result<Option<(Connection, Result<Hello, Refusal>)>> {
        let node = &self.consensus.node;
        let tls = &node.local.tls;
        let accepted = tls.accept(stream, |id, cluster| node.note_call(id, cluster, false));
        let accepted = timeout(TLS_DEADLINE, accepted).await;
        let (stream, proof) = accepted.map_err(|_| overdue("no handshake", TLS_DEADLINE))??;
        let mut connection = frame::connection(stream);
        let first = first_frame(&mut connection).await?;
        // An inquiry keeps the slot of its handshake, which limits how many are served at once.
        if let Some(asked) = inquiry::decode(&first) {
            let response = inquiries::answer(asked?, &proof, &self.consensus).await;
            inquiry::respond(&mut connection, response).await?;
            return Ok(None);
        }
        let received = answer_hello(&mut connection, first, async |hello: &Hello| {
            if hello.lane != Lane::Invite {
                node.note_call(hello.to, hello.cluster, true);
            }
            let is_alone = node.view().membership().nodes().count() == 1;
            let proof = match &proof {
                // A cluster requires certificates a moment after its founder has started, which may have restored data.
                Proof::Unneeded if tls.join().is_some() && is_alone => Proof::Missing,
                // While a cluster changes over to TLS, its members use their proof for joins.
                Proof::Joiner if tls.is_required() => Proof::Missing,
                Proof::Joiner => Proof::Unneeded,
                proof => proof.clone(),
            };
            expect_proof(&proof, hello)?;
            let welcome = admit(hello, &self.consensus).await?;
            *slot = Some(self.slot_for(hello)?);
            Ok(welcome)
        });
        let received = received.await?;
        Ok(Some((connection, received)))
    }

    fn slot_for(&self, hello: &Hello) -> Result<PeerSlot, Refusal> {
        let is_member = self.consensus.node.view().instance_of(hello.from).is_some();
        let slot = self.peers.admit(is_member.then_some(hello.from));
        slot.map_err(|limit| {
            let peers = if is_member {
                format!("node {}", hello.from)
            } else {
                "nodes that are no members, as far as is known here,".to_owned()
            };
            Refusal::Other(format!("{peers} hold {limit} connections already"))
        })
    }
}

/// Serves a lane that changes the log, for as long as this node may take part in its cluster.
async fn unless_set_back(
    consensus: &Consensus,
    serve: impl Future<Output = io::Result<()>>,
) -> io::Result<()> {
    if !consensus.node.may_take_part().await {
        return Ok(());
    }
    tokio::select! {
        biased;
        _ = consensus.node.wait_set_back() => Ok(()),
        served = serve => served,
    }
}

/// Fails unless the caller has proved the identity that its hello claims.
fn expect_proof(proof: &Proof, hello: &Hello) -> Result<(), Refusal> {
    if proof.allows(hello.from, hello.cluster) {
        return Ok(());
    }
    let reason = match proof {
        Proof::Missing => {
            "the nodes of this cluster know each other by certificates: join it by an invitation, \
             which `rkv node invite` makes"
        }
        _ => "its certificate is that of another node",
    };
    Err(Refusal::Other(reason.to_owned()))
}

/// Decides whether a caller may connect. A node that is waiting to join adopts the cluster of the
/// first invitation that it gets.
async fn admit(hello: &Hello, consensus: &Consensus) -> Result<Welcome, Refusal> {
    let local = &consensus.node.local;
    if hello.to != local.id {
        return Err(Refusal::OtherNode(local.id));
    }
    if hello
        .to_instance
        .is_some_and(|instance| instance != local.instance)
    {
        return Err(Refusal::OtherInstance(local.id));
    }
    match local.cluster() {
        Some(cluster) if cluster != hello.cluster => return Err(Refusal::OtherCluster(cluster)),
        Some(_) => {}
        None if hello.lane != Lane::Invite || local.origin != Origin::Join => {
            return Err(Refusal::NotInvited);
        }
        None => {
            let adopted = local.adopt_cluster(hello.cluster).await;
            adopted.map_err(|error| Refusal::Other(error.to_string()))?;
            tracing::info!(cluster = %hello.cluster, by = hello.from, "invited into a cluster");
        }
    }
    if consensus.node.is_retired(hello.from) {
        return Err(Refusal::Retired(hello.from));
    }
    let needed = consensus.node.log_version();
    if hello.support.newest_log < needed {
        return Err(Refusal::OldBuild { needed });
    }
    // A node that lost its disk has forgotten its votes: it may not take part under its old id.
    let known = consensus.node.view().instance_of(hello.from);
    if known.is_some_and(|instance| instance != hello.from_instance) {
        return Err(Refusal::OtherInstance(hello.from));
    }
    Ok(Welcome {
        support: Support::own(),
        id: local.id,
        node: local.info(),
    })
}
