//! etcd's command line, over all commands for data.

use std::io::Write;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use rkv_tests::{Client, Cluster, assert_contains, require_program, run_program};

use crate::INSTALL;

#[derive(Debug, Clone)]
pub(crate) struct Etcdctl {
    pub(crate) program: PathBuf,
    pub(crate) endpoints: String,
}

impl Etcdctl {
    pub(crate) fn of(cluster: &Cluster) -> Self {
        let ids = cluster.ids().into_iter();
        let endpoints: Vec<String> = ids.map(|id| cluster.http_addr(id).to_string()).collect();
        Self {
            program: require_program("etcdctl", INSTALL),
            endpoints: endpoints.join(","),
        }
    }

    pub(crate) fn command(&self, arguments: &str) -> Command {
        let mut command = Command::new(&self.program);
        command.env("ETCDCTL_API", "3");
        command.args(["--endpoints", &self.endpoints]);
        command.args(arguments.split_whitespace());
        command
    }

    pub(crate) async fn run(&self, arguments: &str) -> String {
        run_program(self.command(arguments)).await
    }

    /// The error of a command that has to fail.
    pub(crate) fn fail(&self, arguments: &str) -> String {
        let output = self.command(arguments).output().expect("it starts");
        assert!(!output.status.success(), "{arguments}");
        String::from_utf8_lossy(&output.stderr).into_owned()
    }
}

async fn start() -> (Cluster, Etcdctl) {
    let cluster = Cluster::start(3).await;
    let etcdctl = Etcdctl::of(&cluster);
    (cluster, etcdctl)
}

#[tokio::test]
#[ignore = "needs etcd and etcdctl"]
async fn etcdctl_and_the_http_api_read_and_write_the_same_keys() {
    let (cluster, etcdctl) = start().await;
    let node: Client = cluster.client(3);
    assert_eq!(etcdctl.run("put a/1 one").await, "OK\n");
    assert_eq!(node.get("/keys/a%2F1").await.text(), "one");
    node.put("a/2", "two").await;
    assert_eq!(etcdctl.run("get a/ --prefix").await, "a/1\none\na/2\ntwo\n");
    let last = "get a/ --prefix --limit 1 --order=DESCEND --sort-by=KEY --print-value-only";
    assert_eq!(etcdctl.run(last).await, "two\n");
    assert_eq!(
        etcdctl.run("get a/2 --from-key --keys-only").await,
        "a/2\n\n"
    );
    assert_eq!(etcdctl.run("get a/1 a/2").await, "a/1\none\n");
    assert_eq!(etcdctl.run("put a/1 1 --prev-kv").await, "OK\na/1\none\n");
    assert_eq!(etcdctl.run("get a/1 --rev 2").await, "a/1\none\n");
    assert_eq!(
        etcdctl.run("del a/ --prefix --prev-kv").await,
        "2\na/1\n1\na/2\ntwo\n"
    );
    assert_eq!(etcdctl.run("compaction 4").await, "compacted revision 4\n");
    let compacted = etcdctl.fail("get a/1 --rev 2");
    assert_contains!(compacted, "required revision has been compacted");
}

#[tokio::test]
#[ignore = "needs etcd and etcdctl"]
async fn a_txn_runs_its_success_branch_when_all_comparisons_hold() {
    let (_cluster, etcdctl) = start().await;
    etcdctl.run("put a 1").await;
    let mut command = etcdctl.command("txn");
    command.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = command.spawn().expect("it starts");
    let text = "mod(\"a\") > \"0\"\nvalue(\"a\") = \"1\"\n\nput a 2\nget a\n\nput a 3\n\n";
    let mut stdin = child.stdin.take().expect("a pipe");
    stdin.write_all(text.as_bytes()).expect("it reads");
    drop(stdin);
    let output = child.wait_with_output().expect("it ends").stdout;
    assert_eq!(String::from_utf8_lossy(&output), "SUCCESS\n\nOK\n\na\n2\n");
}

#[tokio::test]
#[ignore = "needs etcd and etcdctl"]
async fn leases_locks_and_elections_work() {
    let (_cluster, etcdctl) = start().await;
    let granted = etcdctl.run("lease grant 100").await;
    let id = granted.split(' ').nth(1).expect("an id").to_owned();
    etcdctl.run(&format!("put leased 1 --lease={id}")).await;
    let lease = etcdctl.run(&format!("lease timetolive {id} --keys")).await;
    assert_contains!(lease, "granted with TTL(100s)", "attached keys([leased])");
    assert!(etcdctl.run("lease list").await.contains(&id));
    let renewed = etcdctl.run(&format!("lease keep-alive --once {id}")).await;
    assert_contains!(renewed, "keepalived with TTL(100)");
    etcdctl.run(&format!("lease revoke {id}")).await;
    assert_eq!(etcdctl.run("get leased").await, "");
    let unknown = etcdctl.fail(&format!("put leased 1 --lease={id}"));
    assert_contains!(unknown, "requested lease not found");
    assert_eq!(etcdctl.run("lock m echo held").await, "held\n");
}

/// The health as etcd has it, for probes. Without parameters it is rkv's own.
#[tokio::test]
async fn the_health_endpoint_answers_in_etcd_format_when_given_etcd_parameters() {
    let (_cluster, client) = Cluster::single(&[]).await;
    let probes = ["/health?serializable=true", "/health?exclude=NOSPACE"];
    for probe in probes {
        let health = client.get(probe).await.expect(200);
        assert_eq!(health.text(), r#"{"health":"true"}"#);
    }
}

#[tokio::test]
#[ignore = "needs etcd and etcdctl"]
async fn members_and_their_state_are_reported() {
    let (mut cluster, etcdctl) = start().await;
    let members = etcdctl.run("member list").await;
    for id in cluster.ids() {
        let address = cluster.http_addr(id).to_string();
        assert_contains!(members, &format!("http://{address}"));
    }
    etcdctl.run("endpoint health --cluster").await;
    // With URLs instead of addresses, which this client sends as the host of its requests.
    let all = etcdctl.run("endpoint status --cluster").await;
    assert_eq!(all.lines().count(), 3, "{all}");
    etcdctl.run("put a 1").await;
    cluster.assert_same_state().await;
    let hashes = etcdctl.run("endpoint hashkv").await;
    let hash = |line: &str| line.split(", ").nth(1).map(str::to_owned);
    let hashes: Vec<_> = hashes.lines().map(hash).collect();
    assert_eq!(hashes.len(), 3);
    assert!(hashes.iter().all(|hash| *hash == hashes[0]), "{hashes:?}");
    let unknown = etcdctl.fail("move-leader 99");
    assert_contains!(unknown, "bad leader transferee");
    let next = cluster.follower().await;
    let moved = etcdctl.run(&format!("move-leader {next}")).await;
    assert_contains!(moved, &format!("to {next}"));
    assert_eq!(cluster.leader().await, next);
    etcdctl.run("alarm list").await;
    etcdctl.run("defrag").await;
}

#[tokio::test]
#[ignore = "needs etcd and etcdctl"]
async fn etcdctl_prints_the_reason_when_a_write_once_rule_rejects_a_change() {
    let (cluster, etcdctl) = start().await;
    rkv_tests::command_line::said(&cluster, "rule add once write-once --prefix a/", 0).await;
    etcdctl.run("put a/1 one").await;
    for refused in ["put a/1 two", "del a/1", "del --prefix a"] {
        assert_contains!(
            etcdctl.fail(refused),
            "rule once: a/1 can be written only once"
        );
    }
}
