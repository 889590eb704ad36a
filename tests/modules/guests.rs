//! Builds and uploads the components for these tests.

use std::time::Duration;

use bytes::Bytes;
use rkv_tests::wait::{TIMEOUT, check, until};
use rkv_tests::{Client, Cluster, guest};
use serde::Deserialize;

/// `tests/guests/quota-memory`, a memory machine whose state is compatible with the bundled store in both directions.
pub(crate) fn quota() -> Bytes {
    guest("rkv-quota-memory")
}

/// `fsm-guest/examples/ledger`, whose state is not compatible with the store.
pub(crate) fn ledger() -> Bytes {
    guest("rkv-example-ledger")
}

/// `fsm-guest/examples/lock`, which emits events.
pub(crate) fn lock() -> Bytes {
    guest("rkv-example-lock")
}

/// `tests/guests/jobs`, a memory machine whose state grows with its jobs.
pub(crate) fn jobs() -> Bytes {
    guest("rkv-jobs")
}

/// `tests/guests/faulty`, which fails on command.
pub(crate) fn faulty() -> Bytes {
    guest("rkv-faulty")
}

/// `tests/guests/faulty-next`, which reads the state of [`faulty`] and has other results.
pub(crate) fn faulty_next() -> Bytes {
    guest("rkv-faulty-next")
}

#[derive(Debug, Deserialize)]
pub(crate) struct ModuleView {
    pub(crate) module: String,
    pub(crate) size: u64,
}

#[derive(Debug, Deserialize)]
pub(crate) struct ActiveView {
    pub(crate) module: String,
    pub(crate) name: String,
    pub(crate) schema: u32,
    pub(crate) since: u64,
}

#[derive(Debug, Deserialize)]
pub(crate) struct PreviousView {
    pub(crate) module: String,
    pub(crate) commands_since: u64,
}

#[derive(Debug, Deserialize)]
pub(crate) struct NodeView {
    pub(crate) id: u64,
    pub(crate) ready: Vec<String>,
}

#[derive(Debug, Deserialize)]
pub(crate) struct Fsm {
    pub(crate) active: ActiveView,
    pub(crate) history: Vec<ActiveView>,
    pub(crate) previous: Option<PreviousView>,
    pub(crate) nodes: Vec<NodeView>,
}

pub(crate) async fn fsm(client: &Client) -> Fsm {
    client.get_json("/fsm").await
}

/// Uploads a module, waits until it is [`ready`], and returns its id.
pub(crate) async fn upload(cluster: &mut Cluster, bytes: Bytes) -> String {
    let leader = cluster.leader_client().await;
    let size = bytes.len() as u64;
    let answer = leader.post("/fsm/modules", bytes).await;
    let view: ModuleView = answer.expect(201).json();
    assert_eq!(view.size, size);
    ready(cluster, &view.module, TIMEOUT).await;
    view.module
}

/// Waits until a module is compiled on every running node.
pub(crate) async fn ready(cluster: &mut Cluster, module: &String, deadline: Duration) {
    let leader = cluster.leader_client().await;
    let running = cluster.running();
    until("every node has the module ready", deadline, async || {
        let fsm = fsm(&leader).await;
        let is_ready = |id: &u64| {
            fsm.nodes
                .iter()
                .any(|node| node.id == *id && node.ready.contains(module))
        };
        check(running.iter().all(is_ready), || format!("{:?}", fsm.nodes))
    })
    .await;
}
