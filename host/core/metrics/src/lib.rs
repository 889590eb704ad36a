//! Metrics of a node, in Prometheus' text format.
//!
//! Each layer owns its recorder. There is no global registry: at a scrape the HTTP server collects the
//! recorders of all layers on a [`Page`].

mod consensus;
mod grpc;
mod http;
mod log;
mod machine;
mod network;
mod page;
mod peers;
mod process;
pub mod stderr;

use prometheus::{Histogram, HistogramOpts, IntCounter, IntGauge};

pub use consensus::ConsensusMetrics;
pub use grpc::{GrpcCall, GrpcMethod, GrpcMetrics};
pub use http::{HttpMetrics, OpenConnection, RequestTimer, Traffic};
pub use log::LogMetrics;
pub use machine::MachineMetrics;
pub use network::{NetworkMetrics, RoundTrip};
pub use page::Page;
pub use peers::{PeerCounters, PeerTraffic};
pub use process::{Resources, write_process};

/// Buckets, in seconds, for operations that wait for a disk or a peer: 64 us, doubling, up to 4 s.
fn disk_buckets() -> Vec<f64> {
    doubling(64e-6, 17)
}

/// `count` numbers that start at `first` and double each time.
fn doubling(first: f64, count: usize) -> Vec<f64> {
    std::iter::successors(Some(first), |bound| Some(bound * 2.0))
        .take(count)
        .collect()
}

/// Why creating a metric cannot fail: its name and buckets are constants of this crate.
const SOUND: &str = "valid metric names and buckets";

fn histogram(name: &str, help: &str, buckets: Vec<f64>) -> Histogram {
    Histogram::with_opts(HistogramOpts::new(name, help).buckets(buckets)).expect(SOUND)
}

fn counter(name: &str, help: &str) -> IntCounter {
    IntCounter::new(name, help).expect(SOUND)
}

fn gauge(name: &str, help: &str) -> IntGauge {
    IntGauge::new(name, help).expect(SOUND)
}
