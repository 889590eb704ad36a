//! TLS for clients, with certificates supplied by the operator.

use std::process::Command;
use std::time::Duration;

use reqwest::Method;
use rkv_client::{Client, Error};
use rkv_tests::wait::{check, eventually};
use rkv_tests::{Ca, Cluster, require_program, run_program};
use tempfile::TempDir;

/// Nodes with a certificate that serve clients with and without TLS.
async fn cluster(size: u64) -> (Cluster, TempDir, Ca) {
    let folder = tempfile::tempdir().expect("a folder");
    let ca = Ca::new(folder.path());
    let flags = ca.flags("tls");
    let mut flags: Vec<&str> = flags.iter().map(String::as_str).collect();
    flags.extend(["--tls-clients", "optional"]);
    let mut cluster = Cluster::empty(&flags);
    let first = cluster.prepare();
    ca.issue(cluster.http_addr(first).ip());
    cluster.restart(first).await;
    cluster.grow_to(size).await;
    (cluster, folder, ca)
}

fn require_tls(cluster: &mut Cluster, id: u64) {
    let flags = &mut cluster.node_mut(id).spec_mut().flags;
    let mode = flags.iter_mut().find(|flag| *flag == "optional");
    *mode.expect("a mode") = "required".to_owned();
}

fn client(cluster: &Cluster, ca: &Ca) -> Client {
    let ids = cluster.ids().into_iter();
    let nodes = ids.map(|id| format!("https://{}", cluster.http_addr(id)));
    let trusted = std::fs::read(ca.file()).expect("the CA");
    let client = Client::new(nodes, Duration::from_secs(30)).expect("addresses");
    client.with_ca(&trusted).expect("a CA")
}

#[tokio::test]
async fn a_cluster_changes_over_to_tls_without_an_outage() {
    let (mut cluster, _folder, ca) = cluster(3).await;
    let client = client(&cluster, &ca);
    let mut writes = 0;
    for id in cluster.ids() {
        cluster.node_mut(id).stop().await;
        require_tls(&mut cluster, id);
        cluster.node_mut(id).start();
        eventually("the node is ready, and says so without TLS", async || {
            // A write that fails ends the test.
            writes = client.add("writes", 1).await.expect("a write");
            cluster.client(id).passes("/readyz").await
        })
        .await;
    }
    assert_eq!(
        client
            .get("writes")
            .await
            .expect("a read")
            .map(|pair| pair.value),
        Some(writes.to_string().into_bytes())
    );

    let node = cluster.client(1);
    for (method, path) in [
        (Method::GET, "/keys/writes"),
        (Method::POST, "/login"),
        (Method::GET, "/stats"),
        (Method::GET, "/nothing"),
    ] {
        let answer = node.send(method, path, "").await;
        assert_eq!(answer.problem(400).code, "tls_required", "{path}");
    }
    let without_ca = Client::connect(&format!("https://{}", cluster.http_addr(1)));
    let without_ca = without_ca.expect("an address").single_round();
    let refused = without_ca.get("writes").await;
    assert!(
        matches!(&refused, Err(Error::Unavailable { reason, .. }) if reason.contains("UnknownIssuer")),
        "{refused:?}"
    );
    cluster.node(1).wait_for_log("a TLS handshake failed").await;

    // A new node can join members that require TLS.
    let id = cluster.prepare();
    require_tls(&mut cluster, id);
    let spec = cluster.node_mut(id).spec_mut();
    let members = std::mem::take(&mut spec.join);
    let joins = members
        .iter()
        .map(|member| format!("--join=https://{member}"));
    spec.flags.extend(joins);
    cluster.node_mut(id).start();
    eventually("the node votes", async || {
        let members = client.members().await.map_err(|error| error.to_string())?;
        let voters = members.iter().filter(|member| member.role == "voter");
        check(voters.count() == 4, || format!("{members:?}"))
    })
    .await;
}

#[tokio::test]
async fn a_redirect_to_the_leader_uses_https() {
    let curl = require_program("curl", "hack/setup.sh");
    let (mut cluster, _folder, ca) = cluster(3).await;
    let follower = cluster.follower().await;
    let url = format!("https://{}/keys/a?val=1", cluster.http_addr(follower));
    let mut command = Command::new(curl);
    command.arg("--cacert").arg(ca.file());
    command.args([
        "-sS",
        "-X",
        "POST",
        "-w",
        "%{http_version} %{redirect_url}",
        "-o",
        "/dev/null",
        &url,
    ]);
    let leader = cluster.leader().await;
    let leader = cluster.http_addr(leader);
    let printed = run_program(command).await;
    assert_eq!(printed, format!("2 https://{leader}/keys/a?val=1"));
}

#[tokio::test]
async fn a_new_certificate_is_used_without_a_restart() {
    let (cluster, folder, first) = cluster(1).await;
    let address = cluster.http_addr(1).ip();
    let mut trusted = std::fs::read(first.file()).expect("the CA");
    let second = Ca::new(folder.path());
    trusted.extend(std::fs::read(second.file()).expect("the CA"));
    second.issue(address);
    let is_used = eventually("the certificate of the new CA is used", async || {
        // A new client, so that no earlier connection is reused.
        let asked = client(&cluster, &second).single_round().get("a").await;
        asked.map(drop).map_err(|error| error.to_string())
    });
    let writes = async {
        loop {
            // A new connection for each write.
            let client = client(&cluster, &first).with_ca(&trusted);
            let client = client.expect("two CAs").single_round();
            client.put("a", "1").await.expect("a write meanwhile");
        }
    };
    tokio::select! {
        () = is_used => {}
        () = writes => {}
    }
}

/// etcd's GHSA-3wh4-j44w-pg92.
#[tokio::test]
async fn a_revoked_certificate_is_refused() {
    let (cluster, _folder, ca) = cluster(1).await;
    let client = client(&cluster, &ca).single_round();
    let user = |serial| {
        let [certificate, key] = ca.certify("root", serial);
        let client = client.with_certificate(certificate.as_bytes(), key.as_bytes());
        client.expect("a certificate")
    };
    let connected = user(2);
    assert!(connected.put("a", "1").await.is_ok());
    ca.revoke(2);
    eventually("the list is read", async || {
        let read = user(2).get("a").await;
        check(read.is_err(), || format!("{read:?}"))
    })
    .await;
    assert!(connected.put("a", "2").await.is_err(), "an open connection");
    assert!(user(1).get("a").await.expect("a read").is_some());
}
