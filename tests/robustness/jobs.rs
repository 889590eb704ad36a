//! Clients of a job queue. No job is lost, none is done twice, and each take of a job has a higher token than those before.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use reqwest::Method;
use rkv_tests::wait::{TIMEOUT, check, until};
use rkv_tests::{Answer, Client, Cluster, Outcome};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::caller::post;
use crate::checker::JobRules;
use crate::history::Request;
use crate::run::{Run, lock};

/// The number of clients that add jobs, and also of workers.
const CLIENTS: u32 = 3;

const MAX_PAUSE_MS: u64 = 40;

/// Shorter than some faults, so that jobs come back while their workers still have them.
const VISIBLE_AFTER_MS: u64 = 1_000;

/// The kinds of requests in the report.
const ADD: &str = "queue: add";
const TAKE: &str = "queue: take";
const DONE: &str = "queue: done";

/// What clients know about a job.
#[derive(Debug, Default)]
struct Job {
    /// The cluster has acknowledged that it was added.
    is_added: bool,
    /// Whether it may have been done without an acknowledgement.
    may_be_done: bool,
    rules: JobRules,
}

#[derive(Debug, Deserialize)]
struct Taken {
    id: String,
    token: i64,
}

#[derive(Debug, Deserialize)]
struct Page {
    jobs: Vec<Taken>,
}

/// The queue of a cluster and what its clients have seen.
#[derive(Debug, Clone)]
pub(crate) struct Jobs {
    /// The path of the state machine.
    path: &'static str,
    known: Arc<Mutex<BTreeMap<String, Job>>>,
    requests: Arc<Mutex<Vec<Request>>>,
}

impl Jobs {
    pub(crate) fn new(path: &'static str) -> Self {
        Self {
            path,
            known: Arc::default(),
            requests: Arc::default(),
        }
    }

    /// All requests, for the table of the report.
    pub(crate) fn requests(&self) -> Vec<Request> {
        lock(&self.requests).clone()
    }

    pub(crate) fn start_clients(&self, run: &Arc<Run>, seed: u64, tasks: &mut JoinSet<()>) {
        for number in 0..CLIENTS {
            let random = fastrand::Rng::with_seed(seed ^ u64::from(number));
            let (adder, worker) = (self.clone(), self.clone());
            tasks.spawn(adder.add_jobs(Arc::clone(run), number, random.clone()));
            tasks.spawn(worker.work(Arc::clone(run), random));
        }
    }

    async fn add_jobs(self, run: Arc<Run>, client: u32, mut random: fastrand::Rng) {
        for number in 0.. {
            if run.is_over() {
                return;
            }
            {
                let _request = run.request_gate.read().await;
                let node = run.users.app.at(run.random_member(&mut random));
                let id = format!("job-{client}-{number}");
                lock(&self.known).insert(id.clone(), Job::default());
                let add = json!({"add": {"id": id, "payload": number, "tries": 1000}});
                let (outcome, _) = self.send(&run, &node, ADD, &add).await;
                if outcome == Outcome::Acknowledged
                    && let Some(job) = lock(&self.known).get_mut(&id)
                {
                    job.is_added = true;
                }
            }
            pause(&mut random).await;
        }
    }

    async fn work(self, run: Arc<Run>, mut random: fastrand::Rng) {
        while !run.is_over() {
            {
                let _request = run.request_gate.read().await;
                let node = run.users.app.at(run.random_member(&mut random));
                for job in self.take(&run, &node).await {
                    // Some workers forget their jobs.
                    if random.u8(..10) > 0 {
                        self.finish(&run, &node, &job).await;
                    }
                }
            }
            pause(&mut random).await;
        }
    }

    async fn take(&self, run: &Run, node: &Client) -> Vec<Taken> {
        let take = json!({"take": {"worker": "w", "n": 3, "visible_after_ms": VISIBLE_AFTER_MS}});
        let invoked = run.now();
        let (outcome, answer) = self.send(run, node, TAKE, &take).await;
        let Some(answer) = answer.filter(|_| outcome == Outcome::Acknowledged) else {
            return Vec::new();
        };
        let (taken, returned) = (parsed::<Page>(&answer).jobs, run.now());
        let mut known = lock(&self.known);
        for job in &taken {
            let Some(known) = known.get_mut(&job.id) else {
                run.violation(format!("nobody has added the job {job:?}"));
                continue;
            };
            if let Err(found) = known.rules.take(invoked, returned, job.token) {
                run.violation(format!("the job {}: {found}", job.id));
            }
        }
        taken
    }

    async fn finish(&self, run: &Run, node: &Client, job: &Taken) {
        let done = json!({"done": {"id": job.id, "token": job.token}});
        let (outcome, _) = self.send(run, node, DONE, &done).await;
        if let Some(known) = lock(&self.known).get_mut(&job.id) {
            known.may_be_done |= outcome == Outcome::Unknown;
            if outcome == Outcome::Acknowledged
                && let Err(found) = known.rules.finish(job.token)
            {
                run.violation(format!("the job {}: {found}", job.id));
            }
        }
    }

    async fn send(
        &self,
        run: &Run,
        node: &Client,
        kind: &'static str,
        command: &Value,
    ) -> (Outcome, Option<Answer>) {
        let sent = run.now();
        let path = format!("{}/apply", self.path);
        let (outcome, answer) = post(node, &path, command.to_string()).await;
        lock(&self.requests).push(Request {
            sent,
            outcome,
            kind,
        });
        (outcome, answer)
    }

    /// Finishes the remaining jobs, and checks that no job is missing.
    pub(crate) async fn check(&self, run: &Run, cluster: &mut Cluster) {
        let leader = cluster.leader().await;
        let client = cluster.client(leader);
        let query = format!("{}/query", self.path);
        until("all jobs are done", TIMEOUT, async || {
            for job in self.take(run, &client).await {
                self.finish(run, &client, &job).await;
            }
            let counts = client.try_send(Method::POST, &query, r#"{"queues":{}}"#);
            let counts = counts.await.map_err(|error| error.to_string())?;
            counts.has_status(200)?;
            let counts: BTreeMap<String, BTreeMap<String, u64>> = parsed(&counts);
            let left: u64 = counts.values().flat_map(BTreeMap::values).sum();
            check(left == 0 || run.has_failed(), || format!("{counts:?}"))
        })
        .await;
        let known = lock(&self.known);
        for (id, job) in known.iter() {
            if job.is_added && !job.rules.is_done() && !job.may_be_done {
                run.violation(format!("the job {id} is lost: {job:?}"));
            }
        }
    }
}

/// Parses the module's JSON response. `Answer::json` would fail, because the host does not know the
/// content type.
fn parsed<T: DeserializeOwned>(answer: &Answer) -> T {
    serde_json::from_slice(&answer.body).unwrap_or_else(|error| panic!("{error}: {answer}"))
}

async fn pause(random: &mut fastrand::Rng) {
    sleep(Duration::from_millis(random.u64(..MAX_PAUSE_MS))).await;
}
