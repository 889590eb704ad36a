//! Loss of all nodes, and a new cluster from a backup.

use std::time::Duration;

use bytes::Bytes;
use reqwest::Method;
use rkv_tests::{NodeSpec, SmallDisk};
use tokio::time::timeout;

use super::Nemesis;
use crate::scenario::{DISK_MIB, NODES};

/// Timeout of a backup.
const BACKUP_TIMEOUT: Duration = Duration::from_secs(20);

impl Nemesis {
    /// Blocks all clients meanwhile, because writes after the backup would be lost.
    pub(super) async fn restore(&mut self) -> bool {
        let run = std::sync::Arc::clone(&self.run);
        let _no_requests = run.request_gate.write().await;
        let backup = self.expect("a node sends a backup", async |nemesis| {
            let client = nemesis.random_client();
            let answer = timeout(BACKUP_TIMEOUT, client.try_send(Method::GET, "/backup", ""));
            let answer = answer.await.map_err(|_| "no answer")?;
            let answer = answer.map_err(|error| error.to_string())?;
            answer.has_status(200)?;
            Ok(answer.body)
        });
        let Some(backup) = backup.await else {
            return false;
        };
        let last_index = self.last_log_index().await;
        let ids: Vec<u64> = self.ids().into_iter().collect();
        self.kill_together(&ids);
        for id in ids {
            self.forget(id);
        }
        let had_small_disk = self.disk.take().is_some();
        self.restore_cluster(&backup, had_small_disk);
        while self.ids().len() < NODES as usize {
            self.grow().await;
        }
        let now = self.last_log_index().await;
        if now <= last_index {
            self.run.violation(format!(
                "the restored cluster is at log index {now:?}, and the one before was at {last_index:?}"
            ));
        }
        true
    }

    /// Restores the backup and starts the first node of the new cluster.
    fn restore_cluster(&mut self, backup: &Bytes, on_small_disk: bool) {
        let id = self.cluster.prepare();
        let file = self.cluster.folder().join(format!("backup-{id}.rkv"));
        std::fs::write(&file, backup).expect("room for a backup");
        let data_dir = self.cluster.data_dir(id);
        self.disk = on_small_disk.then(|| (id, SmallDisk::mount(&data_dir, DISK_MIB)));
        let restored = NodeSpec::bare_command()
            .arg("restore")
            .arg(&file)
            .arg("--data-dir")
            .arg(&data_dir)
            .args(["--id", &id.to_string()])
            .output()
            .expect("rkvd restore runs");
        if !restored.status.success() {
            let errors = String::from_utf8_lossy(&restored.stderr).into_owned();
            self.run
                .violation(format!("a backup cannot be restored: {errors}"));
        }
        self.run.note_restore();
        self.start(id);
        self.publish_members();
    }

    async fn last_log_index(&self) -> Option<u64> {
        let all_stats = self.all_stats().await;
        let indexes = all_stats.iter().map(|stats| stats.last_log_index);
        indexes.max().flatten()
    }
}
