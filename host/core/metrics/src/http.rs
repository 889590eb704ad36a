//! HTTP requests by route, method and status.

use std::sync::Arc;
use std::time::Instant;

use prometheus::core::Collector;
use prometheus::proto::Metric;
use prometheus::{HistogramOpts, HistogramVec, IntCounterVec, IntGauge, Opts};
use serde::{Deserialize, Serialize};

use super::{GrpcMetrics, Page, SOUND, gauge};

/// The status recorded when the client disconnects before the response starts, as in nginx.
const CLIENT_CLOSED: u16 = 499;

/// Histogram buckets for the time until a response starts, in seconds.
const BUCKETS: [f64; 15] = [
    0.000_25, 0.000_5, 0.001, 0.002_5, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0,
    10.0,
];

/// Requests since the process started, summed over routes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Traffic {
    /// The number of answered requests.
    pub count: u64,
    /// The number of responses with status 429 or 5xx.
    pub errors: u64,
    /// Cumulative histogram: pairs of a bound in microseconds and the number of responses that started within it.
    pub within_us: Vec<(u64, u64)>,
}

/// HTTP metrics. Clones share the values.
#[derive(Debug, Clone)]
pub struct HttpMetrics {
    requests: IntCounterVec,
    seconds: HistogramVec,
    in_flight: IntGauge,
    connections: IntGauge,
    /// The calls of etcd's API.
    pub grpc: Arc<GrpcMetrics>,
}

impl Default for HttpMetrics {
    fn default() -> Self {
        let requests = Opts::new(
            "rkv_http_requests_total",
            "Requests by route, method and status; 499: the client was gone.",
        );
        let seconds = HistogramOpts::new(
            "rkv_http_request_seconds",
            "Time from the head of a request to the head of its answer.",
        );
        let seconds = seconds.buckets(BUCKETS.to_vec());
        Self {
            requests: IntCounterVec::new(requests, &["route", "method", "code"]).expect(SOUND),
            seconds: HistogramVec::new(seconds, &["route"]).expect(SOUND),
            in_flight: gauge(
                "rkv_http_requests_in_flight",
                "Requests whose answer has not begun.",
            ),
            connections: gauge("rkv_http_connections", "Connections of clients."),
            grpc: Arc::default(),
        }
    }
}

impl HttpMetrics {
    /// Counts a request as in flight until it is answered or dropped. The labels must come from small sets, because
    /// each combination is kept until the process exits.
    pub fn begin<'a>(&'a self, route: &'a str, method: &'a str) -> RequestTimer<'a> {
        self.in_flight.inc();
        RequestTimer {
            metrics: self,
            route,
            method,
            started: Instant::now(),
            status: CLIENT_CLOSED,
        }
    }

    /// Counts a connection until the result is dropped.
    pub fn connect(&self) -> OpenConnection {
        self.connections.inc();
        OpenConnection(self.connections.clone())
    }

    /// Sums the traffic of the routes for which `counts` returns true.
    pub fn traffic(&self, counts: impl Fn(&str) -> bool) -> Traffic {
        fn label<'a>(metric: &'a Metric, name: &str) -> &'a str {
            let label = metric.get_label().iter().find(|label| label.name() == name);
            label.map_or("", |label| label.value())
        }
        let counted = |collector: &dyn Collector| {
            let families = collector.collect().into_iter();
            let metrics = families.flat_map(|mut family| family.take_metric());
            metrics
                .filter(|metric| counts(label(metric, "route")))
                .collect::<Vec<_>>()
        };
        let mut traffic = Traffic {
            within_us: BUCKETS
                .iter()
                .map(|bound| ((bound * 1e6).round() as u64, 0))
                .collect(),
            ..Traffic::default()
        };
        for metric in counted(&self.seconds) {
            let histogram = metric.get_histogram();
            traffic.count += histogram.get_sample_count();
            for ((_, sum), bucket) in traffic.within_us.iter_mut().zip(histogram.get_bucket()) {
                *sum += bucket.cumulative_count();
            }
        }
        for metric in counted(&self.requests) {
            let code = label(&metric, "code");
            if code == "429" || code.starts_with('5') {
                traffic.errors += metric.get_counter().get_value() as u64;
            }
        }
        traffic
    }

    /// Adds everything recorded to `page`.
    pub fn write(&self, page: &mut Page) {
        let mut requests = self.requests.collect();
        for metric in requests.iter_mut().flat_map(|family| family.mut_metric()) {
            // The library sorts labels by name. Reversed, they are route, method, code.
            metric.mut_label().reverse();
        }
        page.extend(requests);
        page.record(&self.seconds);
        page.record(&self.in_flight);
        page.record(&self.connections);
        self.grpc.write(page);
    }
}

