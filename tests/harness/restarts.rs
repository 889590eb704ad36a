//! Kills and starts the nodes of a cluster.

use crate::cluster::Cluster;
use crate::memory_limit::MemoryLimit;

impl Cluster {
    /// Sends SIGKILL to these nodes at the same time, and returns when they have ended.
    pub fn kill_together(&mut self, ids: &[u64]) {
        for &id in ids {
            self.node_mut(id).start_kill();
        }
        self.kill_each(ids);
    }

    /// Kills these nodes one after the other.
    pub fn kill_each(&mut self, ids: &[u64]) {
        for &id in ids {
            self.node_mut(id).kill9();
        }
    }

    /// Starts these nodes without waiting until they are ready.
    pub fn start_each(&mut self, ids: &[u64]) {
        for &id in ids {
            self.node_mut(id).start();
        }
    }

    /// Starts a node again and waits until the cluster is [ready](Self::ready).
    pub async fn restart(&mut self, id: u64) {
        self.node_mut(id).start();
        self.ready().await;
    }

    /// Kills a node, and [restarts](Self::restart) it with these failpoints.
    pub async fn restart_with(&mut self, id: u64, failpoints: Option<&str>) {
        self.node_mut(id).kill9();
        self.node_mut(id).start_with(failpoints);
        self.ready().await;
    }

    /// Kills a node, and [restarts](Self::restart) it with the same settings.
    pub async fn kill_and_restart(&mut self, id: u64) {
        self.node_mut(id).kill9();
        self.restart(id).await;
    }

    /// Kills all nodes at the same time, and starts them without waiting until they are ready.
    pub fn kill_and_start_all(&mut self) {
        self.kill_together(&self.ids());
        self.start_each(&self.ids());
    }

    /// Adds a node whose process is in this group, and waits until the cluster is [ready](Self::ready).
    pub async fn grow_within(&mut self, limit: &MemoryLimit) {
        let id = self.prepare();
        self.node_mut(id).spec_mut().cgroup = Some(limit.members());
        self.restart(id).await;
    }

    /// [Prepares](Self::prepare) a node, and starts it without waiting until it is ready.
    pub fn start_new_node(&mut self) -> u64 {
        let id = self.prepare();
        self.node_mut(id).start();
        id
    }
}
