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
        let rows = |label, counter: fn(&PeerCounters) -> &AtomicU64| {
            peers.iter().map(move |peer| {
                let count = counter(&self.of(*peer)).load(Ordering::Relaxed);
                ([(label, format!("{peer:x}"))], count as f64)
            })
        };
        page.counters(
            "etcd_network_peer_sent_bytes_total",
            "Bytes of the messages to a peer.",
            rows("To", |counters| &counters.sent),
        );
        page.counters(
            "etcd_network_peer_received_bytes_total",
            "Bytes of the messages from a peer.",
            rows("From", |counters| &counters.received),
        );
        page.counters(
            "etcd_network_peer_sent_failures_total",
            "Heartbeats and vote requests that did not reach a peer.",
            rows("To", |counters| &counters.failures),
        );
    }
}
