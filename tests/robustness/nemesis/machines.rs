//! Ten state machines, of which three are in trouble.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;
use reqwest::Method;
use rkv_tests::{Client, Outcome};
use tokio::time::{Instant, sleep};

use super::Nemesis;

/// The machine whose commands trap. Scenarios without it skip the fault.
pub(crate) const TROUBLED: &str = "troubled";

/// The limits of machines in trouble.
pub(crate) const LIMITS: &str = "&memory_mb=16&fuel=200000000";

/// Machines that count. Like the next two, they exist only during the fault.
const COUNTERS: [&str; 4] = ["one", "two", "three", "four"];

/// It counts too, and is activated every second.
const SWITCHED: &str = "switched";

/// It fills its memory.
const FULL: &str = "full";

/// Clients of each machine.
const CLIENTS: usize = 8;

/// Between two requests of a client.
const PAUSE: Duration = Duration::from_millis(50);

const SECOND: Duration = Duration::from_secs(1);

impl Nemesis {
    /// Adds six machines to the keys, the ledger, the queue and [`TROUBLED`], makes trouble, and removes them. Expects that
    /// the store and the counters work meanwhile.
    pub(super) async fn trouble_machine(&mut self) -> bool {
        if !self.has_store() {
            return false;
        }
        let Some(module) = self.module_of(&format!("/machines/{TROUBLED}")).await else {
            return false;
        };
        let added = [&COUNTERS[..], &[SWITCHED, FULL]].concat();
        for name in &added {
            let target = format!("/machines/{name}?module={module}{LIMITS}");
            self.insist_on(Method::PUT, &target, &[200, 201]).await;
        }
        // A node that the last fault has restarted refuses commands until its machines are loaded.
        let client = self.random_client();
        let is_ready = async |_: &mut Self| client.passes("/readyz").await;
        self.expect("a node is ready", is_ready).await;

        let end = Instant::now() + SECOND + self.random_long_pause();
        let activate = format!("/machines/{SWITCHED}/activate?module={module}");
        let activations = async {
            while Instant::now() < end {
                let activated = client.try_follow(Method::POST, &activate, "");
                let _ = tokio::join!(activated, sleep(SECOND));
            }
        };
        let writes = async {
            let mut writes = Vec::new();
            while Instant::now() < end {
                writes.push(self.write_probe().await);
                sleep(PAUSE).await;
            }
            writes
        };
        let (writes, counters, switched, ..) = tokio::join!(
            writes,
            join_all(COUNTERS.map(|name| send(&client, name, &["add"], end))),
            send(&client, SWITCHED, &["add"], end),
            send(&client, TROUBLED, &["panic", "spin", "recurse"], end),
            send(&client, FULL, &["eat"], end),
            activations,
        );
        self.expect_most("main", writes.into_iter());
        self.expect_distinct(SWITCHED, &switched);
        for (name, counts) in COUNTERS.into_iter().zip(counters) {
            self.expect_most(name, counts.iter().map(Option::is_some));
            self.expect_distinct(name, &counts);
        }

        for name in added {
            let target = format!("/machines/{name}");
            self.insist_on(Method::DELETE, &target, &[200, 404]).await;
        }
        true
    }

    fn expect_most(&self, machine: &str, succeeded: impl ExactSizeIterator<Item = bool>) {
        let all = succeeded.len();
        let failed = succeeded.filter(|succeeded| !succeeded).count();
        if 2 * failed > all {
            self.run.violation(format!(
                "machines in trouble have stopped {machine}: {failed} of {all} commands failed"
            ));
        }
    }

    fn expect_distinct(&self, machine: &str, counts: &[Option<String>]) {
        let mut seen = BTreeSet::new();
        if let Some(count) = counts.iter().flatten().find(|count| !seen.insert(*count)) {
            self.run
                .violation(format!("{machine} has counted to {count} twice"));
        }
    }
}

/// Lets the clients of a machine send these commands in turn. Returns the responses, `None` for a command that failed.
async fn send(
    client: &Client,
    machine: &str,
    commands: &[&'static str],
    end: Instant,
) -> Vec<Option<String>> {
    let target = format!("/machines/{machine}/apply");
    let clients = (0..CLIENTS).map(async |number| {
        let mut responses = Vec::new();
        while Instant::now() < end {
            let command = commands[(number + responses.len()) % commands.len()];
            let answer = client.try_follow(Method::POST, &target, command).await;
            let is_done = Outcome::of(&answer) == Outcome::Acknowledged;
            responses.push(
                answer
                    .ok()
                    .filter(|_| is_done)
                    .map(|it| it.text().to_owned()),
            );
            sleep(PAUSE).await;
        }
        responses
    });
    join_all(clients).await.concat()
}