/// A request in flight.
#[derive(Debug)]
pub struct RequestTimer<'a> {
    metrics: &'a HttpMetrics,
    route: &'a str,
    method: &'a str,
    /// When the request began.
    pub started: Instant,
    status: u16,
}

impl RequestTimer<'_> {
    /// Records the status of the response. Returns when the request began.
    pub fn answer(mut self, status: u16) -> Instant {
        self.status = status;
        self.started
    }
}

impl Drop for RequestTimer<'_> {
    fn drop(&mut self) {
        let metrics = self.metrics;
        metrics.in_flight.dec();
        let seconds = metrics.seconds.with_label_values(&[self.route]);
        seconds.observe(self.started.elapsed().as_secs_f64());
        let mut digits = itoa::Buffer::new();
        let labels = [self.route, self.method, digits.format(self.status)];
        metrics.requests.with_label_values(&labels).inc();
    }
}

/// An open connection.
#[derive(Debug)]
pub struct OpenConnection(IntGauge);

impl Drop for OpenConnection {
    fn drop(&mut self) {
        self.0.dec();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(http: &HttpMetrics) -> String {
        let mut page = Page::default();
        http.write(&mut page);
        page.encode().unwrap()
    }

    #[test]
    fn requests_are_counted_by_route_method_and_status() {
        let http = HttpMetrics::default();
        http.begin("/keys/{key}", "POST").answer(200);
        http.begin("/keys/{key}", "POST").answer(200);
        let in_flight = http.begin("/keys", "GET");
        let seen = text(&http);
        for line in [
            r#"rkv_http_requests_total{route="/keys/{key}",method="POST",code="200"} 2"#,
            r#"rkv_http_request_seconds_count{route="/keys/{key}"} 2"#,
            "rkv_http_requests_in_flight 1",
        ] {
            assert!(seen.contains(line), "{line} is not in\n{seen}");
        }
        drop(in_flight);
        let seen = text(&http);
        assert!(seen.contains(r#"method="GET",code="499"} 1"#), "{seen}");
        assert!(seen.contains("rkv_http_requests_in_flight 0"), "{seen}");
    }

    #[test]
    fn traffic_totals_include_only_the_selected_routes() {
        let http = HttpMetrics::default();
        for (route, status) in [
            ("/a", 200),
            ("/a", 404),
            ("/a", 429),
            ("/b", 503),
            ("/c", 500),
        ] {
            http.begin(route, "GET").answer(status);
        }
        let traffic = http.traffic(|route| route != "/c");
        assert_eq!((traffic.count, traffic.errors), (4, 2));
        assert_eq!(traffic.within_us[0].0, 250);
        assert_eq!(traffic.within_us.last(), Some(&(10_000_000, 4)));
    }

    #[test]
    fn the_connection_gauge_rises_on_connect_and_falls_on_drop() {
        let http = HttpMetrics::default();
        let open = http.connect();
        assert!(text(&http).contains("rkv_http_connections 1"));
        drop(open);
        assert!(text(&http).contains("rkv_http_connections 0"));
    }
}
