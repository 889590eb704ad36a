//! Deletes modules while the log still contains commands that they have run.

use reqwest::Method;
use rkv_tests::{Outcome, guest};
use serde::Deserialize;

use super::{LIMITS, Nemesis};
use crate::caller::post;
use crate::guests;

/// A counter that exists only during the fault.
const AGING: &str = "/machines/aging";

/// Additions with each module.
const ADDITIONS: usize = 3;

#[derive(Deserialize)]
struct Module {
    module: String,
}

impl Nemesis {
    /// Takes a new machine through three activations, and deletes its first module and all others that nothing uses. Then
    /// a trap, a restart or a new node has to replay the log.
    pub(super) async fn delete_modules(&mut self) -> bool {
        // The ledger scenario must keep a single machine, because a node applies the log
        // differently then.
        self.has_store() && self.outlive_module().await.is_some()
    }

    /// Returns `None` if a step fails, which is then recorded as a violation.
    async fn outlive_module(&mut self) -> Option<()> {
        let old = self.upload(guests::faulty_next()).await?;
        let between = self.upload(guest("next-rkv-faulty")).await?;
        let new = self.upload(guests::faulty()).await?;
        let target = format!("{AGING}?module={old}{LIMITS}");
        self.insist_on(Method::PUT, &target, &[200, 201]).await?;
        let mut outcomes = self.add_some().await;
        // Two modules, because the module before the active one is kept for a rollback.
        for module in [between, new] {
            let target = format!("{AGING}/activate?module={module}");
            self.insist_on(Method::POST, &target, &[200]).await?;
            self.tally.activations += 1;
            outcomes.extend(self.add_some().await);
        }
        let target = format!("/fsm/modules/{old}");
        self.insist_on(Method::DELETE, &target, &[200, 404]).await?;
        self.tally.deleted_modules += 1;
        self.delete_unused().await?;

        let apply = format!("{AGING}/apply");
        let traps = self.random.bool();
        if traps {
            post(&self.random_client(), &apply, "panic").await;
        }
        match self.random.u8(..3) {
            0 if traps => {}
            1 if self.add_node().await => {}
            _ => {
                let victim = self.random_of(&self.ids());
                self.kill(victim);
                self.start(victim);
            }
        }
        outcomes.extend(self.add_some().await);
        for id in self.ids() {
            self.expect_count(id, &outcomes).await?;
        }
        self.insist_on(Method::DELETE, AGING, &[200, 404]).await?;
        Some(())
    }

    async fn add_some(&mut self) -> Vec<Outcome> {
        let apply = format!("{AGING}/apply");
        let mut outcomes = Vec::new();
        for _ in 0..ADDITIONS {
            outcomes.push(post(&self.random_client(), &apply, "add").await.0);
        }
        outcomes
    }

    /// Tries to delete every module. The cluster must refuse to delete modules in use, or their
    /// machines would halt.
    async fn delete_unused(&mut self) -> Option<()> {
        let listed = self.insist_on(Method::GET, "/fsm/modules", &[200]).await?;
        for Module { module } in listed.json::<Vec<Module>>() {
            let target = format!("/fsm/modules/{module}");
            let answer = self.insist_on(Method::DELETE, &target, &[200, 404, 409]);
            if answer.await?.status == 200 {
                self.tally.deleted_modules += 1;
            }
        }
        Some(())
    }

    async fn expect_count(&mut self, id: u64, outcomes: &[Outcome]) -> Option<()> {
        let (node, query) = (self.cluster.client(id), format!("{AGING}/query"));
        let what = format!("node {id} answers {query}");
        let read = self.expect(&what, async |_| {
            let answer = node.try_send(Method::POST, &query, "get").await?;
            answer.has_status(200)?;
            let count = answer.text().parse::<usize>();
            count.map_err(|_| answer.to_string())
        });
        let count = read.await?;
        let with = |outcome| outcomes.iter().filter(|seen| **seen == outcome).count();
        let least = with(Outcome::Acknowledged);
        if !(least..=least + with(Outcome::Unknown)).contains(&count) {
            self.run.violation(format!(
                "{AGING} on node {id} has counted to {count} after the additions {outcomes:?}"
            ));
        }
        Some(())
    }
}
