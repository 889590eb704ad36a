//! The published configurations of etcd in `configs` start a node.
//!
//! A `.yml` file is for `--config-file`. In a `.txt` file, a line has flags or one variable.

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::process::Command;

use reqwest::Method;
use rkv_tests::wait::eventually;
use rkv_tests::{Ca, Client, Loopback, Process, assert_contains, rkvd};

/// etcd's defaults, which a test must replace by addresses of its own.
const DEFAULTS: [(&str, &str); 3] = [
    ("listen-client-urls", "http://localhost:2379"),
    ("listen-peer-urls", "http://localhost:2380"),
    ("initial-advertise-peer-urls", "http://localhost:2380"),
];

/// The rest of the line after the name of a setting, however the file spells that name.
fn after<'a>(text: &'a str, setting: &str) -> Option<&'a str> {
    let at = text.to_lowercase().replace('_', "-").find(setting)?;
    let rest = text[at + setting.len()..].lines().next()?;
    Some(rest.trim_start_matches(['=', ':', ' ', '"']))
}

/// Gives each URL a free address of this test. Returns the new text, and one of the addresses.
fn with_own_addresses(text: &str) -> (String, SocketAddr) {
    let mut loopback = Loopback::random();
    let mut addresses = BTreeMap::new();
    let mut parts = text.split("://");
    let mut text = parts.next().expect("a beginning").to_owned();
    for part in parts {
        let (host, rest) = part.split_once(':').expect("a port");
        let (port, rest) = rest.split_at("2379".len());
        let is_local = ["localhost", "127.0.0.1"].contains(&host);
        let address = addresses
            .entry((is_local, port))
            .or_insert_with(|| loopback.free().expect("a port"));
        text += &format!("://{address}{rest}");
    }
    (text, addresses.into_values().next().expect("a URL"))
}

/// Starts a node, and puts a key at each of its client URLs. Returns its log.
async fn serves_a_put(name: &str) -> String {
    let path = crate::file(&format!("tests/etcd/configs/{name}"));
    let mut text = fs::read_to_string(path).expect("the file");
    for (setting, url) in DEFAULTS {
        if after(&text, setting).is_none() {
            text += &format!("--{setting}={url}\n");
        }
    }
    let folder = tempfile::tempdir().expect("a folder");
    let place = folder.path().display().to_string();
    let (text, address) = with_own_addresses(&text);
    let text = text.replace("/var/lib/etcd", &format!("{place}/data"));
    let text = text.replace("/pki/", &format!("{place}/"));
    let ca = Ca::new(folder.path());
    ca.issue(address.ip());
    let credentials = ca.credentials("client", 1);

    let mut command = Command::new(rkvd());
    command.arg("etcd").current_dir(folder.path());
    if name.ends_with(".yml") {
        fs::write(folder.path().join(name), &text).expect("writes");
        command.env("ETCD_CONFIG_FILE", name);
    } else {
        for line in text.lines().filter(|line| !line.starts_with('#')) {
            match line.split_once('=').filter(|_| !line.starts_with('-')) {
                Some((variable, value)) => command.env(variable, value),
                None => command.args(line.split_whitespace()),
            };
        }
    }
    let mut node = Process::spawn(command, &folder.path().join("log")).expect("rkvd starts");

    let urls = after(&text, "listen-client-urls").expect("client URLs");
    for url in urls.split([' ', '"']).next().expect("a value").split(',') {
        let (scheme, address) = url.split_once("://").expect("a URL");
        let mut client = Client::new(address.parse().expect("an address"));
        if scheme == "https" {
            client = client.with_credentials(&credentials);
        }
        eventually(&format!("{url} serves a put"), async || {
            assert!(node.is_running(), "{}", node.log());
            let put = r#"{"key": "YQ==", "value": "MQ=="}"#;
            let answer = client.try_send(Method::POST, "/v3/kv/put", put).await?;
            answer.has_status(200)
        })
        .await;
    }
    node.log()
}

#[tokio::test]
async fn a_node_with_the_etcd_config_of_kubeadm_serves_a_put() {
    serves_a_put("kubeadm.txt").await;
    serves_a_put("kubeadm-old.txt").await;
}

#[tokio::test]
async fn a_node_with_the_etcd_config_of_kubespray_serves_a_put() {
    serves_a_put("kubespray.txt").await;
}

#[tokio::test]
async fn a_node_with_the_etcd_config_of_kubeasz_serves_a_put() {
    serves_a_put("kubeasz.txt").await;
}

#[tokio::test]
async fn a_node_with_the_etcd_config_of_pigsty_serves_a_put() {
    serves_a_put("pigsty.yml").await;
}

#[tokio::test]
async fn a_node_with_the_etcd_config_of_bitnami_serves_a_put() {
    serves_a_put("bitnami.txt").await;
}

#[tokio::test]
async fn a_node_with_the_etcd_config_of_apisix_serves_a_put_and_logs_that_v2_is_unsupported() {
    let log = serves_a_put("apisix.txt").await;
    assert_contains!(log, "does not serve version 2");
}

#[tokio::test]
async fn a_node_with_the_etcd_config_of_milvus_serves_a_put() {
    serves_a_put("milvus.txt").await;
}

#[tokio::test]
async fn a_node_with_the_etcd_config_of_debian_serves_a_put() {
    serves_a_put("debian.txt").await;
}

#[tokio::test]
async fn a_node_with_the_etcd_config_of_k3s_serves_a_put() {
    serves_a_put("k3s.yml").await;
}

#[tokio::test]
async fn a_node_with_the_sample_config_file_of_etcd_serves_a_put() {
    serves_a_put("etcd-sample.yml").await;
}

#[test]
fn version_and_help_start_no_node() {
    for (flag, expected) in [
        ("--version", "etcd Version: 3."),
        ("-version", "etcd Version: 3."),
        ("--help", "--listen-client-urls"),
        ("-help", "--listen-client-urls"),
    ] {
        let output = Command::new(rkvd()).args(["etcd", flag]).output();
        let output = output.expect("rkvd runs");
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(
            output.status.success() && text.contains(expected),
            "{output:?}"
        );
    }
}
