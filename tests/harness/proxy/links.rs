//! The proxies of all nodes.

use std::collections::{BTreeSet, HashMap};
use std::io;
use std::net::{SocketAddr, TcpListener};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::flow::{Traffic, carry};
use super::hello;
use super::opener::opener;

/// Timeout for the first frame. Nodes send it at once.
const HELLO_DEADLINE: Duration = Duration::from_secs(10);

/// The first byte of a TLS connection: the record type of a handshake.
const TLS: u8 = 22;

/// Pause before the next attempt if the process is out of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// Stands for all senders. [`Traffic::Reset`] from it closes the receiver's port.
const ANYBODY: u64 = u64::MAX;

/// The network between the nodes of a cluster. Clones share it, and dropping the last one closes
/// the proxies.
#[derive(Debug, Clone, Default)]
pub struct Links {
    table: Arc<Table>,
    proxies: Arc<Mutex<JoinSet<()>>>,
}

/// What happens to the bytes of each pair (sender, receiver). The default is [`Traffic::Pass`].
#[derive(Debug, Default)]
struct Table(Mutex<HashMap<(u64, u64), watch::Sender<Traffic>>>);

impl Table {
    fn lock(&self) -> MutexGuard<'_, HashMap<(u64, u64), watch::Sender<Traffic>>> {
        // The table is consistent at any time, so a panic of another thread does no harm.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn traffic(&self, from: u64, to: u64) -> watch::Receiver<Traffic> {
        self.lock().entry((from, to)).or_default().subscribe()
    }

    fn set(&self, from: u64, to: u64, traffic: Traffic) {
        let mut flows = self.lock();
        flows.entry((from, to)).or_default().send_replace(traffic);
    }
}

impl Links {
    /// Accepts connections for node `id` at `proxy` and forwards them to `node`.
    ///
    /// # Panics
    ///
    /// If `proxy` cannot be bound.
    pub(crate) fn open(&self, id: u64, proxy: SocketAddr, node: SocketAddr) {
        let listener = TcpListener::bind(proxy)
            .and_then(|listener| {
                listener.set_nonblocking(true)?;
                tokio::net::TcpListener::from_std(listener)
            })
            .unwrap_or_else(|error| panic!("listen on {proxy}: {error}"));
        let table = Arc::clone(&self.table);
        let mut proxies = self.proxies.lock().unwrap_or_else(PoisonError::into_inner);
        proxies.spawn(accept(listener, id, node, table));
    }

    /// Sets what happens to the bytes from one node to another, on open and new connections.
    pub fn set(&self, from: u64, to: u64, traffic: Traffic) {
        self.table.set(from, to, traffic);
    }

    /// Calls [`Self::set`] for each node of `left` as the sender and each of `right` as the
    /// receiver.
    pub fn set_each(&self, left: &BTreeSet<u64>, right: &BTreeSet<u64>, traffic: Traffic) {
        for &from in left {
            for &to in right {
                if from != to {
                    self.set(from, to, traffic);
                }
            }
        }
    }

    /// Like [`Self::set_each`], in both directions.
    pub fn partition(&self, left: &BTreeSet<u64>, right: &BTreeSet<u64>, traffic: Traffic) {
        self.set_each(left, right, traffic);
        self.set_each(right, left, traffic);
    }

    /// Resets and refuses the connections that other nodes open to this node. The connections that it opens keep working.
    pub fn close_port(&self, id: u64) {
        self.set(ANYBODY, id, Traffic::Reset);
    }

    /// Ends all faults.
    pub fn heal(&self) {
        for flow in self.table.lock().values() {
            flow.send_if_modified(|traffic| {
                std::mem::replace(traffic, Traffic::Pass) != Traffic::Pass
            });
        }
    }
}

async fn accept(listener: tokio::net::TcpListener, id: u64, node: SocketAddr, table: Arc<Table>) {
    let mut connections = JoinSet::new();
    loop {
        match listener.accept().await {
            Ok((stream, _)) => {
                let table = Arc::clone(&table);
                connections.spawn(async move {
                    // Tests break connections on purpose, and the nodes log what they notice.
                    let _ = forward(stream, id, node, &table).await;
                });
            }
            Err(_) => tokio::time::sleep(ACCEPT_PAUSE).await,
        }
        while connections.try_join_next().is_some() {}
    }
}

