//! Random switches beside concurrent writers. Each write has a key of its own, so none replaces another.

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::time::Duration;

use fastrand::Rng;
use reqwest::Method;
use rkv_kv_api::{Command, Message};
use rkv_tests::wait::{check, eventually};
use rkv_tests::{Client, Cluster};

use super::{SMALL_LIMITS, list, pairs_of};

const MACHINE: &str = "/machines/side";

struct Run {
    cluster: Cluster,
    rng: Rng,
    /// Two stored machines and a memory machine, which can read each other's states.
    modules: Vec<String>,
    /// The keys of the states that were exported before they were deleted.
    exported: BTreeSet<String>,
}

/// Writes for ever, and notes the keys that were acknowledged.
async fn write(nodes: &[Client], writer: usize, acknowledged: &Mutex<BTreeSet<String>>) {
    for number in 0.. {
        let key = format!("{writer}-{number}");
        let put = Command::put(key.as_str(), [b'x'; 200]).encode_to_vec();
        let path = format!("{MACHINE}/apply");
        let answer = nodes[number % nodes.len()]
            .try_follow(Method::POST, &path, put)
            .await;
        if answer.is_ok_and(|answer| answer.status == 200) {
            acknowledged.lock().expect("no panic").insert(key);
        } else {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
}

impl Run {
    async fn start(mut cluster: Cluster, nodes: u64, bug: Option<&str>, seed: u64) -> Self {
        let failpoints = [SMALL_LIMITS].into_iter().chain(bug).collect::<Vec<_>>();
        cluster.set_failpoints(Some(failpoints.join(";")));
        cluster.grow_to(nodes).await;
        let client = cluster.client(1);
        let mut modules = vec![client.active_module().await];
        for package in ["next-store", "rkv-quota-memory"] {
            modules.push(client.upload(package).await.module());
        }
        Self {
            cluster,
            rng: Rng::with_seed(seed),
            modules,
            exported: BTreeSet::new(),
        }
    }

    async fn some_request(&mut self, client: &Client) -> (Method, String) {
        let module = &self.modules[self.rng.usize(..5) / 2];
        if client.get(MACHINE).await.status == 404 && self.rng.bool() {
            return (Method::PUT, format!("{MACHINE}?module={module}"));
        }
        let path = match self.rng.u32(..12) {
            0..4 => format!("{MACHINE}/activate?module={module}"),
            4 => format!("{MACHINE}/activate?module={module}&state=reset"),
            5 => format!("{MACHINE}/rollback"),
            6..8 => format!("{MACHINE}/rollback?state=previous"),
            8 => return (Method::DELETE, MACHINE.to_owned()),
            9 => return (Method::DELETE, format!("{MACHINE}/previous")),
            _ => match self.rng.choice(list(client).await) {
                Some(kept) => format!("/kept/{}/restore", kept["id"]),
                None => "/kept/side/restore".to_owned(),
            },
        };
        (Method::POST, path)
    }

    /// Sends a switch, sometimes twice, cut off, or with a kill during it. Returns whether there was no room for it.
    async fn step(&mut self) -> bool {
        let client = self.cluster.leader_client().await;
        let (method, path) = self.some_request(&client).await;
        let send = || client.try_follow(method.clone(), &path, "");
        let moment = Duration::from_micros(self.rng.u64(..30_000));
        let answer = match self.rng.u32(..10) {
            0 => tokio::join!(send(), send()).1.ok(),
            1 => send().await.and(send().await).ok(),
            2 => tokio::time::timeout(moment, send())
                .await
                .ok()
                .and_then(Result::ok),
            3 => {
                let _ = tokio::time::timeout(moment, send()).await;
                let victim = self.rng.choice(self.cluster.ids()).expect("a node");
                self.cluster.node_mut(victim).kill9();
                self.cluster.restart(victim).await;
                None
            }
            _ => send().await.ok(),
        };
        tokio::time::sleep(moment).await;
        answer.is_some_and(|answer| answer.status == 409 && answer.text().contains("rkv kept rm"))
    }

    /// Exports the protected states, and deletes all but `stay` of them. An ordinary state must not be needed.
    async fn export(&mut self, stay: usize) {
        let client = self.cluster.leader_client().await;
        let mut all = list(&client).await;
        all.retain(|kept| kept["protected"] == true);
        for kept in all.iter().rev().skip(stay) {
            let path = format!("/kept/{}", kept["id"]);
            // A request that was cut off can still restore the state.
            if client.get(&path).await.status == 200 {
                self.exported
                    .extend(pairs_of(&client, kept).await.into_keys());
                client.follow(Method::DELETE, &path, "").await;
            }
        }
    }

    /// Lets a new node take the place of all others.
    async fn replace_all_nodes(&mut self) {
        let old = self.cluster.ids();
        self.cluster.grow_to(old.len() as u64 + 1).await;
        for id in old {
            let path = format!("/nodes/{id}?addr={}", self.cluster.raft_addr(id));
            let new = self
                .cluster
                .client(*self.cluster.ids().last().expect("a node"));
            eventually("an old node is removed", async || {
                let answer = new.try_follow(Method::DELETE, &path, "").await;
                check(
                    answer
                        .as_ref()
                        .is_ok_and(|answer| [200, 404].contains(&answer.status.into())),
                    || format!("{answer:?}"),
                )
            })
            .await;
            self.cluster.forget(id);
        }
    }

    /// Returns the acknowledged keys that no state has, and how often a switch has found no room.
    async fn lost_keys(mut self, steps: u32) -> (Vec<String>, u32) {
        let add = format!("{MACHINE}?module={}", self.modules[0]);
        self.cluster
            .leader_client()
            .await
            .follow(Method::PUT, &add, "")
            .await
            .expect(201);
        let ids = self.cluster.ids().into_iter();
        let nodes: Vec<Client> = ids.map(|id| self.cluster.client(id)).collect();
        let (acknowledged, mut refusals) = (Mutex::default(), 0);
        let writing =
            futures::future::join_all((0..2).map(|writer| write(&nodes, writer, &acknowledged)));
        let switching = async {
            for _ in 0..steps {
                if self.step().await {
                    refusals += 1;
                    self.export(1).await;
                }
            }
        };
        tokio::select! { _ = writing => {}, () = switching => {} }
        self.replace_all_nodes().await;
        self.export(0).await;
        let client = self.cluster.leader_client().await;
        if client.get(MACHINE).await.status == 200 {
            client.delete(MACHINE).await.expect(200);
        }
        self.export(0).await;
        let acknowledged = acknowledged.into_inner().expect("no panic");
        assert!(
            acknowledged.len() > 50,
            "only {} writes",
            acknowledged.len()
        );
        (
            acknowledged.difference(&self.exported).cloned().collect(),
            refusals,
        )
    }
}

#[tokio::test]
async fn random_switches_lose_no_acknowledged_write() {
    let run = Run::start(Cluster::empty(&[]), 1, None, 1).await;
    assert_eq!(run.lost_keys(40).await.0, [""; 0]);
}

#[tokio::test]
#[ignore = "needs much time"]
async fn random_switches_on_three_nodes_lose_no_acknowledged_write() {
    let mut refusals = 0;
    for seed in 2..5 {
        let run = Run::start(Cluster::electing(&[]), 3, None, seed).await;
        let (lost, refused) = run.lost_keys(80).await;
        assert_eq!(lost, [""; 0], "seed {seed}");
        refusals += refused;
    }
    assert!(
        refusals > 0,
        "no switch has reached the limit of kept states"
    );
}

#[tokio::test]
#[ignore = "needs much time"]
async fn random_switches_detect_injected_bugs_that_lose_writes() {
    'bugs: for bug in ["kept-state-has-limit=return", "removal-loses-writes=return"] {
        for seed in 1..=10 {
            let run = Run::start(Cluster::empty(&[]), 1, Some(bug), seed).await;
            if !run.lost_keys(60).await.0.is_empty() {
                continue 'bugs;
            }
        }
        panic!("no run has found the bug {bug}");
    }
}
