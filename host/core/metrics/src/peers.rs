//! Bytes and failures of the connections to each peer, under the names and labels that etcd uses.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use super::Page;

/// The maximum number of peers with counters. Without TLS, a caller can claim any id.
const MAX_PEERS: usize = 1_024;

/// The counters of all peers.
#[derive(Debug, Default)]
pub struct PeerTraffic(Mutex<BTreeMap<u64, Arc<PeerCounters>>>);

/// The counters of one peer.
#[derive(Debug, Default)]
pub struct PeerCounters {
    /// Bytes of the messages to the peer.
    pub sent: AtomicU64,
    /// Bytes of the messages from the peer.
    pub received: AtomicU64,
    /// Heartbeats and vote requests that did not reach the peer.
    pub failures: AtomicU64,
}

impl PeerTraffic {
    /// The counters of a peer. Takes a lock, so look them up once for each connection.
    pub fn of(&self, peer: u64) -> Arc<PeerCounters> {
        let mut peers = self.0.lock();
        if peers.len() >= MAX_PEERS {
            return peers.get(&peer).cloned().unwrap_or_default();
        }
        Arc::clone(peers.entry(peer).or_default())
    }

    /// Adds the counters of `peers` to `page`.
    pub fn write(&self, peers: &[u64], page: &mut Page) {
        let peers = peers
            .iter()
            .map(|peer| (format!("{peer:x}"), self.of(*peer)));
        let peers: Vec<_> = peers.collect();
        let mut write = |name, help, label, counter: fn(&PeerCounters) -> &AtomicU64| {
            let labels: Vec<_> = peers.iter().map(|(id, _)| [(label, &**id)]).collect();
            let values = peers
                .iter()
                .map(|(_, it)| counter(it).load(Ordering::Relaxed) as f64);
            page.counters(name, help, labels.iter().map(|it| &it[..]).zip(values));
        };
        write(
            "etcd_network_peer_sent_bytes_total",
            "Bytes of the messages to a peer.",
            "To",
            |it| &it.sent,
        );
        write(
            "etcd_network_peer_received_bytes_total",
            "Bytes of the messages from a peer.",
            "From",
            |it| &it.received,
        );
        write(
            "etcd_network_peer_sent_failures_total",
            "Heartbeats and vote requests that did not reach a peer.",
            "To",
            |it| &it.failures,
        );
    }
}
