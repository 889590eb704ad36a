//! The versions of etcd that rkv reports, as etcd's metrics.

use rkv_metrics::Page;

use super::{ETCD_SERIES, ETCD_VERSION};

/// Adds the versions that `/version` reports. etcd's metric has no patch level for the cluster.
pub(crate) fn write_versions(page: &mut Page) {
    page.info(
        "etcd_server_version",
        "The version of etcd that this node reports to clients.",
        ("server_version", ETCD_VERSION),
    );
    let series = ETCD_SERIES.strip_suffix(".0").unwrap_or(ETCD_SERIES);
    page.info(
        "etcd_cluster_version",
        "The version of etcd that the cluster reports to clients.",
        ("cluster_version", series),
    );
}
