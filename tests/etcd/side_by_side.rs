//! etcd and rkv side by side: equal answers, and keys that move from one to the other.

use std::path::Path;
use std::process::Command;

use rkv_tests::wait::{check, eventually};
use rkv_tests::{Client, Cluster, Loopback, Process, require_program, run_program};

use crate::etcdctl::Etcdctl;
use crate::{INSTALL, file};

const REQUESTS: &str = "2000";

/// Starts etcd with one member and returns it with a client for it.
pub(crate) async fn start_etcd(program: &Path, folder: &Path) -> (Process, Client) {
    let mut loopback = Loopback::random();
    let [client, peer] = [(); 2].map(|()| loopback.free().expect("a port"));
    let mut command = Command::new(program);
    command
        .arg("--data-dir")
        .arg(folder.join("data"))
        .arg(format!("--listen-client-urls=http://{client}"))
        .arg(format!("--advertise-client-urls=http://{client}"))
        .arg(format!("--listen-peer-urls=http://{peer}"))
        .arg(format!("--initial-advertise-peer-urls=http://{peer}"))
        .arg(format!("--initial-cluster=default=http://{peer}"));
    let mut etcd = Process::spawn(command, &folder.join("log")).expect("etcd starts");
    let client = Client::new(client);
    eventually("etcd is ready", async || {
        assert!(etcd.is_running(), "{}", etcd.log());
        client.passes("/health").await
    })
    .await;
    (etcd, client)
}

#[tokio::test]
#[ignore = "needs etcd and etcdctl"]
async fn random_requests_get_the_same_responses_as_from_etcd() {
    let etcd = require_program("etcd", INSTALL);
    let python = require_program("python3", INSTALL);
    let cluster = Cluster::start(1).await;
    let folder = tempfile::tempdir().expect("a folder");
    let (_etcd, etcd) = start_etcd(&etcd, folder.path()).await;
    // A new seed each time, which the script prints if there is a difference.
    let seed = fastrand::u32(..).to_string();
    let mut compare = Command::new(python);
    compare.arg(file("tests/etcd/compare.py"));
    compare.args([etcd.base(), cluster.client(1).base(), &seed, REQUESTS]);
    run_program(compare).await;
}

/// Copies the keys below `from/` of a store to `to/` of another, with the changes that follow.
async fn mirror(source: &Etcdctl, target: &Etcdctl, from: &str, to: &str, log: &Path) {
    source.run(&format!("put {from}/early 1")).await;
    let copy = format!(
        "make-mirror --prefix {from}/ --dest-prefix {to}/ {}",
        target.endpoints
    );
    let mut copying = Process::spawn(source.command(&copy), log).expect("it starts");
    for key in ["early", "late"] {
        eventually(key, async || {
            assert!(copying.is_running(), "{}", copying.log());
            let copied = target
                .run(&format!("get {to}/{key} --print-value-only"))
                .await;
            check(copied == "1\n", || copied)
        })
        .await;
        source.run(&format!("put {from}/late 1")).await;
    }
}

#[tokio::test]
#[ignore = "needs etcd and etcdctl"]
async fn keys_can_be_mirrored_from_etcd_to_rkv_and_back() {
    let etcd = require_program("etcd", INSTALL);
    let cluster = Cluster::start(1).await;
    let folder = tempfile::tempdir().expect("a folder");
    let (_etcd, etcd) = start_etcd(&etcd, folder.path()).await;
    let rkv = Etcdctl::of(&cluster);
    let etcd = Etcdctl {
        endpoints: etcd.base().replace("http://", ""),
        ..rkv.clone()
    };
    let log = folder.path().join("mirror");
    mirror(&etcd, &rkv, "a", "b", &log).await;
    mirror(&rkv, &etcd, "b", "c", &log).await;
    assert_eq!(
        etcd.run("get c/ --prefix --keys-only").await,
        "c/early\n\nc/late\n\n"
    );
}
