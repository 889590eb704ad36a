//! A node and its peer, for the tests of the lanes.

use std::io;
use std::sync::Arc;

use openraft::entry::RaftEntry;
use openraft::raft::AppendEntriesRequest;
use rkv_net::stream::NetStream;
use rkv_storage::{Database, Identity, Origin};
use rkv_types::{ClusterId, InstanceId, NodeInfo};
use rkv_wire::{Entry, LogId, TypeConfig, Vote};
use tokio::net::{TcpListener, TcpStream};

use super::dial::Target;
use super::frame::{Connection, connection};
use super::handshake::{Hello, Refusal, Support, Welcome, answer_hello, first_frame};
use crate::base::Local;

/// Node 1 of a cluster. Its database stays open after its folder is deleted.
pub(crate) fn local() -> Arc<Local> {
    let folder = tempfile::tempdir().unwrap();
    let database = Database::open(folder.path().join("node.redb")).unwrap();
    let identity = Identity {
        node_id: 1,
        instance: InstanceId([1; 16]),
        cluster: Some(ClusterId([2; 16])),
        origin: Origin::Bootstrap,
    };
    Arc::new(Local::new(database, &identity, "a:1".into(), "a:2".into()))
}

/// Node 2, at the address of `listener`.
pub(crate) fn target(listener: &TcpListener) -> Target {
    Target {
        id: 2,
        addr: listener.local_addr().unwrap().to_string(),
        ..Target::default()
    }
}

/// The greeting of node 2.
pub(crate) fn welcome() -> Welcome {
    Welcome {
        support: Support::own(),
        id: 2,
        node: NodeInfo::default(),
    }
}

/// Reads a hello, and answers it with `decision`.
pub(crate) async fn accept_hello(
    connection: &mut Connection,
    decision: Result<Welcome, Refusal>,
) -> io::Result<Result<Hello, Refusal>> {
    let frame = first_frame(connection).await?;
    answer_hello(connection, frame, async |_| decision).await
}

/// The dialling and the accepting end of a connection.
pub(crate) async fn sockets() -> (TcpStream, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let dialled = TcpStream::connect(listener.local_addr().unwrap());
    let (dialled, accepted) = tokio::join!(dialled, listener.accept());
    (dialled.unwrap(), accepted.unwrap().0)
}

pub(crate) fn plain(stream: TcpStream) -> Connection {
    connection(NetStream::plain(stream))
}

/// Both ends of a connection without TLS, before its handshake.
pub(crate) async fn connections() -> (Connection, Connection) {
    let (dialled, accepted) = sockets().await;
    (plain(dialled), plain(accepted))
}

/// An append of blank entries after the index `prev`, up to `last`.
pub(crate) fn append_request(prev: u64, last: u64) -> AppendEntriesRequest<TypeConfig> {
    let id = |index| LogId::new_term_index(1, index);
    AppendEntriesRequest {
        vote: Vote::new_committed(1, 1),
        prev_log_id: Some(id(prev)),
        entries: (prev + 1..=last).map(id).map(Entry::new_blank).collect(),
        leader_commit: None,
    }
}
