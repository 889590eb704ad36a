//! Members that are added, removed and replaced.

use std::time::Duration;

use reqwest::Method;
use rkv_tests::wait::check;
use tokio::time::timeout;

use super::Nemesis;

/// The smallest and largest cluster size.
const SMALLEST: usize = 3;
const LARGEST: usize = 4;

/// Timeout of a request. A new node has to catch up before it is answered.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(25);

impl Nemesis {
    pub(super) async fn add_node(&mut self) -> bool {
        if self.cluster.ids().len() >= LARGEST {
            return false;
        }
        self.grow().await;
        true
    }

    pub(super) async fn remove_node(&mut self) -> bool {
        if self.cluster.ids().len() <= SMALLEST {
            self.grow().await;
        }
        let victim = self.random_of(&self.ids());
        self.remove(victim).await;
        // The removed node keeps running for a while, and must not disturb the others.
        self.long_pause().await;
        self.forget(victim);
        true
    }

    pub(super) async fn replace_node(&mut self) -> bool {
        let victim = self.random_of(&self.ids());
        self.kill(victim);
        self.short_pause().await;
        self.remove(victim).await;
        self.forget(victim);
        self.grow().await;
        true
    }

    /// Starts a node with a new id, and waits until it is a voter.
    pub(super) async fn grow(&mut self) {
        let id = self.cluster.prepare();
        self.cluster.invite(id).await;
        self.start(id);
        self.expect(&format!("node {id} votes"), async |nemesis| {
            let all_stats = nemesis.all_stats().await;
            let votes = all_stats.iter().any(|stats| stats.voters.contains(&id));
            check(votes, || format!("{all_stats:?}"))
        })
        .await;
        self.tally.membership_changes += 1;
        self.publish_members();
    }

    /// Removes a node from the membership.
    async fn remove(&mut self, id: u64) {
        let peer_addr = self.cluster.node(id).spec().peer_addr();
        let path = format!("/nodes/{id}?addr={peer_addr}");
        let others: Vec<_> = self
            .ids()
            .into_iter()
            .filter(|&other| other != id)
            .collect();
        let mut tries = 0;
        self.expect(&format!("node {id} is removed"), async |nemesis| {
            let through = others[tries % others.len()];
            tries += 1;
            let client = nemesis.cluster.client(through);
            let answer = timeout(
                REQUEST_TIMEOUT,
                client.try_follow(Method::DELETE, &path, ""),
            )
            .await;
            // 404: an earlier attempt succeeded, but its answer was lost.
            match answer {
                Ok(Ok(answer)) if [200, 404].contains(&answer.status) => Ok(()),
                Ok(Ok(answer)) => Err(answer.to_string()),
                Ok(Err(error)) => Err(error.to_string()),
                Err(_) => Err("no answer".to_owned()),
            }
        })
        .await;
        self.tally.membership_changes += 1;
    }
}
