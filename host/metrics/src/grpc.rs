//! Calls of etcd's API, under the names and labels that etcd uses.

use std::sync::Arc;
use std::time::Instant;

use prometheus::{HistogramOpts, HistogramVec, IntCounter, IntCounterVec, Opts};

use super::{Page, SOUND, counter};

/// The names of gRPC's status codes in etcd's metrics, by number.
const CODES: [&str; 17] = [
    "OK",
    "Canceled",
    "Unknown",
    "InvalidArgument",
    "DeadlineExceeded",
    "NotFound",
    "AlreadyExists",
    "PermissionDenied",
    "ResourceExhausted",
    "FailedPrecondition",
    "Aborted",
    "OutOfRange",
    "Unimplemented",
    "Internal",
    "Unavailable",
    "DataLoss",
    "Unauthenticated",
];
const CANCELLED: usize = 1;
const UNKNOWN: usize = 2;

/// Metrics of gRPC calls.
#[derive(Debug)]
pub struct GrpcMetrics {
    started: IntCounterVec,
    handled: IntCounterVec,
    seconds: HistogramVec,
    received: IntCounter,
    sent: IntCounter,
}

impl Default for GrpcMetrics {
    fn default() -> Self {
        let labels = ["grpc_type", "grpc_service", "grpc_method", "grpc_code"];
        let started = Opts::new("grpc_server_started_total", "Calls that have started.");
        let handled = Opts::new("grpc_server_handled_total", "Calls that have ended.");
        let seconds = HistogramOpts::new("grpc_server_handling_seconds", "Duration of calls.");
        Self {
            started: IntCounterVec::new(started, &labels[..3]).expect(SOUND),
            handled: IntCounterVec::new(handled, &labels).expect(SOUND),
            seconds: HistogramVec::new(seconds, &labels[..3]).expect(SOUND),
            received: counter(
                "etcd_network_client_grpc_received_bytes_total",
                "Bytes of the messages from gRPC clients.",
            ),
            sent: counter(
                "etcd_network_client_grpc_sent_bytes_total",
                "Bytes of the messages to gRPC clients.",
            ),
        }
    }
}

impl GrpcMetrics {
    /// Counts a call as running until the result is dropped. `method` is the call's type, service and method.
    pub fn begin(self: &Arc<Self>, method: [&'static str; 3]) -> GrpcCall {
        self.started.with_label_values(&method).inc();
        GrpcCall {
            metrics: Arc::clone(self),
            method,
            started: Instant::now(),
            code: CANCELLED,
        }
    }

    /// Counts bytes from a client.
    pub fn note_received(&self, bytes: usize) {
        self.received.inc_by(bytes as u64);
    }

    pub(super) fn write(&self, page: &mut Page) {
        page.record(&self.started);
        page.record(&self.handled);
        page.record(&self.seconds);
        page.record(&self.received);
        page.record(&self.sent);
    }
}

/// A running call. If it is dropped without a status, it counts as cancelled.
#[derive(Debug)]
pub struct GrpcCall {
    metrics: Arc<GrpcMetrics>,
    method: [&'static str; 3],
    started: Instant,
    code: usize,
}

impl GrpcCall {
    /// Counts bytes of the response.
    pub fn note_sent(&self, bytes: usize) {
        self.metrics.sent.inc_by(bytes as u64);
    }

    /// Records the number of the call's status code.
    pub fn set_code(&mut self, code: usize) {
        self.code = code;
    }
}

impl Drop for GrpcCall {
    fn drop(&mut self) {
        let [kind, service, method] = self.method;
        let code = CODES.get(self.code).unwrap_or(&CODES[UNKNOWN]);
        let labels = [kind, service, method, code];
        self.metrics.handled.with_label_values(&labels).inc();
        let seconds = self.metrics.seconds.with_label_values(&self.method);
        seconds.observe(self.started.elapsed().as_secs_f64());
    }
}
