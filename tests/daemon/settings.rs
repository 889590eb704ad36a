//! Each setting that is added or changed on a directory with data takes effect, or stops the start with its cause.

use std::fs;
use std::process::Command;

use rkv_tests::wait::{check, eventually};
use rkv_tests::{Cluster, Loopback, assert_contains, guest};

use super::rkvd;

/// Flags that stop the start, and a part of the message. `$OTHER` is a node of another cluster, and `$DIR` has the files.
const REFUSED: &[(&str, &str)] = &[
    ("--id 2", "node 1"),
    ("--name one", "--name"),
    ("--initial-cluster one=$FREE", "--name"),
    ("--initial-cluster-state existing", "--initial-cluster"),
    ("--cluster-secret-file $DIR/secret", "--name"),
    (
        "--join-cert $DIR/secret --join-key $DIR/secret --join-ca $DIR/secret",
        "--name",
    ),
    ("--join-allowed-cn a", "--join-cert"),
    ("--join-allowed-hostname a", "--join-cert"),
    ("--join-self-signed", "--name"),
    (
        "--join http://$OTHER",
        "its data directory belongs to the cluster",
    ),
    (
        "--join $OTHER --join-token-file $DIR/secret",
        "its data directory belongs to the cluster",
    ),
    ("--secure", "--root-password-file"),
    ("--root-password-file $DIR/secret", "--secure"),
    ("--fsm $DIR/ledger.wasm", "rkv machine ship main"),
    ("--quota-bytes 12345678", "--quota-mb 12"),
    ("--tls-clients certified", "needs a certificate"),
    ("--tls-cert $DIR/secret --tls-key $DIR/secret", "secret"),
    ("--tls-ca $DIR/secret", "needs a certificate"),
    ("--extra-server-addr 0.0.0.0:$PORT", "--insecure"),
    ("--plain-server-addr 0.0.0.0:$PORT", "--insecure"),
];

/// Flags that take effect, and a script that shows the effect. `$NODE` is the node, and `$FREE` another address.
const EFFECTIVE: &[(&str, &str)] = &[
    ("--metrics-addr $FREE", "curl -f $FREE/metrics"),
    (
        "--server-advertise-addr $FREE",
        "curl $NODE/servers | grep $FREE",
    ),
    (
        "--raft-advertise-addr $FREE",
        "curl $NODE/servers | grep $FREE",
    ),
    (
        "--tls-self-signed --tls-min-version TLS1.3",
        "curl -k https://$NODE/health && ! curl -k --tls-max 1.2 https://$NODE/health",
    ),
    (
        "--secure --root-password-file $DIR/secret",
        "curl -k https://$NODE/keys/a | grep 401 && test -s $DIR/node-1/client/env",
    ),
    (
        "--secure --insecure",
        "curl -k https://$NODE/keys/a | grep old",
    ),
    (
        "--no-console --audit-log $DIR/audit",
        "curl $NODE/console/ | grep 404 && curl -d b $NODE/roles/a; grep roles $DIR/audit",
    ),
    (
        "--keep-history 7d",
        "curl $NODE/history | grep 'max_changes.:7000'",
    ),
    (
        "--max-key-bytes 3 --max-value-bytes 3 --max-body-bytes 2000 --max-module-bytes 3",
        "! curl -f -d a $NODE/keys/long && ! curl -f -d long $NODE/keys/b && curl -d long $NODE/fsm/modules | grep 413",
    ),
];

/// The directory has nothing that these could contradict. Their own tests show their effects.
const NEVER_STORED: &str = "--data-dir --raft-addr --server-addr --allowed-host --etcd-health --public-member-list \
    --tls-cipher-suites --tls-max-version --heartbeat-ms --election-timeout-min-ms --election-timeout-max-ms --snapshot-timeout-ms \
    --checkpoint-interval-ms --snapshot-entries --snapshot-bytes --keep-entries --max-request-bytes --max-in-flight \
    --max-event-listeners --max-caller-rate --trusted-proxy --watch-progress-ms --request-timeout-ms --head-timeout-ms \
    --body-timeout-ms --log --log-format --config --help --version";

/// A port outside of the range that other tests use on their loopback addresses, with which `0.0.0.0` would collide.
fn unused_port() -> u16 {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    listener.local_addr().expect("an address").port()
}

/// A stopped node with a key, and a function that fills in the variables of the tables.
async fn stopped_node(other: String) -> (Cluster, impl Fn(&str) -> String) {
    let mut cluster = Cluster::start(1).await;
    cluster.client(1).put("a", "old").await;
    cluster.node_mut(1).stop().await;
    let (folder, free) = (cluster.folder(), Loopback::random().free().expect("a port"));
    fs::write(folder.join("secret"), "0123456789".repeat(4)).expect("writes");
    fs::write(folder.join("ledger.wasm"), guest("rkv-example-ledger")).expect("writes");
    let variables = [
        ("$OTHER", other),
        ("$DIR", folder.display().to_string()),
        ("$FREE", free.to_string()),
        ("$PORT", unused_port().to_string()),
        ("$NODE", cluster.http_addr(1).to_string()),
    ];
    let fill = move |text: &str| {
        let replace = |text: String, (name, value): &(&str, String)| text.replace(name, value);
        variables.iter().fold(text.to_owned(), replace)
    };
    (cluster, fill)
}

#[tokio::test]
async fn every_flag_in_the_help_is_covered_by_a_test_table() {
    let help = rkvd(&["-h"], &[]).await.log;
    let rows = REFUSED.iter().chain(EFFECTIVE).map(|(flags, _)| *flags);
    let known: Vec<&str> = rows
        .chain([NEVER_STORED])
        .flat_map(str::split_whitespace)
        .collect();
    let flags = help
        .lines()
        .filter_map(|line| line.trim().strip_prefix("--")?.split([' ', '[']).next());
    let flags: Vec<String> = flags.map(|name| format!("--{name}")).collect();
    assert!(flags.len() > 50, "{help}");
    for flag in flags {
        assert!(known.contains(&&*flag), "{flag} is in no table");
    }
}

#[tokio::test]
async fn a_setting_that_would_have_no_effect_stops_the_start() {
    let other = Cluster::start(1).await;
    let (mut cluster, fill) = stopped_node(other.http_addr(1).to_string()).await;
    let original = cluster.node(1).spec().clone();
    for (flags, cause) in REFUSED {
        let spec = cluster.node_mut(1).spec_mut();
        spec.clone_from(&original);
        match flags.strip_prefix("--id ") {
            Some(id) => spec.id = id.parse().expect("an id"),
            None => spec.flags.extend(fill(flags).split(' ').map(str::to_owned)),
        }
        let exit = cluster.node_mut(1).run_to_exit().await;
        assert!(!exit.status.success(), "{flags}");
        assert_contains!(exit.log, *cause);
    }
    cluster.node_mut(1).spec_mut().clone_from(&original);
    cluster.restart(1).await;
    cluster.client(1).assert_value("a", "old").await;
}

#[tokio::test]
async fn flags_changed_between_restarts_of_a_node_take_effect() {
    for (flags, script) in EFFECTIVE {
        let (mut cluster, fill) = stopped_node(String::new()).await;
        let node = cluster.node_mut(1);
        node.spec_mut()
            .flags
            .extend(fill(flags).split(' ').map(str::to_owned));
        node.start();
        eventually(flags, async || {
            let shown = Command::new("bash")
                .env("no_proxy", "*")
                .args(["-c", &fill(script)])
                .output();
            let shown = shown.expect("bash runs");
            check(shown.status.success(), || format!("{shown:?}"))
        })
        .await;
    }
}
