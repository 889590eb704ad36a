//! Nodes with `--name` and `--initial-cluster`.

use std::collections::BTreeMap;
use std::fs;

use crate::client::Client;
use crate::cluster::Cluster;
use crate::credentials::Credentials;
use crate::node::NodeProcess;
use crate::views::Server;
use crate::wait::{TIMEOUT, check, until};

/// Nodes with the same configuration. The node at position 1 has the name `n1`; its id is whatever the cluster chooses.
#[derive(Debug)]
pub struct NamedNodes {
    /// The processes, by position. Methods that rely on ids do not apply.
    pub cluster: Cluster,
    /// Root's credentials, in a secure cluster.
    pub root: Option<Credentials>,
}

impl NamedNodes {
    /// Prepares so many nodes, and starts none.
    pub fn new(size: u64, flags: &[&str]) -> Self {
        let mut nodes = Self {
            cluster: Cluster::empty(flags),
            root: None,
        };
        for _ in 0..size {
            nodes.prepare();
        }
        nodes
    }

    /// Starts so many nodes at once, and waits until all vote.
    pub async fn start(size: u64) -> Self {
        let mut nodes = Self::new(size, &[]);
        (1..=size).for_each(|position| nodes.start_node(position));
        nodes.voters(size).await;
        nodes
    }

    /// Prepares one more node, which is in the list of every node that starts from now on.
    pub fn prepare(&mut self) -> u64 {
        let position = self.cluster.prepare();
        let spec = self.node(position).spec_mut();
        spec.join.clear();
        spec.flags
            .extend(["--name".to_owned(), format!("n{position}")]);
        position
    }

    /// The node at a position.
    pub fn node(&mut self, position: u64) -> &mut NodeProcess {
        self.cluster.node_mut(position)
    }

    /// Starts a node with the present addresses of all nodes.
    pub fn start_node(&mut self, position: u64) {
        let entry = |at: u64| format!("n{at}=http://{}", self.cluster.node(at).spec().raft_addr);
        let entries: Vec<String> = self.cluster.ids().into_iter().map(entry).collect();
        let flags = &mut self.node(position).spec_mut().flags;
        flags.retain(|flag| !flag.starts_with("--initial-cluster="));
        flags.push(format!("--initial-cluster={}", entries.join(",")));
        self.node(position).start();
    }

    /// Kills a node, and empties its data directory like a new volume.
    ///
    /// # Panics
    ///
    /// If the directory cannot be changed.
    pub fn wipe(&mut self, position: u64) {
        self.node(position).kill9();
        let dir = self.cluster.data_dir(position);
        fs::remove_dir_all(&dir).expect("a data directory");
        fs::create_dir_all(dir.join("lost+found")).expect("a folder");
    }

    /// A client of the node at a position.
    pub fn client(&self, position: u64) -> Client {
        let client = self.cluster.node(position).client();
        let as_root = self.root.as_ref().map(|root| client.with_credentials(root));
        as_root.unwrap_or(client)
    }

    /// Waits until the first `count` nodes are ready, and are the only members. Returns the members by name.
    pub async fn voters(&self, count: u64) -> BTreeMap<String, Server> {
        until("the nodes are the voters", TIMEOUT, async || {
            let mut members = Vec::new();
            for position in 1..=count {
                let client = self.client(position);
                client.passes("/readyz").await?;
                members = client.servers().await;
                let addr = self.cluster.node(position).spec().raft_addr.to_string();
                let name = Some(format!("n{position}"));
                let is_listed = members
                    .iter()
                    .any(|member| member.name == name && member.addr == addr);
                let all_vote = members
                    .iter()
                    .all(|member| member.role == "voter" && member.reachable);
                let is_complete = is_listed && all_vote && members.len() as u64 == count;
                check(is_complete, || format!("n{position} has {members:?}"))?;
            }
            let by_name = |server: Server| (server.name.clone().unwrap_or_default(), server);
            Ok(members.into_iter().map(by_name).collect())
        })
        .await
    }

    /// Waits until the current run of a node has logged a text.
    pub async fn logs(&self, position: u64, text: &str) {
        self.cluster.node(position).wait_for_log(text).await;
    }
}
