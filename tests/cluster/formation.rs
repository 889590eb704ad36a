//! A new cluster of listed nodes acknowledges no write before all of them vote.

use reqwest::Method;
use rkv_tests::NamedNodes;
use rkv_tests::command_line::said;
use rkv_tests::wait::{TIMEOUT, eventually};

const FLAGS: &[&str] = &["--request-timeout-ms", "2000"];

/// Three listed nodes, of which the third crashes when it has got its id.
async fn without_the_third() -> NamedNodes {
    let mut nodes = NamedNodes::new(3, FLAGS);
    nodes.node(3).spec_mut().failpoints = Some("enrolled-before-identity=return".to_owned());
    (1..=3).for_each(|position| nodes.start_node(position));
    nodes.node(3).exit(TIMEOUT).await;
    nodes.node(3).spec_mut().failpoints = None;
    nodes
}

/// Repeats a write until its refusal has this text. Panics if a write is acknowledged.
async fn is_refused(nodes: &NamedNodes, position: u64, text: &str) {
    let client = nodes.client(position);
    eventually("the write is refused", async || {
        let put = client
            .try_send(Method::POST, "/v3/kv/put", r#"{"key":"YQ=="}"#)
            .await?;
        assert_ne!(put.status, 200, "{put:?}");
        put.has_text(text)
    })
    .await;
}

async fn is_accepted(nodes: &NamedNodes, position: u64) {
    let client = nodes.client(position);
    eventually("the write is acknowledged", async || {
        // The key `a` with the value `b`.
        let body = r#"{"key":"YQ==","value":"Yg=="}"#;
        let put = client.try_send(Method::POST, "/v3/kv/put", body).await?;
        put.has_status(200)
    })
    .await;
}

/// The founder used to acknowledge writes while it was the only voter.
#[tokio::test]
async fn the_first_write_survives_the_loss_of_the_bootstrap_node() {
    let mut nodes = NamedNodes::new(3, &[]);
    (1..=3).for_each(|position| nodes.start_node(position));
    is_accepted(&nodes, 1).await;
    nodes.wipe(1);
    let client = nodes.client(2);
    eventually("the others serve the write", async || {
        let read = client
            .try_send(Method::POST, "/v3/kv/range", r#"{"key":"YQ=="}"#)
            .await?;
        read.has_text("Yg==")
    })
    .await;
}

#[tokio::test]
#[ignore = "needs much time"]
async fn writes_are_refused_until_all_initial_members_join_even_after_a_restart_or_election() {
    let mut nodes = without_the_third().await;
    is_refused(&nodes, 2, "It waits for n3:").await;
    nodes.node(1).kill9();
    nodes.start_node(1);
    is_refused(&nodes, 1, "It waits for n3:").await;
    let first = [nodes.node(1).spec().http_addr];
    let members = nodes.client(1).servers().await;
    let second = members
        .iter()
        .find(|member| member.name.as_deref() == Some("n2"));
    let second = second.expect("a member").id.to_string();
    said(&first, &["leader", &second], 0).await;
    is_refused(&nodes, 1, "It waits for n3:").await;
    nodes.start_node(3);
    is_accepted(&nodes, 1).await;
}

#[tokio::test]
#[ignore = "needs much time"]
async fn removing_the_missing_node_from_the_initial_member_list_unblocks_writes_permanently() {
    let mut nodes = without_the_third().await;
    is_refused(&nodes, 1, "It waits for n3:").await;
    for position in 1..=2 {
        let node = nodes.node(position);
        node.kill9();
        let list = node.spec_mut().flags.last_mut().expect("the list");
        list.truncate(list.find(",n3=").expect("the third node"));
        node.start();
    }
    is_accepted(&nodes, 1).await;
    for position in 1..=2 {
        nodes.node(position).kill9();
        nodes.start_node(position);
    }
    is_accepted(&nodes, 1).await;
}

#[tokio::test]
#[ignore = "needs much time"]
async fn a_single_node_waits_for_newly_listed_members_only_after_a_restore_from_backup() {
    let mut nodes = NamedNodes::new(1, FLAGS);
    nodes.start_node(1);
    is_accepted(&nodes, 1).await;
    let second = nodes.prepare();
    nodes.node(1).kill9();
    nodes.start_node(1);
    is_accepted(&nodes, 1).await;

    let backup = nodes.cluster.folder().join("backup.rkv");
    let first = [nodes.node(1).spec().http_addr];
    said(&first, &["backup", backup.to_str().expect("a path")], 0).await;
    nodes.wipe(1);
    nodes.cluster.restore(1, &backup).await;
    nodes.start_node(1);
    is_refused(&nodes, 1, "It waits for n2:").await;
    nodes.start_node(second);
    is_accepted(&nodes, 1).await;
}
