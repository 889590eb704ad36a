//! Monitoring: `/livez`, `/readyz`, `rkvd health`, `/metrics`, the files in `hack/deploy/prometheus` and
//! `hack/deploy/grafana`, logs and request ids.

mod certificates;
mod changes;
mod documents;
mod etcd;
mod page;
mod probes;
mod prometheus;
mod requests;
mod signals;
