//! Traffic between nodes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use parking_lot::Mutex;
use prometheus::{Histogram, IntCounter};

use super::{Page, counter, disk_buckets, histogram};

/// Metrics of the connections between nodes. Clones share them.
#[derive(Debug, Clone)]
pub struct NetworkMetrics {
    round_trips: Arc<Mutex<BTreeMap<u64, Histogram>>>,
    /// Snapshots sent to peers.
    pub snapshots_sent: IntCounter,
    /// Snapshots received from peers.
    pub snapshots_received: IntCounter,
}

impl Default for NetworkMetrics {
    fn default() -> Self {
        Self {
            round_trips: Arc::default(),
            snapshots_sent: counter(
                "rkv_snapshots_sent_total",
                "Snapshots sent to peers that took them.",
            ),
            snapshots_received: counter(
                "rkv_snapshots_received_total",
                "Snapshots received from peers.",
            ),
        }
    }
}

impl NetworkMetrics {
    /// The histogram of round trips to a peer. Takes a lock, so look it up once for each connection.
    pub fn round_trip(&self, peer: u64) -> RoundTrip {
        let mut round_trips = self.round_trips.lock();
        let round_trip = round_trips.entry(peer).or_insert_with(|| {
            histogram(
                "rkv_raft_peer_round_trip_seconds",
                "Time from a heartbeat to its answer, measured by the leader.",
                disk_buckets(),
            )
        });
        RoundTrip(round_trip.clone())
    }

    /// Adds the round-trip times of `peers` to `page`. Removed members are left out.
    pub fn write_round_trips(&self, peers: &[u64], page: &mut Page) {
        let round_trips = self.round_trips.lock();
        let current = round_trips.iter().filter(|(peer, _)| peers.contains(peer));
        let decimal = current.clone().map(|(peer, trip)| (peer.to_string(), trip));
        page.record_each("peer", decimal);
        // etcd has another name for the metric and its label, and writes ids in hexadecimal.
        let mut of_etcd = Page::default();
        of_etcd.record_each(
            "To",
            current.map(|(peer, trip)| (format!("{peer:x}"), trip)),
        );
        page.extend(of_etcd.renamed("etcd_network_peer_round_trip_time_seconds"));
    }

    /// Adds everything recorded about snapshots to `page`.
    pub fn write_snapshots(&self, page: &mut Page) {
        page.record(&self.snapshots_sent);
        page.record(&self.snapshots_received);
    }
}

/// Histogram of the round trips to one peer.
#[derive(Debug)]
pub struct RoundTrip(Histogram);

impl RoundTrip {
    /// Records a round trip that ends now.
    pub fn note(&self, started: Instant) {
        self.0.observe(started.elapsed().as_secs_f64());
    }
}