/// The node that has opened a connection, and the bytes that were read to learn it.
async fn identify(dialler: &mut TcpStream) -> io::Result<(u64, Vec<u8>)> {
    let mut first = [0];
    dialler.peek(&mut first).await?;
    if first[0] != TLS {
        return hello::sender(dialler).await;
    }
    let (peer, own) = (dialler.peer_addr()?, dialler.local_addr()?);
    let found = tokio::task::spawn_blocking(move || opener(peer, own)).await?;
    Ok((found.ok_or(io::ErrorKind::NotFound)?, Vec::new()))
}

async fn forward(
    mut dialler: TcpStream,
    id: u64,
    node: SocketAddr,
    table: &Table,
) -> io::Result<()> {
    dialler.set_nodelay(true)?;
    let (from, first) = timeout(HELLO_DEADLINE, identify(&mut dialler)).await??;
    let (there, back) = (table.traffic(from, id), table.traffic(id, from));
    let mut port = table.traffic(ANYBODY, id);
    let refused = [&there, &back, &port]
        .map(|flow| *flow.borrow())
        .contains(&Traffic::Reset);
    let acceptor = if refused {
        Err(io::ErrorKind::ConnectionRefused.into())
    } else {
        TcpStream::connect(node).await
    };
    let mut acceptor = match acceptor {
        Ok(acceptor) => acceptor,
        Err(error) => {
            dialler.set_zero_linger()?;
            return Err(error);
        }
    };
    acceptor.set_nodelay(true)?;
    let (dialler_reads, dialler_writes) = dialler.split();
    let (acceptor_reads, acceptor_writes) = acceptor.split();
    let ended = tokio::select! {
        ended = carry(dialler_reads, acceptor_writes, first, there) => ended,
        ended = carry(acceptor_reads, dialler_writes, Vec::new(), back) => ended,
        _ = port.wait_for(|now| *now == Traffic::Reset) => Err(io::ErrorKind::ConnectionReset.into()),
    };
    if ended.is_err() {
        // Reset both sides. An ordinary close would still deliver the last data.
        dialler.set_zero_linger()?;
        acceptor.set_zero_linger()?;
    }
    ended
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;
    use crate::Loopback;
    use crate::wait::TIMEOUT;

    /// A minimal handshake frame of node 7.
    fn hello() -> Vec<u8> {
        crate::frame(b"rkvR\x28\x07")
    }

    async fn connected(links: &Links) -> (TcpStream, TcpStream) {
        let mut loopback = Loopback::random();
        let (proxy, node) = (loopback.free(), loopback.free());
        let (proxy, node) = (proxy.expect("a port"), node.expect("a port"));
        let listener = tokio::net::TcpListener::bind(node).await.expect("free");
        links.open(2, proxy, node);
        let mut dialler = TcpStream::connect(proxy).await.expect("the proxy");
        dialler.write_all(&hello()).await.expect("sent");
        let (mut acceptor, _) = listener.accept().await.expect("forwarded");
        let mut got = vec![0; hello().len()];
        acceptor.read_exact(&mut got).await.expect("forwarded");
        assert_eq!(got, hello());
        (dialler, acceptor)
    }

    #[tokio::test]
    async fn each_direction_can_fail_separately() {
        let links = Links::default();
        let (mut dialler, mut acceptor) = connected(&links).await;
        links.set(2, 7, Traffic::Hold);
        acceptor.write_all(b"answer").await.expect("taken");
        dialler.write_all(b"question").await.expect("taken");
        let mut question = [0; 8];
        acceptor.read_exact(&mut question).await.expect("forwarded");
        let mut answer = [0; 6];
        assert!(
            dialler.try_read(&mut answer).is_err(),
            "there was an answer"
        );
        links.heal();
        timeout(TIMEOUT, dialler.read_exact(&mut answer))
            .await
            .expect("in time")
            .expect("forwarded");
        assert_eq!(&answer, b"answer");
    }

    #[tokio::test]
    async fn a_reset_is_seen_on_both_sides() {
        let links = Links::default();
        let (mut dialler, mut acceptor) = connected(&links).await;
        links.set(7, 2, Traffic::Reset);
        for end in [&mut dialler, &mut acceptor] {
            let read = timeout(TIMEOUT, end.read_u8()).await.expect("in time");
            let kind = read.expect_err("reset").kind();
            assert_eq!(kind, io::ErrorKind::ConnectionReset);
        }
    }
}
