//! A random history with faults. At random entries, the archive has the state that the cluster had.

use super::s3::Server;
use super::*;

/// Snapshots are frequent, but the log stays, so that there is no gap.
const FLAGS: [&str; 4] = ["--snapshot-entries", "60", "--keep-entries", "100000"];

/// A machine's digest after an entry.
type Probe = (String, rkv_tests::views::Mark);

struct History {
    cluster: Cluster,
    archive: Archive,
    archiver: Process,
    rng: fastrand::Rng,
    probes: Vec<Probe>,
    /// The indexes of the cluster's own backups, which are named after them.
    backups: Vec<u64>,
}

impl History {
    async fn begin(mut archive: Archive, seed: u64) -> Self {
        let cluster = Cluster::start_electing(3, &FLAGS).await;
        let archiver = archive.begin(&cluster).await;
        for (name, package) in [
            ("seats", "rkv-example-seats"),
            ("post", "rkv-post"),
            ("jobs", "rkv-jobs"),
        ] {
            cluster.client(1).add_guest(name, package).await;
        }
        let rng = fastrand::Rng::with_seed(seed);
        Self {
            cluster,
            archive,
            archiver,
            rng,
            probes: Vec::new(),
            backups: Vec::new(),
        }
    }

    /// Any of these requests may be refused. A refusal is a part of the history too.
    async fn change(&mut self) {
        let (client, number) = (self.cluster.leader_client().await, self.rng.u64(1..30));
        let (key, nodes) = (format!("key/{number}"), addresses(&self.cluster));
        match self.rng.u8(..20) {
            0..6 => client.put(&key, vec![b'v'; self.rng.usize(..3_000)]).await,
            6 => drop(client.delete(&format!("/keys/{key}")).await),
            7 | 8 => drop(run(&nodes, &["put", &key, "short", "--ttl", "2s"], b"").await),
            9..12 => {
                let hold =
                    json!({ "show": 1, "seats": [number.to_string()], "seconds": number % 3 });
                call(&client, "seats hold", hold).await;
            }
            12 | 13 => {
                call(
                    &client,
                    "post post",
                    json!({ "from": number, "to": number + 3, "keys": 2 }),
                )
                .await
                .expect(200);
            }
            14..17 => {
                let add = json!({ "add": { "task": key } }).to_string();
                client.post_ok("/machines/jobs/apply", add).await;
            }
            17 => {
                let module = client
                    .upload(["seats-ts", "rkv-example-seats"][self.rng.usize(..2)])
                    .await
                    .module();
                client
                    .post_ok(&format!("/machines/seats/activate?module={module}"), "")
                    .await;
            }
            18 => {
                let path = [
                    "/machines/seats/rollback",
                    "/machines/seats/rollback?state=previous",
                ][self.rng.usize(..2)];
                client.post_until_final(path, "").await;
            }
            _ => drop(
                run(
                    &nodes,
                    &["user", "add", &format!("user{number}")],
                    b"a long password",
                )
                .await,
            ),
        }
    }

    async fn fault(&mut self, round: usize) {
        match round % 10 {
            2 | 7 => {
                let leader = self.cluster.leader().await;
                self.cluster.node_mut(leader).kill9();
                self.change().await;
                self.cluster.restart(leader).await;
            }
            4 => {
                let old = self.cluster.follower().await;
                self.cluster.grow_to(4).await;
                said(&self.cluster, &["node", "rm", &old.to_string(), "--yes"], 0).await;
                self.cluster.forget(old);
            }
            1 | 5 | 8 => {
                self.archiver.kill9();
                self.archiver = self.archive.start(&self.cluster, "");
            }
            _ => {}
        }
    }

    async fn round(&mut self, round: usize) {
        for _ in 0..self.rng.u8(3..12) {
            self.change().await;
        }
        let client = self.cluster.leader_client().await;
        let stats = client.stats().await;
        let (name, machine) = stats.all_machines().nth(round % 4).expect("four machines");
        self.probes
            .push((name.to_owned(), machine.digest.clone().expect("a digest")));
        if round % 10 == 9 {
            let backup = client.get("/backup").await.expect(200);
            let index: u64 = backup.header("rkv-index").parse().expect("a number");
            fs::write(self.archive.path(&format!("{index}.rkv")), &backup.body).expect("writes");
            self.backups.push(index);
        }
        self.fault(round).await;
    }

    async fn compare(mut self) {
        if !self.archiver.is_running() {
            // It was started while its place was down.
            self.archiver = self.archive.start(&self.cluster, "");
        }
        self.archive.catch_up(&mut self.cluster).await;
        let archive = &self.archive;
        for (machine, mark) in &self.probes {
            let restored = archive
                .json(&format!(
                    "rkv archive backup $PLACE then.rkv --force --at index:{}",
                    mark.index
                ))
                .await;
            assert_eq!(restored["index"], mark.index);
            assert_eq!(
                restored["digests"][machine], mark.digest,
                "{machine} at {}",
                mark.index
            );
        }
        for index in &self.backups {
            archive
                .said(&format!(
                    "rkv archive backup $PLACE then.rkv --force --at index:{index}"
                ))
                .await;
            let exports = async |file: &str| {
                let all = ["export", "machine export seats", "machine export post"]
                    .map(|verb| format!("rkv {verb} --from {file}"));
                archive.said(&all.join("\n")).await
            };
            assert_eq!(
                exports("then.rkv").await,
                exports(&format!("{index}.rkv")).await
            );
        }
        let verified = archive.json("rkv archive verify $PLACE").await;
        assert!(
            verified["compared_digests"].as_u64() > Some(0),
            "{verified}"
        );
        let log = archive.said("rkv archive log $PLACE").await;
        assert_contains!(
            log,
            "seats\thold",
            "seats\tactivate",
            "post\tpost",
            "add the user",
            "put key/"
        );
    }
}

#[tokio::test]
#[ignore = "needs much time"]
async fn restoring_from_a_folder_archive_reproduces_the_cluster_state_at_fifty_log_positions() {
    let mut history = History::begin(Archive::in_folder(), 1).await;
    for round in 0..50 {
        history.round(round).await;
    }
    history.compare().await;
}

#[tokio::test]
#[ignore = "needs SeaweedFS"]
async fn restoring_from_an_s3_archive_reproduces_the_cluster_state_despite_an_s3_outage() {
    let mut server = Server::start().await;
    let mut history = History::begin(server.archive(), 2).await;
    for round in 0..50 {
        history.round(round).await;
        match round {
            22 => {
                history.archive.catch_up(&mut history.cluster).await;
                server.kill();
                history.archiver.wait_for_log("falls behind", TIMEOUT).await;
            }
            24 => {
                server.restart();
                history
                    .archiver
                    .wait_for_log("archiving again", TIMEOUT)
                    .await;
            }
            _ => {}
        }
    }
    history.compare().await;
}
