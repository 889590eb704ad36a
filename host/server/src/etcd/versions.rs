//! The versions of etcd that rkv reports, as etcd's metrics.

use rkv_metrics::Page;

use super::{ETCD_SERIES, ETCD_VERSION};

/// Adds the versions that `/version` reports. etcd's metric has no patch level for the cluster.
pub(crate) fn write_versions(page: &mut Page) {
    page.gauges(
        "etcd_server_version",
        "The version of etcd that this node reports to clients.",
        [(&[("server_version", ETCD_VERSION)][..], 1.0)],
    );
    page.gauges(
        "etcd_cluster_version",
        "The version of etcd that the cluster reports to clients.",
        [(
            &[(
                "cluster_version",
                ETCD_SERIES.strip_suffix(".0").unwrap_or(ETCD_SERIES),
            )][..],
            1.0,
        )],
    );
}
