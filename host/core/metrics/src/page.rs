//! The response to one scrape.

use prometheus::core::Collector;
use prometheus::proto::{Counter, Gauge, LabelPair, Metric, MetricFamily, MetricType};
use prometheus::{Error, TextEncoder};

/// Metrics, in the order in which they are written.
#[derive(Debug, Default)]
pub struct Page {
    families: Vec<MetricFamily>,
}

/// The name and the value of a label.
type Label<V> = (&'static str, V);

const NO_LABELS: [Label<&str>; 0] = [];

impl Page {
    /// The content type of the encoded page.
    pub const CONTENT_TYPE: &'static str = prometheus::TEXT_FORMAT;

    /// Adds the metrics of a recorder.
    pub fn record(&mut self, recorder: &impl Collector) {
        self.extend(recorder.collect());
    }

    pub(super) fn extend(&mut self, families: impl IntoIterator<Item = MetricFamily>) {
        self.families.extend(families);
    }

    /// Adds several recorders of the same metric, which differ in the value of one label.
    pub fn record_each<'a, R: Collector + 'a>(
        &mut self,
        label: &'static str,
        recorders: impl IntoIterator<Item = (String, &'a R)>,
    ) {
        let mut whole: Option<MetricFamily> = None;
        for (value, recorder) in recorders {
            for mut family in recorder.collect() {
                for metric in family.mut_metric() {
                    metric.set_label(pairs([(label, &value)]));
                }
                match &mut whole {
                    Some(whole) => whole.mut_metric().extend(family.take_metric()),
                    None => whole = Some(family),
                }
            }
        }
        self.families.extend(whole);
    }

    /// The metrics of this page, all with this name.
    pub(super) fn renamed(self, name: &str) -> impl Iterator<Item = MetricFamily> {
        self.families.into_iter().map(move |mut family| {
            family.set_name(name.to_owned());
            family
        })
    }

    /// Adds the metric `name`, which is on the page already, again under the name `alias`.
    pub fn repeat(&mut self, name: &str, alias: &str) {
        let found = self.families.iter().find(|family| family.name() == name);
        if let Some(mut family) = found.cloned() {
            family.set_name(alias.to_owned());
            self.families.push(family);
        }
    }

    /// Adds a gauge.
    pub fn gauge(&mut self, name: &'static str, help: &'static str, value: f64) {
        self.gauges(name, help, [(NO_LABELS, value)]);
    }

    /// Adds a gauge of 1, whose information is in its label.
    pub fn info(&mut self, name: &'static str, help: &'static str, label: Label<&str>) {
        self.gauges(name, help, [([label], 1.0)]);
    }

    /// Adds a log index, if there is one yet.
    pub fn index(&mut self, name: &'static str, help: &'static str, index: Option<u64>) {
        if let Some(index) = index {
            self.gauge(name, help, index as f64);
        }
    }

    /// Adds a condition as 1 or 0.
    pub fn flag(&mut self, name: &'static str, help: &'static str, holds: bool) {
        self.gauge(name, help, f64::from(u8::from(holds)));
    }

    /// Adds a gauge with one series for each set of labels.
    pub fn gauges<V: ToString>(
        &mut self,
        name: &'static str,
        help: &'static str,
        rows: impl IntoIterator<Item = (impl IntoIterator<Item = Label<V>>, f64)>,
    ) {
        let row = |(labels, value)| {
            let mut gauge = Gauge::default();
            gauge.set_value(value);
            let mut metric = Metric::from_label(pairs(labels));
            metric.set_gauge(gauge);
            metric
        };
        let rows = rows.into_iter().map(row).collect();
        self.add(name, help, MetricType::GAUGE, rows);
    }

    /// Adds a counter.
    pub fn counter(&mut self, name: &'static str, help: &'static str, value: f64) {
        self.counters(name, help, [(NO_LABELS, value)]);
    }

    /// Adds a counter with one series for each set of labels.
    pub fn counters<V: ToString>(
        &mut self,
        name: &'static str,
        help: &'static str,
        rows: impl IntoIterator<Item = (impl IntoIterator<Item = Label<V>>, f64)>,
    ) {
        let row = |(labels, value)| {
            let mut counter = Counter::default();
            counter.set_value(value);
            let mut metric = Metric::from_label(pairs(labels));
            metric.set_counter(counter);
            metric
        };
        let rows = rows.into_iter().map(row).collect();
        self.add(name, help, MetricType::COUNTER, rows);
    }

    fn add(&mut self, name: &'static str, help: &'static str, kind: MetricType, rows: Vec<Metric>) {
        let mut family = MetricFamily::default();
        family.set_name(name.to_owned());
        family.set_help(help.to_owned());
        family.set_field_type(kind);
        family.set_metric(rows);
        self.families.push(family);
    }

    /// Encodes the page in Prometheus' text format.
    ///
    /// # Errors
    /// If a metric has no name.
    pub fn encode(mut self) -> Result<String, Error> {
        // The encoder refuses a metric without series.
        self.families
            .retain(|family| !family.get_metric().is_empty());
        TextEncoder::new().encode_to_string(&self.families)
    }
}

fn pairs<V: ToString>(labels: impl IntoIterator<Item = Label<V>>) -> Vec<LabelPair> {
    let pair = |(name, value): Label<V>| {
        let mut pair = LabelPair::default();
        pair.set_name(name.to_owned());
        pair.set_value(value.to_string());
        pair
    };
    labels.into_iter().map(pair).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{counter, histogram};

    #[test]
    fn metrics_are_encoded_in_the_prometheus_text_format() {
        let mut page = Page::default();
        page.flag("up", "Whether it is up.", true);
        page.index("applied", "None yet.", None);
        let labels = [("name", "a \"b\"\n")];
        page.counters("seen_total", "How many.", [(labels, 3.0)]);
        let text = page.encode().unwrap();
        assert_eq!(
            text,
            "# HELP up Whether it is up.\n# TYPE up gauge\nup 1\n\
             # HELP seen_total How many.\n# TYPE seen_total counter\n\
             seen_total{name=\"a \\\"b\\\"\\n\"} 3\n"
        );
    }

    #[test]
    fn histograms_with_the_same_name_share_one_type_line_and_differ_by_label() {
        let recorders = [1, 2].map(|peer| (peer, histogram("trip", "How long.", vec![1.0])));
        recorders[1].1.observe(0.5);
        let mut page = Page::default();
        let rows = recorders
            .iter()
            .map(|(peer, trip)| (peer.to_string(), trip));
        page.record_each("peer", rows);
        page.record(&counter("c_total", "Some."));
        let text = page.encode().unwrap();
        assert_eq!(text.matches("# TYPE trip histogram").count(), 1, "{text}");
        assert!(text.contains("trip_count{peer=\"1\"} 0"), "{text}");
        assert!(
            text.contains("trip_bucket{peer=\"2\",le=\"1\"} 1"),
            "{text}"
        );
    }
}
