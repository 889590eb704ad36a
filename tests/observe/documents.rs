//! Compares the metrics in `docs/operating/monitoring.md`, in the alert rules and in the dashboard with
//! `/metrics`.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;

use rkv_tests::wait::{check, eventually};
use rkv_tests::{Cluster, guest};

use crate::page::Page;

fn read(path: &str) -> String {
    let root = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("..");
    let path = root.join(path);
    fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// The names of metrics in a text, without the suffixes of histograms.
fn names(text: &str) -> BTreeSet<String> {
    let is_name = |c: char| c.is_ascii_lowercase() || c == '_';
    let words = text.split(|c| !is_name(c));
    let prefixes = ["rkv_", "process_", "etcd_", "grpc_server_"];
    let ours = words.filter(|word| prefixes.iter().any(|prefix| word.starts_with(prefix)));
    ours.map(|word| {
        let histogram = ["_bucket", "_sum", "_count"];
        let base = histogram
            .iter()
            .find_map(|suffix| word.strip_suffix(suffix));
        base.unwrap_or(word).to_owned()
    })
    .collect()
}

/// The names of all metrics of a cluster that runs a service, and has taken snapshots and purged its log.
async fn exported() -> BTreeSet<String> {
    let folder = tempfile::tempdir().expect("a folder");
    let audit = folder.path().join("audit.log").display().to_string();
    let flags = ["--snapshot-entries", "20", "--keep-entries", "5"];
    let flags = [&flags[..], &["--audit-log", &audit]].concat();
    let mut cluster = Cluster::start_with(3, &flags).await;
    let seats = guest("rkv-example-seats");
    cluster.client(1).add_machine("seats", seats, "").await;
    cluster.client(1).add_guest("post", "rkv-post").await;
    let asked = cluster
        .client(1)
        .post_until_final("/machines/post/commands/ask", r#"{"numbers":[1]}"#)
        .await;
    asked.expect(200);
    // With a certificate for clients, too.
    cluster.secure().await;
    eventually("the node has a certificate", async || {
        let page = Page::of(&cluster.client(1)).await;
        let ends = page.value("rkv_tls_certificate_end_timestamp_seconds");
        let expiry = page.value(r#"rkv_tls_expiry_timestamp_seconds{certificate="server"}"#);
        check(ends.is_some() && ends == expiry, || page.0)
    })
    .await;
    // A node counts the calls of a service from its start.
    cluster
        .client(1)
        .post_ok("/machines/seats/queries/mine", "")
        .await;
    let status = cluster.client(1).post("/v3/maintenance/status", "{}").await;
    status.expect(200);
    cluster
        .client(1)
        .get("/log?archived=1&faults=0")
        .await
        .expect(200);
    let leader = cluster.leader_client().await;
    let mut number = 0;
    eventually("the log is purged", async || {
        number += 1;
        leader.put(&format!("k{number}"), "x").await;
        let page = Page::of(&leader).await;
        check(page.value("rkv_raft_purged_index").is_some(), || page.0)
    })
    .await;
    let mut exported = BTreeSet::new();
    for id in cluster.ids() {
        exported.extend(Page::of(&cluster.client(id)).await.names());
    }
    exported
}

#[tokio::test]
async fn the_monitoring_docs_list_exactly_the_exported_metrics() {
    let exported = exported().await;
    let manual = read("docs/operating/monitoring.md");
    let (before, rest) = manual.split_once("| missing |").expect("a table");
    let (table, after) = rest.split_once("\n\n").expect("the end of the table");
    let rows = table.lines().skip(2);
    let (absent, instead): (String, String) = rows.filter_map(|row| row.split_once(" | ")).unzip();
    let absent = names(&absent);
    assert!(absent.is_disjoint(&exported), "some exist: {absent:?}");
    let manual = [before, instead.as_str(), after].join("\n");
    let documented = names(&manual);
    let missing: Vec<_> = exported.difference(&documented).collect();
    assert!(
        missing.is_empty(),
        "not in docs/operating/monitoring.md: {missing:?}"
    );
    let unknown: Vec<_> = documented.difference(&exported).collect();
    assert!(unknown.is_empty(), "not in /metrics: {unknown:?}");
    for path in [
        "hack/deploy/prometheus/rkv.rules.yml",
        "hack/deploy/prometheus/rkv.rules.test.yml",
        "hack/deploy/grafana/rkv.json",
    ] {
        let named = names(&read(path));
        assert!(!named.is_empty(), "{path} names no metric");
        let unknown: Vec<_> = named.difference(&exported).collect();
        assert!(unknown.is_empty(), "{path}: not in /metrics: {unknown:?}");
    }
}

#[tokio::test]
async fn metrics_count_requests_and_commands() {
    let (_cluster, node) = Cluster::single(&[]).await;
    let posted = r#"rkv_http_requests_total{route="/keys/{key}",method="POST",code="200"}"#;
    let growth = |before: &Page, after: &Page, series: &str| {
        after.value(series).unwrap_or_default() - before.value(series).unwrap_or_default()
    };
    let before = Page::of(&node).await;
    for number in 0..7 {
        node.put(&format!("k{number}"), "x").await;
    }
    node.get("/keys/none").await.expect(404);
    let after = Page::of(&node).await;
    for (series, by) in [
        (posted, 7.0),
        ("rkv_fsm_commands_total", 7.0),
        (
            r#"rkv_http_request_seconds_count{route="/keys/{key}"}"#,
            8.0,
        ),
        ("rkv_raft_leader_changes_total", 0.0),
        ("rkv_raft_proposals_failed_total", 0.0),
    ] {
        assert_eq!(growth(&before, &after, series), by, "{series}");
    }
    // Each of the two scrapes may count too, because it asks the store for its figures.
    assert!((1.0..=3.0).contains(&growth(&before, &after, "rkv_fsm_queries_total")));
    // These can also count a checkpoint.
    for series in [
        "rkv_log_entries_total",
        "rkv_log_fsync_seconds_count",
        "rkv_log_commit_seconds_count",
        "rkv_fsm_apply_seconds_count",
        "rkv_raft_applied_index",
        "rkv_fsm_fuel_total",
    ] {
        assert!(growth(&before, &after, series) >= 1.0, "{series}");
    }
    assert_eq!(after.value("rkv_raft_is_leader"), Some(1.0));
    assert!(after.value("process_resident_memory_bytes") > Some(1e6));
    assert!(after.value("process_open_fds") < after.value("process_max_fds"));
    // Threads report their allocations with a delay.
    eventually("the scrapes count as allocations", async || {
        let grown = growth(&after, &Page::of(&node).await, "rkv_allocations_total");
        check(grown > 1e3, || format!("{grown} allocations"))
    })
    .await;
}
