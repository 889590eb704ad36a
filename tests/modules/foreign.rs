//! State machines in C and Python in a cluster. `host/rkvd/tests/wasm/counters` checks their results for
//! each command.

use std::time::{Duration, Instant};

use bytes::Bytes;
use reqwest::Method;
use rkv_guest_tools::{Language, counter};
use rkv_tests::wait::{check, until};
use rkv_tests::{Client, Cluster, assert_contains};

use crate::guests::{ModuleView, fsm, ready, upload};

/// Compiling the Python module, which has 18 MB, takes many seconds.
const COMPILE_TIMEOUT: Duration = Duration::from_secs(600);

async fn add(client: &Client, name: &str, amount: i64) -> String {
    let command = format!("add {name} {amount}");
    client
        .post("/fsm/apply", command)
        .await
        .expect(200)
        .text()
        .to_owned()
}

async fn list(client: &Client) -> String {
    client
        .post("/fsm/query", "list")
        .await
        .expect(200)
        .text()
        .to_owned()
}

async fn activate(client: &Client, module: &str, parameters: &str) {
    let target = format!("/fsm/activate?module={module}{parameters}");
    client.post(&target, "").await.expect(200);
}

/// Uploads a module that takes longer to compile than the request timeout. The node continues to
/// compile it, so a repeated upload succeeds.
pub(crate) async fn upload_large(cluster: &mut Cluster, bytes: Bytes) -> ModuleView {
    let client = cluster.leader_client().await;
    let view: ModuleView = until("the module is uploaded", COMPILE_TIMEOUT, async || {
        let sent = client.try_send(Method::POST, "/fsm/modules", bytes.clone());
        let answer = sent.await.map_err(|error| error.to_string())?;
        check([200, 201].contains(&answer.status), || answer.to_string())?;
        Ok(answer.json())
    })
    .await;
    ready(cluster, &view.module, COMPILE_TIMEOUT).await;
    view
}

#[tokio::test]
#[ignore = "needs the tools for C and Python"]
async fn the_state_of_a_c_module_survives_restarts_and_snapshots() {
    let module = counter(Language::C);
    let flags = ["--snapshot-entries", "50", "--keep-entries", "5"];
    let mut cluster = Cluster::start_with(3, &flags).await;
    let module = upload(&mut cluster, module.into()).await;
    let client = cluster.leader_client().await;
    activate(&client, &module, "&state=reset").await;
    let since = fsm(&client).await.active.since;

    assert_eq!(add(&client, "hits", 5).await, "5");
    assert_eq!(add(&client, "hits", -7).await, "-2");
    let refused = client.post("/fsm/apply", "add hits lots").await;
    let refused = refused.problem(422);
    assert_contains!(refused.detail, "code 1");
    for n in 1..=120 {
        assert_eq!(add(&client, "laps", 1).await, n.to_string());
    }
    client.wait_for_snapshot(since + 1).await;

    let restarted = cluster.follower().await;
    cluster.node_mut(restarted).kill9();
    assert_eq!(add(&client, "missed", 1).await, "1");
    cluster.restart(restarted).await;
    cluster.grow_to(4).await;
    for id in cluster.ids() {
        let client = cluster.client(id);
        assert_eq!(client.active_module().await, module, "node {id}");
        assert_eq!(
            list(&client).await,
            "hits -2\nlaps 120\nmissed 1\n",
            "node {id}"
        );
    }
    cluster.assert_equal_digests().await;
}

/// One node only, because each node compiles the module.
#[tokio::test]
#[ignore = "needs the tools for C and Python"]
async fn a_python_module_takes_over_the_state_of_a_c_module_and_back() {
    let (c, python) = (counter(Language::C), counter(Language::Python));
    let (mut cluster, client) = Cluster::single(&[]).await;
    let c = upload(&mut cluster, c.into()).await;
    let began = Instant::now();
    let python = upload_large(&mut cluster, python.into()).await.module;
    println!(
        "the module in Python is ready after {:.1?}",
        began.elapsed()
    );

    activate(&client, &c, "&state=reset").await;
    assert_eq!(add(&client, "kept", 5).await, "5");
    activate(&client, &python, &format!("&expect={c}")).await;
    assert_eq!(add(&client, "kept", 2).await, "7");
    let refused = client.post("/fsm/apply", "remove lost").await.problem(422);
    assert_contains!(refused.detail, "code 10");

    cluster.kill_and_restart(1).await;
    assert_eq!(client.active_module().await, python);
    assert_eq!(add(&client, "after", 1).await, "1");
    client.post("/fsm/rollback", "").await.expect(200);
    assert_eq!(client.active_module().await, c);
    assert_eq!(list(&client).await, "after 1\nkept 7\n");
}
