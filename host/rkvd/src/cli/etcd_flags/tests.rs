use std::time::Duration;

use clap::Parser;
use rkv_types::config::{Config, JoinProof, TlsClients};

use super::*;
use crate::cli::Flags;

fn read(flags: &str, variables: &[(&str, &str)]) -> Result<(Config, Vec<String>), String> {
    let flags: Vec<String> = flags.split_whitespace().map(str::to_owned).collect();
    let variables = variables
        .iter()
        .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
    let (own, ignored) = translate(&flags, variables).map_err(|error| error.to_string())?;
    let config = Flags::parse_from(["rkvd".to_owned()].into_iter().chain(own)).into_config();
    Ok((config.map_err(|error| error.to_string())?, ignored))
}

#[test]
fn the_flags_of_kubeadm_are_translated() {
    let flags = "--advertise-client-urls=https://10.0.0.1:2379 --cert-file=s.crt --client-cert-auth=true --data-dir=/d
        --feature-gates=InitialCorruptCheck=true --initial-advertise-peer-urls=https://10.0.0.1:2380
        --initial-cluster=cp1=https://10.0.0.1:2380 --key-file=s.key
        --listen-client-urls=https://127.0.0.1:2379,https://10.0.0.1:2379 --listen-metrics-urls=http://127.0.0.1:2381
        --listen-peer-urls=https://10.0.0.1:2380 --name=cp1 --peer-cert-file=p.crt --peer-client-cert-auth=true
        --peer-key-file=p.key --peer-trusted-ca-file=ca.crt --snapshot-count=10000 --trusted-ca-file=ca.crt
        --experimental-watch-progress-notify-interval=5s";
    let (config, ignored) = read(flags, &[]).unwrap();
    assert_eq!(ignored, ["--feature-gates", "--snapshot-count"]);
    assert_eq!(config.initial_cluster.unwrap().own_addr(), "10.0.0.1:2380");
    assert_eq!(
        config.server_advertise_addr.as_deref(),
        Some("10.0.0.1:2379")
    );
    assert_eq!(config.extra_server_addrs, ["10.0.0.1:2379"]);
    assert_eq!(config.metrics_addrs, ["127.0.0.1:2381"]);
    assert_eq!(
        (config.tls.clients, config.secure),
        (TlsClients::Certified, false)
    );
    assert!(matches!(
        config.join_proof,
        Some(JoinProof::Certificate { .. })
    ));
    assert_eq!(
        config.limits.watch_progress_interval,
        Duration::from_secs(5)
    );
}

#[test]
fn variables_count_unless_a_flag_or_kubernetes_sets_them() {
    let variables = [
        ("ETCD_NAME", "a"),
        ("ETCD_ELECTION_TIMEOUT", "3000"),
        ("ETCD_PORT_2379_TCP", "tcp://10.0.0.9:2379"),
        ("ETCD_CLIENT_SERVICE_HOST", "10.0.0.9"),
    ];
    let (config, _) = read("-name b --pre-vote --enable-v2=false", &variables).unwrap();
    assert_eq!(config.data_dir.to_str(), Some("b.etcd"));
    assert_eq!(config.timing.election_timeout_min, Duration::from_secs(3));
    let error = read("", &[("ETCD_CIPHER_SUITES", "x")]).unwrap_err();
    assert!(
        error.contains("--cipher-suites") && error.contains("ETCD_CIPHER_SUITES"),
        "{error}"
    );
}

#[test]
fn a_flag_that_cannot_be_honoured_is_refused_by_name() {
    for flags in [
        "--wal-dir /wal",
        "--force-new-cluster",
        "--peer-auto-tls=true",
        "--peer-cert-allowed-cn=a",
        "--tls-min-version=TLS1.3",
        "--feature-gates=InitialCorruptCheck=true,LeaseCheckpoint=true",
        "--max-request-bytes=10485760",
        "--listen-client-urls=https://a:1,http://127.0.0.1:1",
        "--listen-client-urls=unix://a:1",
        "--listen-client-urls=https://a:1",
        "--listen-peer-urls=https://localhost:1",
        "--initial-cluster= --listen-peer-urls=http://a:1",
        "--client-cert-auth=yes",
        "--watch-progress-notify-interval=5",
        "--name",
    ] {
        let (error, name) = (
            read(flags, &[]).unwrap_err(),
            flags.split(['=', ' ']).next().unwrap(),
        );
        assert!(
            error.contains(&format!("{name} of etcd")),
            "{flags}: {error}"
        );
    }
}

#[test]
fn a_secret_takes_the_place_of_automatic_certificates() {
    let flags = [
        "listen-client-urls=https://a:1",
        "listen-peer-urls=https://a:2",
        "initial-cluster=default=https://a:2",
    ];
    let secret = [("RKV_CLUSTER_SECRET_FILE".to_owned(), "file".to_owned())];
    assert!(translate(&flags.map(|it| format!("--{it}")), secret.into_iter()).is_ok());
}

#[test]
fn durations_have_the_units_of_go() {
    let read = ["250ms", "1m30s", "1.5h", "0", "5", "s", "-1s", "1d"].map(milliseconds);
    assert_eq!(read[..4], [250, 90_000, 5_400_000, 0].map(Some));
    assert_eq!(read[4..], [None; 4]);
}
