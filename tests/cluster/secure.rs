//! Clusters with certificates of their own.

use std::fs;
use std::net::IpAddr;
use std::os::unix::fs::PermissionsExt;
use std::process::{Command, Stdio};
use std::time::Duration;

use rkv_client::{Client, Error};
use rkv_tests::wait::{TIMEOUT, check, eventually};
use rkv_tests::{
    Capture, Cluster, HandshakeReply, NodeSpec, RaftHello, RaftSocket, assert_contains, output_of,
    require_program, run_program,
};
use serde_json::Value;

/// A client of all nodes as root, with the files of the first node.
pub(crate) fn root(cluster: &Cluster) -> Client {
    let files = cluster.data_dir(1).join("client");
    let read = |name| fs::read(files.join(name)).expect("a file for clients");
    let nodes = cluster.ids().into_iter();
    let nodes = nodes.map(|id| format!("https://{}", cluster.http_addr(id)));
    let client = Client::new(nodes, Duration::from_secs(30)).expect("addresses");
    let client = client.with_ca(&read("ca.crt")).expect("a CA");
    let client = client.with_certificate(&read("root.crt"), &read("root.key"));
    client.expect("a certificate")
}

/// A client of one node that trusts the cluster's CA, and has no credentials.
pub(crate) fn stranger(cluster: &Cluster, id: u64) -> Client {
    let authority = fs::read(cluster.data_dir(1).join("client/ca.crt")).expect("the CA");
    let client = Client::connect(&format!("https://{}", cluster.http_addr(id)));
    let client = client.expect("an address");
    client.with_ca(&authority).expect("a CA")
}

pub(crate) async fn voters(client: &Client, count: usize) -> Result<(), String> {
    let members = client.members().await.map_err(|error| error.to_string())?;
    let voters = members.iter().filter(|member| member.role == "voter");
    check(voters.count() == count, || format!("{members:?}"))
}

/// Checks that a node refuses a peer connection without TLS.
async fn refuses_strangers(cluster: &Cluster, id: u64) -> Result<(), String> {
    let address = cluster.raft_addr(id);
    let mut socket = RaftSocket::open(address.ip(), address).await;
    let reply = socket.handshake(&RaftHello::to(id), TIMEOUT).await;
    check(matches!(reply, Ok(HandshakeReply::Refused)), || {
        format!("{reply:?}")
    })
}

/// Starts the first node, and then lets others join by invitations.
pub(crate) async fn secure(size: u64) -> Cluster {
    grow(Cluster::empty(&[]), size).await
}

/// The same with the flags of `cluster`.
pub(crate) async fn grow(mut cluster: Cluster, size: u64) -> Cluster {
    let first = cluster.prepare();
    cluster
        .node_mut(first)
        .spec_mut()
        .flags
        .push("--secure".to_owned());
    start(&mut cluster, first).await;
    for _ in 2..=size {
        add_node(&mut cluster).await;
    }
    cluster
}

/// Starts a node, and waits until it is ready. The harness cannot ask it more without TLS.
pub(crate) async fn start(cluster: &mut Cluster, id: u64) {
    cluster.node_mut(id).start();
    cluster.client(id).wait_for("/readyz").await;
}

/// Prepares a node that joins by this invitation.
pub(crate) fn invited(cluster: &mut Cluster, invitation: &str) -> u64 {
    let id = cluster.prepare();
    let spec = cluster.node_mut(id).spec_mut();
    spec.join.clear();
    spec.flags.extend(["--join", invitation].map(str::to_owned));
    id
}

pub(crate) async fn add_node(cluster: &mut Cluster) {
    let client = root(cluster);
    let id = invited(cluster, &client.invite_node().await.expect("an invitation"));
    cluster.node_mut(id).start();
    let count = cluster.ids().len();
    eventually("the node votes", async || voters(&client, count).await).await;
}

/// The certificate of a user and its key.
pub(crate) async fn certify(root: &Client, user: &str) -> [Vec<u8>; 2] {
    let target = format!("/users/{user}/certificate");
    let answer = root.api("POST", &target, Vec::new()).await;
    let answer: Value = serde_json::from_slice(&answer.expect("a certificate").body).expect("JSON");
    ["certificate", "key"].map(|part| answer[part].as_str().expect("PEM").into())
}

