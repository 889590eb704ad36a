//! How nodes join a cluster with certificates of its own.

use std::fs;

use rkv_tests::wait::{TIMEOUT, check, eventually};
use rkv_tests::{Cluster, assert_contains, command_line};

use crate::secure::{add_node, grow, invited, root, secure, stranger, voters};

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
        let id = invited(&mut cluster, join);
        cluster.node_mut(id).start();
        if reason.is_empty() {
            eventually("the node votes", async || voters(&client, 2).await).await;
            continue;
        }
        let exit = cluster.node_mut(id).exit(TIMEOUT).await;
        assert_contains!(exit.log, reason);
    }
}

/// As containers do that start together.
#[tokio::test]
async fn invitations_can_be_asked_for_while_the_first_node_starts() {
    let mut cluster = Cluster::empty(&["--secure"]);
    let first = cluster.prepare();
    let files = cluster.data_dir(first).join("client");
    let invited = cluster.folder().join("invited");
    let mut rkv = command_line::command(&[], "--timeout 1m node invite");
    rkv.arg(&invited)
        .env(
            "RKV_ENDPOINTS",
            format!("https://{}", cluster.http_addr(first)),
        )
        .env("RKV_CACERT", files.join("ca.crt"))
        .env("RKV_CERT", files.join("root.crt"))
        .env("RKV_KEY", files.join("root.key"));
    let mut rkv = rkv.spawn().expect("rkv starts");
    cluster.node_mut(first).start();
    eventually("rkv has ended", async || {
        let ended = rkv.try_wait().map_err(|error| error.to_string())?;
        check(ended.ok_or("running")?.success(), || format!("{ended:?}"))
    })
    .await;
    let invitation = fs::read_to_string(&invited).expect("an invitation");
    assert_eq!(invitation.split('/').count(), 3, "{invitation}");
}

#[tokio::test]
async fn a_join_invitation_is_not_used_up_by_a_duplicate_node_id_and_its_node_can_retry() {
    let cluster = secure(1).await;
    let client = root(&cluster);
    let invitation = client.invite_node().await.expect("an invitation");
    let secret = invitation.rsplit('/').next().expect("a secret");
    let claim = async |id, instance| {
        client
            .claim_invitation(secret.to_owned(), id, instance)
            .await
    };
    let refused = claim(1, 7)
        .await
        .expect_err("node 1 is a member")
        .to_string();
    assert_contains!(refused, "new --id");
    let answer = claim(2, 7).await.expect("the keys");
    assert_eq!(claim(2, 7).await.expect("the keys again"), answer);
    for refused in [claim(2, 8).await, claim(3, 7).await] {
        assert_eq!(refused.expect_err("it is used").code(), Some("invitation"));
    }
}

#[tokio::test]
async fn an_invited_node_can_join_a_cluster_that_requires_client_certificates() {
    let mut cluster = grow(Cluster::empty(&["--tls-clients", "certified"]), 1).await;
    let files = cluster.data_dir(1).join("client");

    let password = fs::read_to_string(files.join("root.password")).expect("a password");
    let stranger = stranger(&cluster, 1).with_password("root", password);
    let stranger = stranger.single_round();
    assert!(stranger.get("a").await.is_err());
    add_node(&mut cluster).await;
    // The handshake is open now, and nothing else.
    root(&cluster).invite_node().await.expect("an invitation");
    let refused = stranger.get("a").await.expect_err("it has no certificate");
    assert_contains!(refused.to_string(), "show a certificate");
}
