//! Monitoring: `/livez`, `/readyz`, `rkvd health`, `/metrics`, the files in `hack/prometheus` and
//! `hack/grafana`, logs and request ids.

mod certificates;
mod changes;
mod documents;
mod etcd;
mod page;
mod probes;
mod prometheus;
mod requests;
mod signals;
