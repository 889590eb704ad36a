//! `rkv archive`, and the exports that read the past.

mod corrected;
mod damage;
mod guide;
mod hardship;
mod history;
mod life;
mod mending;
mod raw_pairs;
mod s3;
mod sample;

use std::collections::BTreeMap;

use rkv_tests::{Client, output_of};
use serde_json::json;

use super::*;

const LEDGER: &str = include_str!("../../../fsm-guest/examples/ledger/ledger.ts");

/// The ledger with a fee of 1 for each transfer.
fn ledger_with_fee() -> String {
    let bad = LEDGER.replace(
        "source.balance -= amount;",
        "source.balance -= amount + 1n;",
    );
    assert_ne!(bad, LEDGER);
    bad.replace("source.balance < amount", "source.balance <= amount")
}

/// A place, and a folder for the commands that use it.
struct Archive {
    folder: TempDir,
    place: String,
    variables: Vec<(&'static str, String)>,
    starts: usize,
}

impl Archive {
    fn in_folder() -> Self {
        Self::at("archive", Vec::new())
    }

    fn at(place: &str, variables: Vec<(&'static str, String)>) -> Self {
        Self {
            folder: TempDir::new().expect("a folder"),
            place: place.to_owned(),
            variables,
            starts: 0,
        }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// A script in which `$PLACE` is the place.
    fn shell(&self, nodes: &[SocketAddr], script: &str) -> Command {
        let mut shell = shell(nodes, script, self.folder.path());
        shell.env("PLACE", &self.place).envs(self.variables.clone());
        shell
    }

    fn start(&mut self, cluster: &Cluster, flags: &str) -> Process {
        self.starts += 1;
        let script = format!("exec rkv archive run $PLACE {flags}");
        let log = self.path(&format!("archiver-{}.log", self.starts));
        Process::spawn(self.shell(&addresses(cluster), &script), &log).expect("it starts")
    }

    /// Starts an archiver, and waits for its first base.
    async fn begin(&mut self, cluster: &Cluster) -> Process {
        let archiver = self.start(cluster, "");
        archiver.wait_for_log("stored a base", TIMEOUT).await;
        archiver
    }

    async fn output(&self, nodes: &[SocketAddr], script: &str) -> Output {
        output_of(self.shell(nodes, script)).await
    }

    /// The standard output of a script that needs no cluster.
    async fn said(&self, script: &str) -> String {
        texts(self.output(&[], script).await, 0).0
    }

    /// The [`pairs`] of the newest state that can be restored.
    async fn latest(&self) -> String {
        pairs(&self.said("rkv export --from $PLACE --at latest").await)
    }

    async fn json(&self, script: &str) -> Value {
        serde_json::from_str(&self.said(&format!("{script} -o json")).await).expect("JSON")
    }

    /// The errors of a script that fails without any result.
    async fn refused(&self, script: &str) -> String {
        let (result, errors) = texts(self.output(&[], script).await, 1);
        assert_eq!(result, "", "{errors}");
        errors
    }

    /// Waits until all that the leader has committed can be restored. Returns that index.
    async fn catch_up(&self, cluster: &mut Cluster) -> u64 {
        let leader = cluster.leader().await;
        let index = committed(&cluster.client(leader)).await;
        eventually("the archive has the last entry", async || {
            let status = self.output(&[], "rkv archive status $PLACE -o json").await;
            let json: Value = serde_json::from_slice(&status.stdout).unwrap_or_default();
            let last = json["spans"]
                .as_array()
                .and_then(|spans| spans.last()?["to"]["index"].as_u64());
            check(last >= Some(index), || format!("{index}: {status:?}"))
        })
        .await;
        index
    }

    /// The objects of one kind in a folder, oldest first.
    fn objects(&self, kind: &str) -> Vec<PathBuf> {
        let clusters = fs::read_dir(self.path(&self.place)).expect("a place");
        let folders = clusters.map(|entry| entry.expect("a folder").path().join(kind));
        let files = folders.flat_map(fs::read_dir).flatten();
        let mut objects: Vec<PathBuf> = files.map(|entry| entry.expect("a file").path()).collect();
        objects.sort();
        objects
    }
}

async fn committed(client: &Client) -> u64 {
    client.stats().await.committed_index.expect("an entry")
}

/// The keys and values of an export.
fn pairs(export: &str) -> String {
    let pair = |line| {
        let pair: Value = serde_json::from_str(line).expect("JSON");
        let text = |name: &str| pair[name].as_str().expect("text").to_owned();
        format!("{}={}", text("key"), text("value"))
    };
    export.lines().map(pair).collect::<Vec<_>>().join(" ")
}

async fn call(client: &Client, function: &str, arguments: Value) -> rkv_tests::Answer {
    let (machine, function) = function.split_once(' ').expect("two words");
    let path = format!("/machines/{machine}/commands/{function}");
    client.post_until_final(&path, arguments.to_string()).await
}

/// Opens accounts of the machine `ledger`, each with this balance.
async fn open_accounts(client: &Client, names: &[&str], amount: u64) {
    for account in names {
        call(client, "ledger open", json!({ "account": account }))
            .await
            .expect(200);
        let deposit = json!({ "account": account, "amount": amount });
        call(client, "ledger deposit", deposit).await.expect(200);
    }
}

/// Ships [`ledger_with_fee`], and returns the start of its id.
async fn ship_the_fee(archive: &Archive, nodes: &[SocketAddr]) -> String {
    fs::write(archive.path("bad.ts"), ledger_with_fee()).expect("writes");
    fs::write(archive.path("fixed.ts"), LEDGER).expect("writes");
    let shipped = archive
        .output(nodes, "rkv machine ship ledger bad.ts")
        .await;
    let shipped = texts(shipped, 0).0;
    shipped.lines().last().expect("a line")[..12].to_owned()
}
