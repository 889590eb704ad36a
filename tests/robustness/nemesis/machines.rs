//! A fault that runs ten machines, of which three misbehave.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;
use reqwest::Method;
use rkv_tests::{Client, Outcome};
use tokio::time::{Instant, sleep};

use super::Nemesis;

/// The machine whose commands trap. Scenarios without it skip the fault.
pub(crate) const TROUBLED: &str = "troubled";

/// The limits of the misbehaving machines.
pub(crate) const LIMITS: &str = "&memory_mb=16&fuel=200000000";

/// Machines that count. Like `SWITCHED` and `FULL`, they exist only during the fault.
const COUNTERS: [&str; 4] = ["one", "two", "three", "four"];

/// A machine that counts, and is activated every second.
const SWITCHED: &str = "switched";

/// A machine that fills its memory.
const FULL: &str = "full";

/// Clients of each machine.
const CLIENTS: usize = 8;

/// The minimum number of commands per client. With fewer, one stall of the whole host would fail
/// most of a machine's commands.
const MIN_COMMANDS: usize = 8;

/// The pause between two requests of a client.
const PAUSE: Duration = Duration::from_millis(50);

const SECOND: Duration = Duration::from_secs(1);

/// The response to a command, or the reason why there is none.
type Response = Result<String, String>;

impl Nemesis {
    /// Adds six machines to the store, the ledger, the queue and [`TROUBLED`], makes three of them
    /// misbehave, and removes the six. The store and the counters must keep working meanwhile.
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
            while Instant::now() < end || writes.len() < MIN_COMMANDS {
                let is_done = self.write_probe().await;
                writes.push(
                    is_done
                        .then(String::new)
                        .ok_or("no write in time".to_owned()),
                );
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
        self.expect_most("main", &writes);
        self.expect_distinct(SWITCHED, &switched);
        for (name, counts) in COUNTERS.into_iter().zip(counters) {
            self.expect_most(name, &counts);
            self.expect_distinct(name, &counts);
        }

        for name in added {
            let target = format!("/machines/{name}");
            self.insist_on(Method::DELETE, &target, &[200, 404]).await;
        }
        true
    }

    fn expect_most(&self, machine: &str, results: &[Response]) {
        let failures: Vec<&String> = results
            .iter()
            .filter_map(|result| result.as_ref().err())
            .collect();
        let (failed, all) = (failures.len(), results.len());
        if 2 * failed > all {
            self.run.violation(format!(
                "machines in trouble have stopped {machine}: {failed} of {all} commands failed, the first with: {}", failures[0]
            ));
        }
    }

    fn expect_distinct(&self, machine: &str, counts: &[Response]) {
        let mut seen = BTreeSet::new();
        if let Some(count) = counts.iter().flatten().find(|count| !seen.insert(*count)) {
            self.run
                .violation(format!("{machine} has counted to {count} twice"));
        }
    }
}

/// Lets the clients of a machine send these commands in turn.
async fn send(
    client: &Client,
    machine: &str,
    commands: &[&'static str],
    end: Instant,
) -> Vec<Response> {
    let target = format!("/machines/{machine}/apply");
    let clients = (0..CLIENTS).map(async |number| {
        let mut responses = Vec::new();
        while Instant::now() < end || responses.len() < MIN_COMMANDS {
            let command = commands[(number + responses.len()) % commands.len()];
            let answer = client.try_follow(Method::POST, &target, command).await;
            let is_done = Outcome::of(&answer) == Outcome::Acknowledged;
            responses.push(match answer {
                Ok(answer) if is_done => Ok(answer.text().to_owned()),
                Ok(answer) => Err(answer.to_string()),
                Err(error) => Err(error.to_string()),
            });
            sleep(PAUSE).await;
        }
        responses
    });
    join_all(clients).await.concat()
}
