//! etcd's command line with TLS.

use rkv_tests::{Ca, Cluster, assert_contains, node_files};

use crate::etcdctl::Etcdctl;

#[tokio::test]
#[ignore = "needs etcd and etcdctl"]
async fn etcdctl_uses_tls_with_each_member() {
    let folder = tempfile::tempdir().expect("a folder");
    let ca = Ca::new(folder.path());
    let [certificate, key] = node_files(folder.path()).map(|path| path.display().to_string());
    let mut cluster = Cluster::empty(&["--tls-cert", &certificate, "--tls-key", &key]);
    let id = cluster.prepare();
    let address = cluster.http_addr(id);
    ca.issue(address.ip());
    cluster.node_mut(id).start();
    let mut etcdctl = Etcdctl::of(&cluster);
    let url = format!("https://{address}");
    etcdctl.endpoints.clone_from(&url);
    let trust = format!("--cacert {}", ca.file().display());
    let run = async |arguments: &str| etcdctl.run(&format!("{trust} {arguments}")).await;
    cluster.client(id).wait_for("/readyz").await;
    assert_eq!(run("put a 1").await, "OK\n");
    assert_eq!(run("get a").await, "a\n1\n");
    let members = run("member list").await;
    assert_contains!(members, &url);
    // Asks the addresses that the list has.
    let status = run("endpoint status --cluster").await;
    assert!(status.starts_with(&url), "{status}");
    let other = Ca::new(folder.path());
    assert!(other.file().exists());
    etcdctl.fail(&format!("{trust} --command-timeout 1s get a"));
}

#[tokio::test]
#[ignore = "needs etcd and etcdctl"]
async fn a_client_certificate_authenticates_its_user() {
    let mut cluster = Cluster::empty(&["--secure"]);
    let id = cluster.start_new_node();
    let mut etcdctl = Etcdctl::of(&cluster);
    etcdctl.endpoints = format!("https://{}", cluster.http_addr(id));
    cluster.client(id).wait_for("/readyz").await;
    let files = cluster.data_dir(id).join("client");
    let file = |name: &str| files.join(name).display().to_string();
    let trust = format!("--cacert {}", file("ca.crt"));
    let root = format!(
        "{trust} --cert {} --key {}",
        file("root.crt"),
        file("root.key")
    );
    let run = async |arguments: &str| etcdctl.run(&format!("{root} {arguments}")).await;
    assert_eq!(run("put a 1").await, "OK\n");
    assert_eq!(run("user list").await, "root\n");
    run("user add alice:secret").await;
    // A password goes before the certificate.
    let denied = etcdctl.fail(&format!("{root} --user alice:secret get a"));
    assert_contains!(denied, "permission denied");
    let nobody = etcdctl.fail(&format!("{trust} get a"));
    assert_contains!(nobody, "user name is empty");
    let permanent = etcdctl.fail(&format!("{root} auth disable"));
    assert_contains!(permanent, "invalid auth management");
}
