//! A full disk, and a disk that stalls.

use std::fs;

use reqwest::Method;

use super::Nemesis;

/// Enough quick writes for catching up and taking over, and then slow ones.
const STALL: &str = "log-before-commit=300*off->sleep(3000)";

impl Nemesis {
    pub(super) async fn stalled_disk(&mut self) -> bool {
        let victim = self.follower().await;
        self.kill(victim);
        self.start_armed(victim, self.failpoints_and(STALL));
        self.long_pause().await;
        let (leader, path) = (self.leader().await, format!("/leader?id={victim}"));
        // If the transfer is refused, the disk of a follower stalls.
        let _ = self
            .cluster
            .client(leader)
            .try_send(Method::POST, &path, "")
            .await;
        self.stall_pause().await;
        self.kill(victim);
        true
    }

    pub(super) async fn full_disk(&mut self) -> bool {
        let Some((id, disk)) = &self.disk else {
            return false;
        };
        let id = *id;
        if !self.ids().contains(&id) {
            return false;
        }
        let filler = disk.fill();
        self.long_pause().await;
        self.kill(id);
        if let Err(error) = fs::remove_file(&filler) {
            self.run
                .violation(format!("cannot free the disk of node {id}: {error}"));
        }
        true
    }
}
