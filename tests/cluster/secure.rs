//! Clusters with certificates of their own.

use std::fs;
use std::net::IpAddr;
use std::process::{Command, Stdio};
use std::time::Duration;

use rkv_client::{Client, Error};
use rkv_tests::wait::{TIMEOUT, check, until};
use rkv_tests::{
    Capture, Cluster, HandshakeReply, NodeSpec, RaftHello, RaftSocket, command_line,
    require_program, run_program,
};

/// A client of all nodes as root, with the files of the first node.
fn root(cluster: &Cluster) -> Client {
    let files = cluster.data_dir(1).join("client");
    let read = |name| fs::read(files.join(name)).expect("a file for clients");
    let nodes = cluster.ids().into_iter();
    let nodes = nodes.map(|id| format!("https://{}", cluster.node(id).spec().http_addr));
    let client = Client::new(nodes, Duration::from_secs(30)).expect("addresses");
    let client = client.with_ca(&read("ca.crt")).expect("a CA");
    let client = client.with_certificate(&read("root.crt"), &read("root.key"));
    client.expect("a certificate")
}

async fn voters(client: &Client, count: usize) -> Result<(), String> {
    let members = client.members().await.map_err(|error| error.to_string())?;
    let voters = members.iter().filter(|member| member.role == "voter");
    check(voters.count() == count, || format!("{members:?}"))
}

/// Checks that a node refuses a peer connection without TLS.
async fn refuses_strangers(cluster: &Cluster, id: u64) -> Result<(), String> {
    let address = cluster.node(id).spec().raft_addr;
    let mut socket = RaftSocket::open(address.ip(), address).await;
    let reply = socket.handshake(&RaftHello::to(id), TIMEOUT).await;
    check(matches!(reply, Ok(HandshakeReply::Refused)), || {
        format!("{reply:?}")
    })
}

/// Starts the first node, and then lets others join by invitations.
async fn secure(size: u64) -> Cluster {
    let mut cluster = Cluster::empty(&[]);
    let first = cluster.prepare();
    cluster.node_mut(first).spec_mut().flags = vec!["--secure".to_owned()];
    cluster.node_mut(first).start();
    let mut invitation = String::new();
    until("the first node prints an invitation", TIMEOUT, async || {
        let log = cluster.node(first).log();
        let line = log.lines().find_map(|line| line.split_once("--join "));
        invitation = line.ok_or(&log)?.1.trim().to_owned();
        Ok(())
    })
    .await;
    for voting in 2..=size {
        let id = cluster.prepare();
        let spec = cluster.node_mut(id).spec_mut();
        spec.join.clear();
        spec.flags = vec!["--join".to_owned(), invitation.clone()];
        cluster.node_mut(id).start();
        let client = root(&cluster);
        until("the node votes", TIMEOUT, async || {
            voters(&client, usize::try_from(voting).expect("few")).await
        })
        .await;
        invitation = client.invite_node().await.expect("an invitation");
    }
    cluster
}

#[tokio::test]
async fn one_flag_makes_a_cluster_with_certificates_and_users() {
    let mut cluster = secure(3).await;
    let client = root(&cluster);
    client.put("private", "1").await.expect("a write");

    // Neither without credentials nor without TLS.
    let address = cluster.node(3).spec().http_addr;
    let authority = fs::read(cluster.data_dir(1).join("client/ca.crt")).expect("the CA");
    let stranger = Client::connect(&format!("https://{address}")).expect("an address");
    let stranger = stranger.with_ca(&authority).expect("a CA");
    let refused = stranger.get("private").await;
    assert!(
        matches!(&refused, Err(Error::Refused { problem, .. }) if problem.code == "unauthenticated"),
        "{refused:?}"
    );
    let plain = cluster.client(3).get("/keys/private").await;
    assert_eq!(plain.problem(400).code, "tls_required");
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
    let ids = cluster.ids();
    cluster.kill_together(&ids);
    for id in ids {
        cluster.node_mut(id).start();
    }
    until("the value is back", TIMEOUT, async || {
        let value = client.get("private").await;
        let value = value.map_err(|error| error.to_string())?;
        check(value.is_some(), || "there is none".to_owned())
    })
    .await;
}