#[tokio::test]
async fn the_secure_flag_creates_a_cluster_with_certificates_and_users() {
    let mut cluster = secure(3).await;
    let client = root(&cluster);
    client.put("private", "1").await.expect("a write");

    eventually("strangers are refused", async || {
        refuses_strangers(&cluster, 2).await
    })
    .await;

    // Neither without credentials nor without TLS.
    let stranger = stranger(&cluster, 3);
    let refused = stranger.get("private").await;
    assert!(
        matches!(&refused, Err(Error::Refused { problem, .. }) if problem.code == "unauthenticated"),
        "{refused:?}"
    );
    let plain = cluster.client(3).get("/keys/private").await;
    assert_eq!(plain.problem(400).code, "tls_required");
    let members = client
        .api("POST", "/v3/cluster/member/list", "{}")
        .await
        .expect("a list");
    let members: Value = serde_json::from_slice(&members.body).expect("JSON");
    let peer = format!("https://{}", cluster.raft_addr(1));
    assert_eq!(members["members"][0]["peerURLs"][0], peer);
    // The password works, too, and nothing turns authentication off.
    let password = fs::read_to_string(cluster.data_dir(1).join("client/root.password"));
    let by_password = stranger.with_password("root", password.expect("a password"));
    assert!(by_password.get("private").await.expect("a read").is_some());
    assert!(
        client
            .api("PUT", "/auth?enabled=false", Vec::new())
            .await
            .is_err()
    );

    // A restart of all nodes at once: they know each other before they know the log.
    cluster.kill_and_start_all();
    eventually("the value is back", async || {
        let value = client.get("private").await;
        let value = value.map_err(|error| error.to_string())?;
        check(value.is_some(), || "there is none".to_owned())
    })
    .await;
}

#[tokio::test]
async fn the_recovery_advice_after_quorum_loss_uses_https_endpoints() {
    let mut cluster = secure(2).await;
    let silent = cluster.http_addr(2);
    cluster.kill_together(&[2]);
    let client = root(&cluster);
    let stats = client.api("GET", "/stats?scope=cluster", Vec::new()).await;
    let stats: Value = serde_json::from_slice(&stats.expect("a status").body).expect("JSON");
    let command = format!("rkv --endpoints https://{silent} status");
    assert_eq!(stats["no_majority"]["steps"][0]["command"], command);
}

#[tokio::test]
#[ignore = "needs root"]
async fn keys_values_and_passwords_are_not_sent_in_plaintext() {
    let cluster = secure(3).await;
    let client = root(&cluster);
    let [key, value, password, path] = [(); 4].map(|()| format!("{:032x}", fastrand::u128(..)));
    let IpAddr::V4(address) = cluster.http_addr(1).ip() else {
        panic!("the harness uses IPv4");
    };
    let capture = Capture::start(address);
    client.put(&key, value.as_str()).await.expect("a write");
    assert!(client.get(&key).await.expect("a read").is_some());
    let user = format!("/users/{key}");
    let added = client.api("POST", &user, password.clone()).await;
    added.expect("a user");
    let login = client.with_password(key.as_str(), password.as_str());
    assert!(login.get(&key).await.is_err());
    // Health is open: this shows that the search works.
    cluster
        .client(1)
        .get(&format!("/livez?exclude={path}"))
        .await;
    assert_eq!(capture.find(&[&key, &value, &password, &path]), [path]);
}

#[tokio::test]
async fn reset_root_on_a_members_data_directory_replaces_the_root_password() {
    let mut cluster = secure(1).await;
    cluster.node_mut(1).stop().await;
    let mut tool = NodeSpec::bare_command();
    tool.arg("reset-root")
        .arg("--data-dir")
        .arg(cluster.data_dir(1));
    let printed = run_program(tool).await;
    let password = printed
        .lines()
        .find_map(|line| line.strip_prefix("password "));
    let password = password.expect("a password").trim();
    cluster.node_mut(1).start();

    let client = stranger(&cluster, 1).with_password("root", password);
    eventually("the password is valid", async || {
        let read = client.get("a").await;
        read.map(drop).map_err(|error| error.to_string())
    })
    .await;
    let old = fs::read_to_string(cluster.data_dir(1).join("client/root.password"));
    let old = client.with_password("root", old.expect("a password"));
    assert!(old.get("a").await.is_err());
}

#[tokio::test]
#[ignore = "needs openssl"]
async fn a_client_certificate_is_rejected_on_the_raft_port() {
    let cluster = secure(2).await;
    eventually("strangers are refused", async || {
        refuses_strangers(&cluster, 2).await
    })
    .await;
    let files = cluster.data_dir(1).join("client");
    let openssl = require_program("openssl", "hack/setup.sh --all");
    let mut client = Command::new(openssl);
    let address = cluster.raft_addr(2).to_string();
    client.args(["s_client", "-ign_eof", "-connect", &address, "-cert"]);
    client.arg(files.join("root.crt")).arg("-key");
    client.arg(files.join("root.key")).stdin(Stdio::null());
    let output = output_of(client).await;
    let said = String::from_utf8_lossy(&output.stderr);
    assert_contains!(said, "alert");
}

#[tokio::test]
async fn a_running_cluster_switches_to_tls_without_an_outage() {
    let mut cluster = Cluster::start(3).await;
    let nodes = cluster.ids().into_iter();
    let nodes = nodes.map(|id| cluster.http_addr(id).to_string());
    let client = Client::new(nodes, Duration::from_secs(30)).expect("addresses");
    for id in cluster.ids() {
        cluster.node_mut(id).stop().await;
        let flags = ["--secure", "--insecure", "--tls-clients", "optional"].map(str::to_owned);
        cluster.node_mut(id).spec_mut().flags.extend(flags);
        cluster.node_mut(id).start();
        eventually("the node is ready", async || {
            // A write that fails ends the test.
            client.add("writes", 1).await.expect("a write");
            cluster.client(id).passes("/readyz").await
        })
        .await;
    }
    for id in cluster.ids() {
        eventually(
            "the node accepts only nodes with certificates",
            async || {
                client.add("writes", 1).await.expect("a write");
                refuses_strangers(&cluster, id).await
            },
        )
        .await;
    }
    // Clients have no users yet.
    assert!(client.get("writes").await.expect("a read").is_some());
}

