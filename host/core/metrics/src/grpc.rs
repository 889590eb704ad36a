//! Calls of etcd's API, under the names and labels that etcd uses.

use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use prometheus::{Histogram, HistogramOpts, HistogramVec, IntCounter, IntCounterVec, Opts};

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
    /// The metrics of one method. `labels` are its type, its service and its name.
    pub fn of_method(self: &Arc<Self>, labels: [String; 3]) -> Arc<GrpcMethod> {
        Arc::new(GrpcMethod {
            metrics: Arc::clone(self),
            labels,
            started: OnceLock::new(),
            handled: Default::default(),
            seconds: OnceLock::new(),
        })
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

/// The series of one method. Each is looked up once, and appears on the page only after its first use.
#[derive(Debug)]
pub struct GrpcMethod {
    metrics: Arc<GrpcMetrics>,
    labels: [String; 3],
    started: OnceLock<IntCounter>,
    handled: [OnceLock<IntCounter>; CODES.len()],
    seconds: OnceLock<Histogram>,
}

impl GrpcMethod {
    /// Counts a call as running until the result is dropped.
    pub fn begin(self: &Arc<Self>) -> GrpcCall {
        let started = || self.metrics.started.with_label_values(&self.labels);
        self.started.get_or_init(started).inc();
        GrpcCall {
            method: Arc::clone(self),
            started: Instant::now(),
            code: CANCELLED,
        }
    }

    fn end(&self, code: usize, time: Duration) {
        let code = if code < CODES.len() { code } else { UNKNOWN };
        let handled = || {
            let [kind, service, name] = self.labels.each_ref().map(String::as_str);
            (self.metrics.handled).with_label_values(&[kind, service, name, CODES[code]])
        };
        self.handled[code].get_or_init(handled).inc();
        let seconds = || self.metrics.seconds.with_label_values(&self.labels);
        (self.seconds.get_or_init(seconds)).observe(time.as_secs_f64());
    }
}

/// A running call. If it is dropped without a status, it counts as cancelled.
#[derive(Debug)]
pub struct GrpcCall {
    method: Arc<GrpcMethod>,
    started: Instant,
    code: usize,
}

impl GrpcCall {
    /// Counts bytes of the response.
    pub fn note_sent(&self, bytes: usize) {
        self.method.metrics.sent.inc_by(bytes as u64);
    }

    /// Records the number of the call's status code.
    pub fn set_code(&mut self, code: usize) {
        self.code = code;
    }
}

impl Drop for GrpcCall {
    fn drop(&mut self) {
        self.method.end(self.code, self.started.elapsed());
    }
}
