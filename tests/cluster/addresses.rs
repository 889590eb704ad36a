//! Nodes whose addresses change, and nodes with host names.

use std::net::SocketAddr;

use rkv_tests::wait::{check, eventually};
use rkv_tests::{Cluster, Loopback};

/// Kills a node and starts it with new ports, without `--join`. It must rejoin, and the others must
/// learn its new addresses.
async fn restart_at_new_addresses(cluster: &mut Cluster, id: u64) {
    cluster.node_mut(id).kill9();
    let other = cluster.leader().await;
    let unused = cluster.prepare();
    let new = cluster.node(unused).spec().clone();
    cluster.forget(unused);
    let spec = cluster.node_mut(id).spec_mut();
    (spec.raft_addr, spec.http_addr) = (new.raft_addr, new.http_addr);
    spec.join.clear();
    cluster.restart(id).await;
    eventually("the members know its addresses", async || {
        let servers = cluster.client(other).servers().await;
        let found = servers.iter().find(|server| server.id == id);
        let there = found.is_some_and(|server| {
            server.addr == new.raft_addr.to_string()
                && server.http_addr == new.http_addr.to_string()
        });
        check(there, || format!("{servers:?}"))
    })
    .await;
    cluster.client(other).put("moved", "x").await;
    cluster.assert_same_state().await;
}

#[tokio::test]
async fn a_follower_can_restart_at_new_addresses() {
    let mut cluster = Cluster::start(3).await;
    let follower = cluster.follower().await;
    restart_at_new_addresses(&mut cluster, follower).await;
}

#[tokio::test]
async fn a_leader_can_restart_at_new_addresses() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    restart_at_new_addresses(&mut cluster, leader).await;
}

/// On many machines `localhost` resolves to ::1 first, where no node listens.
#[tokio::test]
async fn nodes_connect_to_each_other_by_host_name() {
    let mut cluster = Cluster::empty(&[]);
    let mut local = Loopback::localhost();
    let mut by_name = || -> (SocketAddr, String) {
        let address = local.free().expect("a port");
        (address, format!("localhost:{}", address.port()))
    };
    let mut names = Vec::new();
    for _ in 0..3 {
        let id = cluster.prepare();
        let ((raft_addr, raft_name), (http_addr, http_name)) = (by_name(), by_name());
        let spec = cluster.node_mut(id).spec_mut();
        (spec.raft_addr, spec.http_addr) = (raft_addr, http_addr);
        spec.join.clear();
        let advertised = [
            "--raft-advertise-addr",
            &raft_name,
            "--server-advertise-addr",
        ];
        spec.flags.extend(advertised.map(str::to_owned));
        spec.flags.push(http_name.clone());
        if let Some((_, first)) = names.first() {
            spec.flags
                .extend(["--join".to_owned(), String::clone(first)]);
        }
        names.push((raft_name, http_name));
        cluster.restart(id).await;
    }
    let mut servers = cluster.client(1).servers().await;
    servers.sort_by_key(|server| server.id);
    let known = servers
        .into_iter()
        .map(|server| (server.addr, server.http_addr));
    assert_eq!(known.collect::<Vec<_>>(), names);

    // Each node reconnects to the others.
    for id in cluster.ids() {
        cluster.kill_and_restart(id).await;
    }
    cluster.leader_client().await.put("named", "x").await;
    cluster.assert_same_state().await;
}
