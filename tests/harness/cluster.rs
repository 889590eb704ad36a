//! A cluster of `rkvd` processes.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::thread;

use reqwest::Method;
use tempfile::TempDir;

use crate::client::Client;
use crate::credentials::Credentials;
use crate::loopback::Loopback;
use crate::node::{NodeProcess, NodeSpec};
use crate::proxy::Links;
use crate::report;
use crate::small_disk::SmallDisk;
use crate::wait::{self, TIMEOUT, check};

/// Environment variable that keeps the files of successful tests, too.
const KEEP: &str = "RKV_TEST_KEEP";

/// Environment variable with a time in ms: node 2 then applies each batch that much later, unless it has other failpoints.
const LAG: &str = "RKV_TEST_LAG";

/// Longer than the daemon's defaults, so that a busy machine does not cause an election that the test does not expect.
const SLOW_ELECTIONS: [&str; 4] = [
    "--election-timeout-min-ms",
    "2500",
    "--election-timeout-max-ms",
    "3000",
];

/// A key that no test writes. Reading it needs a leader with a quorum and a working state machine.
const PROBE: &str = "/keys/-";

/// Nodes with their own loopback address and folder. Dropping the cluster kills its processes; if
/// the test failed, it also prints their logs and keeps the folder.
#[derive(Debug)]
pub struct Cluster {
    // Before `folder`, so that the processes end before their files are deleted.
    nodes: BTreeMap<u64, NodeProcess>,
    /// The highest id that was assigned. Ids are not reused.
    last_id: u64,
    folder: TempDir,
    loopback: Loopback,
    pub(crate) client: Client,
    /// The user of `client`, if the cluster was founded with `--secure`.
    pub(crate) root: Option<Credentials>,
    pub(crate) flags: Vec<String>,
    links: Option<Links>,
    failpoints: Option<String>,
    daemon: Option<PathBuf>,
}

impl Cluster {
    /// Starts `size` voters and waits until they are [ready](Self::ready).
    pub async fn start(size: u64) -> Self {
        Self::start_with(size, &[]).await
    }

    /// Starts `size` voters with additional flags and waits until they are [ready](Self::ready).
    pub async fn start_with(size: u64, flags: &[&str]) -> Self {
        let mut cluster = Self::empty(flags);
        cluster.grow_to(size).await;
        cluster
    }

    /// Starts one voter with these flags, and returns the cluster and a client of it.
    pub async fn single(flags: &[&str]) -> (Self, Client) {
        let cluster = Self::start_with(1, flags).await;
        let client = cluster.client(1);
        (cluster, client)
    }

    /// [`Self::start_with`] and [`Self::set_failpoints`], which also applies to later nodes.
    pub async fn start_failing(size: u64, flags: &[&str], failpoints: &str) -> Self {
        let mut cluster = Self::empty(flags);
        cluster.set_failpoints(Some(failpoints.to_owned()));
        cluster.grow_to(size).await;
        cluster
    }

    /// [`Self::start_with`] for tests about elections, see [`Self::electing`].
    pub async fn start_electing(size: u64, flags: &[&str]) -> Self {
        let mut cluster = Self::electing(flags);
        cluster.grow_to(size).await;
        cluster
    }

    /// Starts `size` voters [with links](Self::with_links) between them.
    pub async fn start_linked(size: u64, flags: &[&str]) -> (Self, Links) {
        let links = Links::default();
        let mut cluster = Self::with_links(links.clone(), flags);
        cluster.grow_to(size).await;
        (cluster, links)
    }

    /// Starts one voter whose data directory is a [`SmallDisk`] of this size.
    pub async fn start_on_disk(mebibytes: u32, flags: &[&str]) -> (Self, SmallDisk) {
        let mut cluster = Self::empty(flags);
        let disk = SmallDisk::mount(&cluster.data_dir(1), mebibytes);
        cluster.grow_to(1).await;
        (cluster, disk)
    }

    /// A cluster without nodes. It takes some seconds to replace a leader.
    pub fn empty(flags: &[&str]) -> Self {
        Self::electing(&[&SLOW_ELECTIONS, flags].concat())
    }

    /// A cluster without nodes, with the daemon's own election timeouts unless `flags` has others.
    ///
    /// # Panics
    ///
    /// If no temporary folder can be created.
    pub fn electing(flags: &[&str]) -> Self {
        let folder = tempfile::Builder::new().prefix("rkv-test-").tempdir();
        let mut loopback = Loopback::random();
        let unused = loopback.free().expect("a port on this address");
        Self {
            nodes: BTreeMap::new(),
            last_id: 0,
            folder: folder.expect("a temporary folder"),
            loopback,
            client: Client::new(unused),
            root: None,
            flags: flags.iter().map(|&flag| flag.to_owned()).collect(),
            links: None,
            failpoints: None,
            daemon: None,
        }
    }

