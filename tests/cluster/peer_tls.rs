//! Turning on TLS between the nodes of a running cluster.

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use rkv_client::Client;
use rkv_tests::wait::eventually;
use rkv_tests::{Ca, Cluster, NamedNodes};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

const REQUIRED: &str = "need the cluster's certificates now";

/// The bytes of each direction of each connection.
type Flows = Arc<Mutex<Vec<Vec<u8>>>>;

/// Proxies in front of the Raft addresses, which record all traffic.
#[derive(Default)]
struct Tap {
    flows: Flows,
    proxies: JoinSet<()>,
}

impl Tap {
    /// Makes a node advertise a new proxy, and returns the proxy's address.
    async fn insert(&mut self, cluster: &mut Cluster, id: u64) -> SocketAddr {
        let node = cluster.raft_addr(id);
        let listener = TcpListener::bind((node.ip(), 0)).await.expect("a port");
        let address = listener.local_addr().expect("an address");
        cluster.node_mut(id).spec_mut().raft_advertise_addr = Some(address);
        let flows = Arc::clone(&self.flows);
        self.proxies.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((caller, _)) = listener.accept().await {
                connections.spawn(relay(caller, node, Arc::clone(&flows)));
            }
        });
        address
    }

    fn has_seen(&self, text: &str) -> bool {
        let flows = self.flows.lock().expect("no panic");
        let has_text =
            |flow: &Vec<u8>| flow.windows(text.len()).any(|pair| pair == text.as_bytes());
        flows.iter().any(has_text)
    }
}

async fn relay(mut caller: TcpStream, node: SocketAddr, flows: Flows) -> io::Result<()> {
    let mut node = TcpStream::connect(node).await?;
    caller.set_nodelay(true)?;
    node.set_nodelay(true)?;
    let (from_caller, to_caller) = caller.split();
    let (from_node, to_node) = node.split();
    tokio::select! {
        ended = record(from_caller, to_node, &flows) => ended,
        ended = record(from_node, to_caller, &flows) => ended,
    }
}

async fn record(mut from: ReadHalf<'_>, mut to: WriteHalf<'_>, flows: &Flows) -> io::Result<()> {
    let flow = {
        let mut flows = flows.lock().expect("no panic");
        flows.push(Vec::new());
        flows.len() - 1
    };
    let mut buffer = vec![0_u8; 1 << 16];
    loop {
        let length = from.read(&mut buffer).await?;
        if length == 0 {
            return Ok(());
        }
        flows.lock().expect("no panic")[flow].extend_from_slice(&buffer[..length]);
        to.write_all(&buffer[..length]).await?;
    }
}

fn client(cluster: &Cluster, ids: &[u64]) -> Client {
    let nodes = ids.iter().map(|id| cluster.http_addr(*id).to_string());
    Client::new(nodes, Duration::from_secs(30)).expect("addresses")
}

/// Writes and reads a value through each node, and returns whether the value could be read between the nodes.
async fn is_readable(cluster: &Cluster, tap: &Tap) -> bool {
    let value = format!("{:032x}", fastrand::u128(..));
    for id in cluster.ids() {
        let client = client(cluster, &[id]);
        client.put("marker", value.as_str()).await.expect("a write");
        assert!(client.get("marker").await.expect("a read").is_some());
    }
    tap.has_seen(&value)
}

/// Restarts a node with more flags. A write that fails meanwhile ends the test.
async fn restart_with(cluster: &mut Cluster, id: u64, flags: &[String]) {
    let client = client(cluster, &cluster.ids());
    cluster.node_mut(id).stop().await;
    let spec = cluster.node_mut(id).spec_mut();
    spec.flags.extend_from_slice(flags);
    cluster.node_mut(id).start();
    let cluster = &*cluster;
    eventually("the node is ready", async || {
        client.add("writes", 1).await.expect("a write");
        cluster.client(id).passes("/readyz").await
    })
    .await;
}

#[tokio::test]
async fn a_rolling_restart_with_peer_certificates_encrypts_traffic_and_leaks_no_private_key() {
    let (mut nodes, mut tap) = (NamedNodes::new(3, &[]), Tap::default());
    let mut entries = Vec::new();
    for id in 1..=3 {
        let address = tap.insert(&mut nodes.cluster, id).await;
        entries.push(format!("n{id}={address}"));
    }
    let cluster = &mut nodes.cluster;
    for id in 1..=3 {
        let list = format!("--initial-cluster={}", entries.join(","));
        cluster.node_mut(id).spec_mut().flags.push(list);
        cluster.node_mut(id).start();
    }
    for id in 1..=3 {
        cluster.client(id).wait_for("/readyz").await;
    }
    assert!(is_readable(cluster, &tap).await);

    let ca = Ca::new(cluster.folder());
    ca.issue(cluster.raft_addr(1).ip());
    let mut flags = ca.flags("join");
    flags.push("--tls-clients=optional".to_owned());
    for id in 1..=2 {
        restart_with(cluster, id, &flags).await;
        cluster.node(id).wait_for_log("may still lack TLS").await;
        assert!(!cluster.node(id).log().contains(REQUIRED));
    }
    restart_with(cluster, 3, &flags).await;
    for id in 1..=3 {
        cluster.node(id).wait_for_log(REQUIRED).await;
    }
    assert!(!is_readable(cluster, &tap).await);
    assert!(!tap.has_seen("PRIVATE KEY"));
}

// The connections that were open when certificates became required stayed without TLS.
#[tokio::test]
async fn open_peer_connections_switch_to_tls_when_certificates_become_required() {
    let (mut cluster, mut tap) = (Cluster::empty(&[]), Tap::default());
    for _ in 0..3 {
        let id = cluster.prepare();
        tap.insert(&mut cluster, id).await;
        cluster.restart(id).await;
    }
    assert!(is_readable(&cluster, &tap).await);
    let flags = ["--secure", "--insecure", "--tls-clients=optional"].map(str::to_owned);
    for id in cluster.ids() {
        restart_with(&mut cluster, id, &flags).await;
    }
    for id in cluster.ids() {
        cluster.node(id).wait_for_log(REQUIRED).await;
    }
    assert!(!is_readable(&cluster, &tap).await);
}

#[tokio::test]
async fn nodes_with_self_signed_certificates_form_a_cluster_with_tls() {
    let mut nodes = NamedNodes::new(2, &["--join-self-signed", "--tls-clients=optional"]);
    (1..=2).for_each(|position| nodes.start_node(position));
    nodes.voters(2).await;
    nodes.logs(2, REQUIRED).await;
}