#[tokio::test]
async fn a_member_of_a_secure_cluster_requires_tls_even_without_tls_flags() {
    let mut cluster = secure(1).await;
    let file = cluster.folder().join("invitation");
    let invitation = root(&cluster).invite_node().await.expect("an invitation");
    fs::write(&file, format!("\u{feff}{invitation}\r\n")).expect("writes");
    let id = cluster.prepare();
    let spec = cluster.node_mut(id).spec_mut();
    spec.join.clear();
    spec.flags = vec![format!("--join-token-file={}", file.display())];
    start(&mut cluster, id).await;
    let expect_tls = async |cluster: &Cluster| {
        for id in cluster.ids() {
            let plain = cluster.client(id).get("/keys/a").await;
            assert_eq!(plain.problem(400).code, "tls_required", "node {id}");
        }
        root(cluster).put("a", "1").await.expect("a write");
    };
    expect_tls(&cluster).await;

    cluster.kill_together(&[1, 2]);
    for id in [1, 2] {
        cluster.node_mut(id).spec_mut().flags.clear();
        cluster.node_mut(id).start();
    }
    cluster.client(2).wait_for("/readyz").await;
    expect_tls(&cluster).await;

    cluster.node_mut(2).spec_mut().flags = vec!["--tls-clients=optional".to_owned()];
    cluster.node_mut(2).kill9();
    start(&mut cluster, 2).await;
    eventually("the node tells that it protects less", async || {
        cluster
            .client(2)
            .get("/readyz")
            .await
            .has_text("also serves clients without TLS")
    })
    .await;
}

#[tokio::test]
async fn a_secure_node_logs_how_to_invite_nodes_and_restricts_its_data_files_to_their_owner() {
    let mut cluster = secure(1).await;
    cluster
        .node(1)
        .wait_for_log(r#"--join "$(rkv node invite)""#)
        .await;
    let dir = cluster.data_dir(1);
    let expect_private = || {
        let mut folders = vec![dir.clone()];
        while let Some(folder) = folders.pop() {
            for path in fs::read_dir(folder)
                .expect("a folder")
                .map(|entry| entry.expect("an entry").path())
            {
                // The harness fills the cache, and files come and go.
                let Some(found) = path.metadata().ok().filter(|_| !path.ends_with("cache")) else {
                    continue;
                };
                assert_eq!(found.permissions().mode() & 0o077, 0, "{}", path.display());
                folders.extend(found.is_dir().then_some(path));
            }
        }
    };
    expect_private();
    // As a copy may have them.
    for name in ["node.redb", "log.wal"] {
        fs::set_permissions(dir.join(name), fs::Permissions::from_mode(0o644)).expect("a mode");
    }
    cluster.node_mut(1).kill9();
    start(&mut cluster, 1).await;
    expect_private();
}

#[tokio::test]
async fn a_certificate_is_rejected_after_revocation_or_deletion_of_its_user() {
    let mut cluster = secure(2).await;
    let admin = root(&cluster);
    let send = async |method, target| {
        admin
            .api(method, target, Vec::new())
            .await
            .expect("it is done")
    };
    let new_ann = async || {
        let [certificate, key] = certify(&admin, "ann").await;
        let ann = admin
            .with_certificate(&certificate, &key)
            .expect("a certificate");
        ann.put("a", "1").await.expect("a write");
        ann
    };
    let expect_ended = async |client: &Client| {
        for refused in [
            client.get("a").await.err(),
            client.put("a", "2").await.err(),
        ] {
            assert_eq!(
                refused.expect("a refusal").code(),
                Some("certificate_revoked")
            );
        }
    };
    send("POST", "/users/ann").await;
    send("PUT", "/users/ann/roles/root").await;
    let first = new_ann().await;
    send("DELETE", "/users/ann").await;
    send("POST", "/users/ann").await;
    send("PUT", "/users/ann/roles/root").await;
    expect_ended(&first).await;
    let second = new_ann().await;
    send("DELETE", "/users/ann/certificate").await;
    expect_ended(&second).await;
    let third = new_ann().await;

    send("DELETE", "/users/root/certificate").await;
    cluster.kill_together(&[1, 2]);
    cluster.start_each(&[1, 2]);
    eventually("root's files are new", async || {
        cluster.client(1).passes("/readyz").await?;
        root(&cluster)
            .get("a")
            .await
            .map_err(|error| error.to_string())
    })
    .await;
    for client in [&first, &second, &admin] {
        expect_ended(client).await;
    }
    third.put("a", "3").await.expect("a write");
}