    /// A cluster without nodes, whose nodes will connect to each other through `links`. It is [electing](Self::electing).
    pub fn with_links(links: Links, flags: &[&str]) -> Self {
        let mut cluster = Self::electing(flags);
        cluster.links = Some(links);
        cluster
    }

    /// Sets the failpoints of nodes that are prepared from now on.
    pub fn set_failpoints(&mut self, failpoints: Option<String>) {
        self.failpoints = failpoints;
    }

    /// Makes the first node start with the in-memory key-value store, as clusters of earlier
    /// releases did.
    ///
    /// # Panics
    ///
    /// If the module's file cannot be written.
    pub fn found_in_memory(&mut self) {
        let file = self.folder().join("memory-store.wasm");
        std::fs::write(&file, crate::guest("rkv-kv")).expect("a file");
        self.flags
            .extend(["--fsm".to_owned(), file.display().to_string()]);
    }

    /// Sets the daemon of nodes that are prepared from now on.
    pub fn set_daemon(&mut self, daemon: PathBuf) {
        self.daemon = Some(daemon);
    }

    /// Starts nodes one after the other until there are `size`.
    pub async fn grow_to(&mut self, size: u64) {
        while (self.nodes.len() as u64) < size {
            let id = self.prepare();
            if self.root.is_some() {
                self.invite(id).await;
            }
            self.node_mut(id).start();
            self.ready().await;
        }
    }

    /// Assigns an id, addresses and a folder to a new node without starting it. The first node
    /// founds the cluster, the others join it.
    ///
    /// # Panics
    ///
    /// If there is no free port.
    pub fn prepare(&mut self) -> u64 {
        self.last_id += 1;
        let id = self.last_id;
        let raft_addr = self.loopback.free().expect("a port on this address");
        let raft_advertise_addr = self.links.as_ref().map(|links| {
            let proxy = self.loopback.free().expect("a port on this address");
            links.open(id, proxy, raft_addr);
            proxy
        });
        let spec = NodeSpec {
            id,
            data_dir: self.data_dir(id),
            raft_addr,
            raft_advertise_addr,
            http_addr: self.loopback.free().expect("a port on this address"),
            join: self
                .nodes
                .values()
                .map(|node| node.spec().http_addr)
                .collect(),
            flags: self.flags.clone(),
            failpoints: self.failpoints.clone().or_else(|| lag(id)),
            daemon: self.daemon.clone(),
            cgroup: None,
        };
        let log = self.folder.path().join(format!("node-{id}.log"));
        self.nodes.insert(id, NodeProcess::new(spec, log));
        id
    }

    /// The folder with the files of all nodes.
    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// The data directory of a node.
    pub fn data_dir(&self, id: u64) -> PathBuf {
        self.folder.path().join(format!("node-{id}"))
    }

    /// The node with this id.
    ///
    /// # Panics
    ///
    /// If there is none.
    pub fn node(&self, id: u64) -> &NodeProcess {
        self.nodes
            .get(&id)
            .unwrap_or_else(|| panic!("no node {id}"))
    }

    /// The node with this id, to start or stop it.
    ///
    /// # Panics
    ///
    /// If there is none.
    pub fn node_mut(&mut self, id: u64) -> &mut NodeProcess {
        self.nodes
            .get_mut(&id)
            .unwrap_or_else(|| panic!("no node {id}"))
    }

    /// A client of one node.
    pub fn client(&self, id: u64) -> Client {
        self.client.at(self.node(id).spec().http_addr)
    }

    /// The address of a node for clients.
    pub fn http_addr(&self, id: u64) -> SocketAddr {
        self.node(id).spec().http_addr
    }

    /// The address on which a node listens for peers.
    pub fn raft_addr(&self, id: u64) -> SocketAddr {
        self.node(id).spec().raft_addr
    }

    /// A client of the [leader](Self::leader).
    pub async fn leader_client(&mut self) -> Client {
        let leader = self.leader().await;
        self.client(leader)
    }

    /// The ids of all nodes, running or not.
    pub fn ids(&self) -> Vec<u64> {
        self.nodes.keys().copied().collect()
    }

    /// The ids of all nodes but this one, running or not.
    pub fn others(&self, id: u64) -> Vec<u64> {
        self.ids()
            .into_iter()
            .filter(|&other| other != id)
            .collect()
    }