#[tokio::test]
#[ignore = "needs root"]
async fn nothing_readable_is_on_the_wire() {
    let cluster = secure(3).await;
    let client = root(&cluster);
    let [key, value, password, path] = [(); 4].map(|()| format!("{:032x}", fastrand::u128(..)));
    let IpAddr::V4(address) = cluster.node(1).spec().http_addr.ip() else {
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
async fn root_gets_a_new_password_with_the_data_directory_of_a_member() {
    let mut cluster = secure(1).await;
    let address = cluster.node(1).spec().http_addr;
    cluster.node_mut(1).terminate();
    cluster.node_mut(1).exit(TIMEOUT).await;
    let mut tool = NodeSpec::bare_command();
    tool.arg("reset-root")
        .arg("--data-dir")
        .arg(cluster.data_dir(1));
    let printed = run_program(tool).await;
    let password = printed
        .lines()
        .find_map(|line| line.strip_prefix("password"));
    let password = password.expect("a password").trim();
    cluster.node_mut(1).start();
    let authority = fs::read(cluster.data_dir(1).join("client/ca.crt")).expect("the CA");
    let client = Client::connect(&format!("https://{address}")).expect("an address");
    let client = client.with_ca(&authority).expect("a CA");
    let client = client.with_password("root", password);
    until("the password is valid", TIMEOUT, async || {
        let read = client.get("a").await;
        read.map(drop).map_err(|error| error.to_string())
    })
    .await;
    let old = fs::read_to_string(cluster.data_dir(1).join("client/root.password"));
    let old = client.with_password("root", old.expect("a password"));
    assert!(old.get("a").await.is_err());
}

#[tokio::test]
async fn only_nodes_of_the_cluster_reach_the_port_for_nodes() {
    let cluster = secure(2).await;
    until("strangers are refused", TIMEOUT, async || {
        refuses_strangers(&cluster, 2).await
    })
    .await;
}

#[tokio::test]
#[ignore = "needs openssl"]
async fn the_certificate_of_a_client_does_not_open_the_port_for_nodes() {
    let cluster = secure(2).await;
    until("strangers are refused", TIMEOUT, async || {
        refuses_strangers(&cluster, 2).await
    })
    .await;
    let files = cluster.data_dir(1).join("client");
    let openssl = require_program("openssl", "hack/setup.sh --all");
    let mut client = Command::new(openssl);
    let address = cluster.node(2).spec().raft_addr.to_string();
    client.args(["s_client", "-ign_eof", "-connect", &address, "-cert"]);
    client.arg(files.join("root.crt")).arg("-key");
    client.arg(files.join("root.key")).stdin(Stdio::null());
    let output = tokio::task::spawn_blocking(move || client.output()).await;
    let output = output.expect("a thread").expect("it starts");
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(said.contains("alert"), "{said}");
}

#[tokio::test]
async fn an_invitation_is_valid_once_and_for_one_cluster() {
    let mut cluster = secure(1).await;
    let client = root(&cluster);
    let invitation = client.invite_node().await.expect("an invitation");
    let parts: Vec<&str> = invitation.split('/').collect();
    let [address, fingerprint, secret] = parts[..] else {
        panic!("{invitation} has other parts");
    };
    let other = format!("{address}/{secret}/{fingerprint}");
    for (join, reason) in [
        (&other, "fingerprint"),
        (&invitation, ""),
        (&invitation, "was used"),
    ] {
        let id = cluster.prepare();
        let spec = cluster.node_mut(id).spec_mut();
        spec.join.clear();
        spec.flags = vec!["--join".to_owned(), join.clone()];
        cluster.node_mut(id).start();
        if reason.is_empty() {
            until("the node votes", TIMEOUT, async || voters(&client, 2).await).await;
            continue;
        }
        let exit = cluster.node_mut(id).exit(TIMEOUT).await;
        assert!(exit.log.contains(reason), "{}", exit.log);
    }
}

#[tokio::test]
async fn a_running_cluster_changes_over_without_an_outage() {
    let mut cluster = Cluster::start(3).await;
    let nodes = cluster.ids().into_iter();
    let nodes = nodes.map(|id| cluster.node(id).spec().http_addr.to_string());
    let client = Client::new(nodes, Duration::from_secs(30)).expect("addresses");
    for id in cluster.ids() {
        cluster.node_mut(id).terminate();
        cluster.node_mut(id).exit(TIMEOUT).await;
        let flags = ["--secure", "--tls-clients", "optional"].map(str::to_owned);
        cluster.node_mut(id).spec_mut().flags.extend(flags);
        cluster.node_mut(id).start();
        until("the node is ready", TIMEOUT, async || {
            // A write that fails ends the test.
            client.add("writes", 1).await.expect("a write");
            cluster.client(id).passes("/readyz").await
        })
        .await;
    }
    for id in cluster.ids() {
        until(
            "the node accepts only nodes with certificates",
            TIMEOUT,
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

/// As containers do that start together.
#[tokio::test]
async fn invitations_can_be_asked_for_while_the_first_node_starts() {
    let mut cluster = Cluster::empty(&["--secure"]);
    let first = cluster.prepare();
    let files = cluster.data_dir(first).join("client");
    let invited = cluster.folder().join("invited");
    let mut rkv = command_line::command(&[], &["--timeout", "1m", "node", "invite"]);
    rkv.arg(&invited)
        .env(
            "RKV_ENDPOINTS",
            format!("https://{}", cluster.node(first).spec().http_addr),
        )
        .env("RKV_CACERT", files.join("ca.crt"))
        .env("RKV_CERT", files.join("root.crt"))
        .env("RKV_KEY", files.join("root.key"));
    let mut rkv = rkv.spawn().expect("rkv starts");
    cluster.node_mut(first).start();
    until("rkv has ended", TIMEOUT, async || {
        let ended = rkv.try_wait().map_err(|error| error.to_string())?;
        check(ended.ok_or("running")?.success(), || format!("{ended:?}"))
    })
    .await;
    let invitation = fs::read_to_string(&invited).expect("an invitation");
    assert_eq!(invitation.split('/').count(), 3, "{invitation}");
}
