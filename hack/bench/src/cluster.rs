//! A cluster of `rkvd` processes. Dropping it ends them and deletes their data.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use rkv_tests::{Loopback, NodeSpec};
use tempfile::TempDir;

use crate::node::Node;
use crate::wait;

/// Timeout for an election, a join or replication.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(60);

/// The settings for starting clusters.
#[derive(Debug, Clone)]
pub(crate) struct Launch {
    /// The `rkvd` to measure.
    pub(crate) daemon: PathBuf,
    /// The folder for temporary data.
    pub(crate) dir: PathBuf,
    /// Cargo's target folder, for builds.
    pub(crate) target: PathBuf,
}

impl Launch {
    /// Creates a temporary folder on the measured disk.
    pub(crate) fn temp_dir(&self) -> Result<TempDir> {
        let made = tempfile::Builder::new()
            .prefix("rkv-bench-")
            .tempdir_in(&self.dir);
        made.with_context(|| format!("cannot make a folder in {}", self.dir.display()))
    }
}

/// A running cluster. Unlike that of the tests, it keeps its data on the measured disk, has the daemon's own timeouts, and
/// waits as long as a large state takes to load.
#[derive(Debug)]
pub(crate) struct Cluster {
    // Before the folder, so that the processes end before their files are deleted.
    nodes: Vec<Node>,
    dir: TempDir,
    loopback: Loopback,
}

impl Cluster {
    /// Starts `size` nodes and waits until all are voters and ready.
    pub(crate) async fn start(launch: &Launch, size: u64, flags: &[String]) -> Result<Self> {
        ensure!(
            launch.daemon.is_file(),
            "there is no {}: build it with `cargo build --release -p rkvd`",
            launch.daemon.display()
        );
        let mut cluster = Self {
            nodes: Vec::new(),
            dir: launch.temp_dir()?,
            loopback: Loopback::random(),
        };
        for _ in 0..size {
            cluster.grow(launch, flags, STARTUP_TIMEOUT).await?;
        }
        Ok(cluster)
    }

    /// Starts another node and waits until it is a voter.
    pub(crate) async fn grow(
        &mut self,
        launch: &Launch,
        flags: &[String],
        limit: Duration,
    ) -> Result<()> {
        let id = self.nodes.len() as u64 + 1;
        let spec = NodeSpec {
            id,
            data_dir: self.dir.path().join(id.to_string()),
            raft_addr: self.loopback.free()?,
            raft_advertise_addr: None,
            http_addr: self.loopback.free()?,
            join: self.nodes.iter().take(1).map(Node::http_addr).collect(),
            flags: flags.to_vec(),
            failpoints: None,
            daemon: Some(launch.daemon.clone()),
            cgroup: None,
        };
        let log = self.dir.path().join(format!("{id}.log"));
        self.nodes.push(Node::start(spec, log).await?);
        let what = format!("nodes 1 to {id} are voters and serve");
        wait::until(&what, limit, async || {
            for node in &self.nodes {
                node.check_serving().await?;
            }
            let voters = self.nodes[0].stats().await?.voters;
            Ok((voters.len() as u64 == id).then_some(()))
        })
        .await
    }

    pub(crate) fn nodes(&self) -> &[Node] {
        &self.nodes
    }

    pub(crate) fn node_mut(&mut self, position: usize) -> &mut Node {
        &mut self.nodes[position]
    }

    /// Waits for a leader and returns its position in [`Cluster::nodes`].
    pub(crate) async fn leader(&self) -> Result<usize> {
        wait::until("a node leads", STARTUP_TIMEOUT, async || {
            for (position, node) in self.nodes.iter().enumerate() {
                if node.stats().await?.state == "Leader" {
                    return Ok(Some(position));
                }
            }
            Ok(None)
        })
        .await
    }

    /// Waits for a leader and returns it.
    pub(crate) async fn leader_node(&self) -> Result<&Node> {
        Ok(&self.nodes[self.leader().await?])
    }

    /// Waits until every node has applied all entries that are committed now.
    pub(crate) async fn wait_until_applied(&self) -> Result<()> {
        let target = self.leader_node().await?.stats().await?.committed_index;
        for node in &self.nodes {
            let what = format!("node {} has caught up", node.id());
            wait::until(&what, STARTUP_TIMEOUT, async || {
                Ok((node.stats().await?.applied_index >= target).then_some(()))
            })
            .await?;
        }
        Ok(())
    }

    /// Waits until every node has applied the same entries, and returns whether the results are
    /// equal.
    pub(crate) async fn digests_are_equal(&self) -> Result<bool> {
        wait::until("all nodes are at one entry", STARTUP_TIMEOUT, async || {
            let mut marks = Vec::new();
            for node in &self.nodes {
                marks.extend(node.stats().await?.fsm.digest);
            }
            let same_index = marks.len() == self.nodes.len()
                && marks.iter().all(|mark| mark.index == marks[0].index);
            Ok(same_index.then(|| marks.iter().all(|mark| *mark == marks[0])))
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_daemon_that_exits_is_reported_with_its_log() {
        use std::os::unix::fs::PermissionsExt;

        let dir = tempfile::tempdir().unwrap();
        let daemon = dir.path().join("rkvd");
        std::fs::write(
            &daemon,
            "#!/bin/sh\necho 'rkvd: error: no such flag' >&2\nexit 2\n",
        )
        .unwrap();
        std::fs::set_permissions(&daemon, std::fs::Permissions::from_mode(0o755)).unwrap();
        let launch = Launch {
            daemon,
            dir: dir.path().to_owned(),
            target: dir.path().to_owned(),
        };
        let error = Cluster::start(&launch, 1, &[])
            .await
            .unwrap_err()
            .to_string();
        assert!(error.starts_with("node 1 ended: exit status: 2"), "{error}");
        assert!(error.ends_with("rkvd: error: no such flag"), "{error}");
    }
}