    /// The ids of the nodes whose process runs.
    pub fn running(&mut self) -> Vec<u64> {
        let running = self
            .nodes
            .iter_mut()
            .filter_map(|(&id, node)| node.is_running().then_some(id));
        running.collect()
    }

    /// Kills a node and removes it from this list. Its files stay.
    pub fn forget(&mut self, id: u64) {
        self.nodes.remove(&id);
    }

    /// Waits until every running node is healthy, a voter, and serves linearizable reads, and all
    /// know the same leader.
    ///
    /// # Panics
    ///
    /// If that takes too long, or a node has exited by itself.
    pub async fn ready(&mut self) {
        self.leader().await;
        let running = self.running();
        wait::until(
            "all running nodes are voters that serve",
            TIMEOUT,
            async || {
                self.all_run(&running)?;
                for &id in &running {
                    // The founder is healthy before its state machine is ready, so check both.
                    self.is_healthy(id).await?;
                    self.reads(id).await?;
                    let voters = self.client(id).stats().await.voters;
                    let all = running.iter().all(|id| voters.contains(id));
                    check(all, || format!("node {id} knows the voters {voters:?}"))?;
                }
                Ok(())
            },
        )
        .await;
    }

    /// Waits until all running nodes know the same leader and it has a quorum. Returns its id.
    ///
    /// # Panics
    ///
    /// If that takes too long, or a node has exited by itself.
    pub async fn leader(&mut self) -> u64 {
        let running = self.running();
        assert!(!running.is_empty(), "no node runs");
        wait::until("all running nodes know one leader", TIMEOUT, async || {
            self.all_run(&running)?;
            let mut leaders = Vec::new();
            for &id in &running {
                let stats = self.client(id).try_send(Method::GET, "/stats", "").await;
                let stats = stats.map_err(|error| error.to_string())?;
                // A node that starts may not know its users yet.
                check(stats.status != 503, || stats.to_string())?;
                let stats: crate::views::Stats = stats.expect(200).json();
                let leads = stats.state == "Leader";
                // A node names itself as the leader if and only if its state is `Leader`.
                check(leads == (stats.leader == Some(id)), || format!("{stats:?}"))?;
                leaders.push(stats.leader);
            }
            match leaders[0] {
                Some(leader)
                    if running.contains(&leader) && leaders.iter().all(|&l| l == Some(leader)) =>
                {
                    self.reads(leader).await.map(|()| leader)
                }
                _ => Err(format!("nodes {running:?} know the leaders {leaders:?}")),
            }
        })
        .await
    }

    /// A running node that is not the leader.
    ///
    /// # Panics
    ///
    /// If only one node runs.
    pub async fn follower(&mut self) -> u64 {
        let leader = self.leader().await;
        let follower = self.running().into_iter().find(|&id| id != leader);
        follower.unwrap_or_else(|| panic!("only node {leader} runs"))
    }

    /// Keeps data directories and logs when the cluster is dropped.
    pub fn keep_files(&mut self) {
        self.folder.disable_cleanup(true);
    }

    /// Prints command lines, folders and logs of all nodes.
    pub fn report(&self) {
        report::print(self.nodes.values());
    }

    async fn is_healthy(&self, id: u64) -> Result<(), String> {
        self.client(id).passes("/health").await
    }

    /// Whether a node serves linearizable reads.
    async fn reads(&self, id: u64) -> Result<(), String> {
        let client = self.client(id);
        let mut answer = client.try_send(Method::GET, PROBE, "").await;
        if answer.as_ref().is_ok_and(|answer| answer.status == 501) {
            // The module is not a key-value store. Any query also needs a leader with a quorum,
            // even one that the module refuses.
            answer = client.try_send(Method::POST, "/fsm/query", "").await;
        }
        let answer = answer.map_err(|error| error.to_string())?;
        let served = [200, 404, 422].contains(&answer.status);
        check(served, || answer.to_string())
    }

    fn all_run(&mut self, ids: &[u64]) -> Result<(), String> {
        for &id in ids {
            // Not an `Err`: the node will not start again by itself.
            assert!(
                self.node_mut(id).is_running(),
                "node {id} has exited by itself"
            );
        }
        Ok(())
    }
}

fn lag(id: u64) -> Option<String> {
    let ms = std::env::var(LAG).ok().filter(|_| id == 2)?;
    Some(format!("apply-before=sleep({ms})"))
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.kill_together(&self.ids());
        let failed = thread::panicking();
        if failed {
            self.report();
        }
        if failed || std::env::var_os(KEEP).is_some() {
            self.keep_files();
        }
    }
}
