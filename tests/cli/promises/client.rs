//! The client reports an unknown outcome as unknown, and its errors name the real cause.

use std::process::Output;

use rkv_tests::{Ca, assert_contains, node_files};

use super::*;

/// Turns authentication on. Ann may read and write only the key `k`.
async fn add_users(nodes: &[SocketAddr]) {
    for (user, role) in [("root", "root"), ("ann", "app")] {
        if role == "app" {
            said(nodes, &["role", "add", role], 0).await;
            said(nodes, &["role", "grant", role, "readwrite", "k"], 0).await;
        }
        let added = run(nodes, &["user", "add", user, "--role", role], b"pw\n").await;
        assert!(added.status.success(), "{added:?}");
    }
    said(nodes, "auth on", 0).await;
}

#[track_caller]
fn assert_fails(output: &Output, code: i32, cause: &str) {
    let told = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(code), "{told}");
    assert_contains!(told, cause);
}

#[tokio::test]
async fn a_permission_on_one_key_is_enough_to_read_and_lock_that_key() {
    let cluster = Cluster::start(1).await;
    let nodes = addresses(&cluster);
    add_users(&nodes).await;
    let ann = async |words: &[&str], code| {
        said(&nodes, &[&["--user", "ann:pw"], words].concat(), code).await
    };
    ann(&["get", "k"], 3).await;
    let lock = ["lock", "k", "--ttl", "5s", "--", "sleep", "1.2"];
    tokio::join!(ann(&lock, 0), ann(&lock, 0));
    ann(&["put", "k", "1"], 0).await;
    assert_contains!(ann(&["get", "k", "-o", "json"], 0).await, "\"version\":1");
    ann(&["get", "k2"], 1).await;
}

#[tokio::test]
async fn a_write_with_a_lost_response_reports_an_unknown_outcome_if_permission_is_revoked() {
    let cluster = Cluster::start(1).await;
    let nodes = addresses(&cluster);
    add_users(&nodes).await;
    let token = run(&nodes, "login ann", b"pw\n").await.stdout;
    let (job, cable) = (Job::new(), Cable::to(&nodes).await);
    cable.mute();
    let mut put = command(cable.addresses(), &["put", "k", "1", "--timeout", "2m"]);
    // The token still has its line break.
    put.env("RKV_TOKEN", String::from_utf8(token).expect("text"));
    let mut put = Process::spawn(put, &job.file("put")).expect("it starts");
    eventually("the write is applied", async || {
        let read = run(&nodes, "--user root:pw get k", b"").await;
        check(read.status.success(), || put.log())
    })
    .await;
    said(&nodes, "--user root:pw user revoke ann app", 0).await;
    cable.mend();
    assert_exit(&put.exit(TIMEOUT).await, 5, &["may have taken effect"]);
}

#[tokio::test]
async fn password_login_works_without_a_quorum_and_a_wrong_password_is_reported() {
    let mut cluster = Cluster::start(2).await;
    let follower = cluster.follower().await;
    let nodes = addresses(&cluster);
    add_users(&nodes).await;
    let wrong = run(&nodes, "--user bob:pw status", b"").await;
    assert_fails(&wrong, 1, "login as \"bob\" failed");
    cluster.node_mut(follower).kill9();
    let status = said(&nodes, "--user root:pw status", 0).await;
    assert_contains!(status, "state machine: kv");
}

/// A node with a certificate of a CA of its own, which also signs those of its clients.
async fn with_own_ca(job: &Job) -> (Cluster, Ca) {
    let ca = Ca::new(job.folder.path());
    let [certificate, key] = node_files(job.folder.path());
    let flags = [
        format!("--tls-cert={}", certificate.display()),
        format!("--tls-key={}", key.display()),
        format!("--tls-ca={}", ca.file().display()),
        "--tls-clients=optional".to_owned(),
    ];
    let mut cluster = Cluster::empty(&flags.each_ref().map(String::as_str));
    let id = cluster.prepare();
    ca.issue(cluster.http_addr(id).ip());
    cluster.restart(id).await;
    (cluster, ca)
}

#[tokio::test]
async fn a_refused_certificate_makes_the_client_try_the_next_node_or_report_the_cause() {
    let (here, there) = (Job::new(), Job::new());
    let ((ours, ca), (foreign, foreign_ca)) = tokio::join!(with_own_ca(&here), with_own_ca(&there));
    add_users(&addresses(&ours)).await;
    let [ours, foreign] = [&ours, &foreign].map(|nodes| format!("https://{}", addresses(nodes)[0]));
    let path = |name| here.file(name).display().to_string();
    let both = [ca.file(), foreign_ca.file()].map(|file| fs::read(file).expect("a CA"));
    fs::write(path("both.crt"), both.concat()).expect("writes");
    let rkv = async |nodes: &str, trusted, [cert, key]: [String; 2], words: &[&str]| {
        fs::write(path("user.crt"), cert).expect("writes");
        fs::write(path("user.key"), key).expect("writes");
        let (trusted, cert, key) = (path(trusted), path("user.crt"), path("user.key"));
        let flags = [
            "-e", nodes, "--cacert", &trusted, "--cert", &cert, "--key", &key,
        ];
        run(&[], &[&flags, words].concat(), b"").await
    };
    let (put, unrepeatable) = (["put", "k", "1"], ["api", "PUT", "/keys/k", "-b", "1"]);
    for write in [&put[..], &unrepeatable] {
        // First the client rejects the foreign node's certificate, and then that node rejects the client's.
        for trusted in ["ca.crt", "both.crt"] {
            let nodes = format!("{foreign},{ours}");
            let done = rkv(&nodes, trusted, ca.certify("root", 1), write).await;
            assert!(done.status.success(), "{done:?}");
        }
        let expired = rkv(&ours, "ca.crt", ca.certify_expired("root"), write).await;
        assert_fails(&expired, 1, "user.crt has expired");
    }
    // The request must not run as the certificate's user.
    let words = ["--user", "ann:wrong", "put", "k", "2"];
    let wrong = rkv(&ours, "ca.crt", ca.certify("root", 1), &words).await;
    assert_fails(&wrong, 1, "login as \"ann\" failed");
}

#[tokio::test]
async fn a_write_is_refused_if_the_endpoints_belong_to_two_clusters() {
    let (one, other) = tokio::join!(Cluster::start(1), Cluster::start(1));
    // A client without credentials also gets the cluster id.
    add_users(&addresses(&other)).await;
    let nodes = [addresses(&one), addresses(&other)].concat();
    assert_fails(&run(&nodes, "put k 1", b"").await, 1, "two clusters");
    said(&nodes[..1], &["get", "k"], 3).await;
}
