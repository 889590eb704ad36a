//! Replaces the module of `main` while another fault occurs.

use std::time::Duration;

use bytes::Bytes;
use reqwest::Method;
use rkv_tests::wait::check;
use rkv_tests::{Answer, Client};
use serde::Deserialize;
use tokio::time::timeout;

use super::Nemesis;
use super::failpoints::SWITCH_FAILPOINTS;

/// Timeout of a request. Longer than it takes to send a module to all nodes.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Deserialize)]
struct Module {
    module: String,
}

#[derive(Deserialize)]
struct Overview {
    active: Module,
}

impl Nemesis {
    pub(super) async fn switch_module(&mut self) -> bool {
        let Some(module) = self.random.choice(&self.modules).cloned() else {
            return false;
        };
        self.switch_and_back(module).await;
        true
    }

    /// Returns `None` if a step fails, which is then recorded as a violation.
    async fn switch_and_back(&mut self, module: Bytes) -> Option<()> {
        let before = self.module_of("/fsm").await?;
        let uploaded = self.upload(module).await?;
        let there = format!("/fsm/activate?module={uploaded}");
        let client = self.random_client();
        // The result does not matter: the activation is repeated below.
        let attempt = post(&client, &there, Bytes::new());
        let victim = if self.random.bool() {
            self.leader().await
        } else {
            self.follower().await
        };
        match self.random.u8(..3) {
            0 => drop(attempt.await),
            1 => {
                let kill = async {
                    self.short_pause().await;
                    self.kill(victim);
                };
                let _ = tokio::join!(attempt, kill);
                self.short_pause().await;
                self.start(victim);
            }
            _ => {
                self.arm(victim, &SWITCH_FAILPOINTS, 0);
                let _ = attempt.await;
                // The first attempt may have been refused while the node was starting.
                let client = self.random_client();
                let _ = post(&client, &there, Bytes::new()).await;
                self.kill_armed(victim);
                self.start(victim);
            }
        }
        self.activate(&there, &uploaded).await?;
        self.long_pause().await;
        if self.random.bool() {
            let client = self.random_client();
            let _ = post(&client, "/fsm/rollback", Bytes::new()).await;
        }
        let back = format!("/fsm/activate?module={before}");
        self.activate(&back, &before).await
    }

    pub(super) async fn upload(&mut self, module: Bytes) -> Option<String> {
        self.expect("a module is uploaded", async |nemesis| {
            let client = nemesis.random_client();
            let answer = post(&client, "/fsm/modules", module.clone()).await?;
            check([200, 201].contains(&answer.status), || answer.to_string())?;
            Ok(answer.json::<Module>().module)
        })
        .await
    }

    /// Repeats an activation until that module is active.
    async fn activate(&mut self, path: &str, module: &str) -> Option<()> {
        self.expect(&format!("{path} succeeds"), async |nemesis| {
            if active_at(&nemesis.random_client(), "/fsm").await? == module {
                return Ok(());
            }
            // May be refused until all nodes are back.
            let answer = post(&nemesis.random_client(), path, Bytes::new()).await?;
            Err(answer.to_string())
        })
        .await?;
        self.tally.activations += 1;
        Some(())
    }

    /// The active module of the machine at `path`.
    pub(super) async fn module_of(&mut self, path: &str) -> Option<String> {
        self.expect(&format!("{path} has a module"), async |nemesis| {
            active_at(&nemesis.random_client(), path).await
        })
        .await
    }
}

/// The active module of the machine at `path`.
async fn active_at(client: &Client, path: &str) -> Result<String, String> {
    // The query makes sure that the node is up to date. It does not matter if the module refuses
    // it.
    let query = format!("{path}/query");
    let read = ask(client.try_send(Method::POST, &query, "")).await?;
    check([200, 422].contains(&read.status), || read.to_string())?;
    let overview = ask(client.try_send(Method::GET, path, "")).await?;
    check(overview.status == 200, || overview.to_string())?;
    Ok(overview.json::<Overview>().active.module)
}

async fn post(client: &Client, path: &str, body: Bytes) -> Result<Answer, String> {
    ask(client.try_follow(Method::POST, path, body)).await
}

async fn ask(
    request: impl Future<Output = Result<Answer, rkv_tests::Unreachable>>,
) -> Result<Answer, String> {
    let answer = timeout(REQUEST_TIMEOUT, request).await;
    answer
        .map_err(|_| "no answer")?
        .map_err(|error| error.to_string())
}
