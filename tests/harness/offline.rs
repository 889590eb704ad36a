//! The tools of `rkvd` that work on the data directory of a stopped node.

use std::path::Path;

use crate::cluster::Cluster;
use crate::node::NodeSpec;
use crate::programs::run_program;

impl Cluster {
    /// Restores a backup into the data directory of a node, and returns what `rkvd restore` prints.
    ///
    /// The restored node has the id 1.
    pub async fn restore(&self, id: u64, backup: impl AsRef<Path>) -> String {
        let mut restore = NodeSpec::bare_command();
        restore.arg("restore").arg(backup.as_ref());
        restore.arg("--data-dir").arg(self.data_dir(id));
        run_program(restore).await
    }

    /// Kills a node, and makes it a cluster of its own with `rkvd recover`.
    pub async fn recover(&mut self, id: u64) {
        self.node_mut(id).kill9();
        let mut recover = NodeSpec::bare_command();
        recover.args(["recover", "--yes", "--data-dir"]);
        recover.arg(self.data_dir(id));
        run_program(recover).await;
    }
}
