//! Secure clusters over the years, and with wrong clocks.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::Command;

use rkv_tests::wait::{check, eventually};
use rkv_tests::{Cluster, assert_contains, output_of, require_program, rkvd};
use tempfile::TempDir;

use crate::secure::{grow, invited, start};

const DAY: i64 = 86_400;

/// Runs programs with a wall clock that the test sets.
struct Clock(TempDir);

impl Clock {
    fn new(ahead_seconds: i64) -> Self {
        let folders = fs::read_dir("/usr/lib").expect("a folder").flatten();
        let mut libraries = folders.map(|folder| folder.path().join("faketime/libfaketimeMT.so.1"));
        let library = libraries
            .find(|path| path.exists())
            .expect("libfaketime: hack/setup.sh --all");
        let clock = Self(TempDir::new().expect("a folder"));
        clock.set(ahead_seconds);
        let curl = require_program("curl", "hack/setup.sh");
        for (name, program) in [
            ("rkvd", rkvd()),
            ("rkv", rkvd().with_file_name("rkv")),
            ("curl", curl),
        ] {
            let script = format!(
                "#!/bin/sh\nexport LD_PRELOAD='{}' FAKETIME_TIMESTAMP_FILE='{}' FAKETIME_CACHE_DURATION=1 \
                 FAKETIME_DONT_FAKE_MONOTONIC=1\nexec '{}' \"$@\"\n",
                library.display(),
                clock.file("time").display(),
                program.display(),
            );
            fs::write(clock.file(name), script).expect("writes");
            fs::set_permissions(clock.file(name), fs::Permissions::from_mode(0o755))
                .expect("a mode");
        }
        clock
    }

    fn file(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    #[allow(clippy::disallowed_methods, reason = "no crash has to find it")]
    fn set(&self, ahead_seconds: i64) {
        fs::write(self.file("new"), format!("{ahead_seconds:+}\n")).expect("writes");
        fs::rename(self.file("new"), self.file("time")).expect("a rename");
    }

    /// Runs a line of the shell as the docs have it, in the folder of the clock. Returns all that it prints.
    async fn shell(&self, cluster: &Cluster, line: &str) -> Result<String, String> {
        let environment = cluster.data_dir(1).join("client/env");
        let line = format!(
            "exec 2>&1; . '{}' && PATH=$PWD:$PATH && {line}",
            environment.display()
        );
        let mut shell = Command::new("sh");
        shell.args(["-c", &line]).current_dir(self.0.path());
        let output = output_of(shell).await;
        let printed = String::from_utf8_lossy(&output.stdout).into_owned();
        if output.status.success() {
            Ok(printed)
        } else {
            Err(printed)
        }
    }

    async fn found(&self) -> Cluster {
        let mut cluster = Cluster::empty(&[]);
        cluster.set_daemon(self.file("rkvd"));
        let mut cluster = grow(cluster, 1).await;
        let invitation = self
            .shell(&cluster, "rkv node invite")
            .await
            .expect("an invitation");
        let second = invited(&mut cluster, invitation.trim());
        start(&mut cluster, second).await;
        cluster
    }

    /// Waits until root's files let a write through each node, by `rkv` and by OpenSSL.
    async fn expect_root_gets_in(&self, cluster: &Cluster) {
        for id in cluster.ids() {
            let node = format!("https://{}", cluster.http_addr(id));
            let line = format!(
                "rkv --timeout 2s -e {node} put a 1 && curl -fsS --cacert $RKV_CACERT --cert $RKV_CERT --key $RKV_KEY \
                 {node}/keys/a"
            );
            eventually("root gets in", async || self.shell(cluster, &line).await).await;
        }
    }
}

async fn restart_all(cluster: &mut Cluster, while_off: impl FnOnce()) {
    cluster.kill_together(&[1, 2]);
    while_off();
    cluster.start_each(&[1, 2]);
}

#[tokio::test]
#[ignore = "needs libfaketime"]
async fn root_can_still_connect_after_the_clock_advances_by_years() {
    let clock = Clock::new(0);
    let mut cluster = clock.found().await;
    clock
        .shell(&cluster, "rkv user certify root")
        .await
        .expect("a certificate");
    let copy = "rkv --cert root.crt --key root.key";

    clock.set(350 * DAY);
    clock.expect_root_gets_in(&cluster).await;
    eventually("client and node warn", async || {
        let said = clock.shell(&cluster, &format!("{copy} status")).await?;
        check(
            said.contains("root.crt expires in") && said.contains("expire within 30 days"),
            || said,
        )
    })
    .await;

    let mut ahead = 350 * DAY;
    for (days, is_off) in [(50, false), (3_650, false), (400, true), (3_650, true)] {
        ahead += days * DAY;
        if is_off {
            restart_all(&mut cluster, || clock.set(ahead)).await
        } else {
            clock.set(ahead)
        }
        clock.expect_root_gets_in(&cluster).await;
    }

    let said = clock
        .shell(&cluster, &format!("{copy} get a"))
        .await
        .expect_err("it has expired");
    assert_contains!(said, "has expired", "--user");
    let password = "RKV_PASSWORD=$(cat \"${RKV_CERT%.crt}.password\")";
    let line = format!("{password} {copy} --user root user certify root && {copy} get a");
    clock
        .shell(&cluster, &line)
        .await
        .expect("the password lets root in");
}

#[tokio::test]
#[ignore = "needs libfaketime"]
async fn root_can_connect_after_a_wrong_clock_at_cluster_creation_is_corrected() {
    for (years, restarts) in [(-55, false), (40, true)] {
        let clock = Clock::new(years * 365 * DAY);
        let mut cluster = clock.found().await;
        if restarts {
            restart_all(&mut cluster, || clock.set(0)).await
        } else {
            clock.set(0)
        }
        clock.expect_root_gets_in(&cluster).await;
    }
}

#[tokio::test]
#[ignore = "needs libfaketime"]
async fn a_login_token_is_extended_by_use_and_expires_when_idle() {
    let clock = Clock::new(0);
    let cluster = clock.found().await;
    let login = "RKV_PASSWORD=$(cat \"${RKV_CERT%.crt}.password\") rkv login root";
    let token = clock.shell(&cluster, login).await.expect("a token");
    let node = cluster.http_addr(2);
    let read = format!("RKV_TOKEN={} rkv -e https://{node} ls", token.trim());
    let seconds_left = async |is_wanted: &dyn Fn(u64) -> bool| {
        eventually("the token has its time", async || {
            let listed = clock.shell(&cluster, "rkv -o json token ls").await?;
            let token: serde_json::Value = serde_json::from_str(&listed).unwrap_or_default();
            check(is_wanted(token["expires_in"].as_u64().unwrap_or(0)), || {
                listed
            })
        })
        .await;
    };
    for ahead in [200, 400, 600] {
        clock.set(ahead);
        seconds_left(&|left| left < 200).await;
        eventually("the token is prolonged", async || {
            clock
                .shell(&cluster, &read)
                .await
                .expect("the token is valid");
            let listed = clock.shell(&cluster, "rkv -o json token ls").await?;
            let token: serde_json::Value = serde_json::from_str(&listed).expect("JSON");
            check(token["expires_in"].as_u64() > Some(200), || listed)
        })
        .await;
    }
    clock.set(1_000);
    seconds_left(&|left| left == 0).await;
    eventually("the token has expired", async || {
        let read = clock.shell(&cluster, &read).await;
        check(read.is_err(), || format!("{read:?}"))
    })
    .await;
}

#[tokio::test]
#[ignore = "needs libfaketime"]
async fn a_node_whose_clock_is_ahead_does_not_delete_valid_tokens() {
    let (clock, wrong) = (Clock::new(0), Clock::new(0));
    let mut cluster = clock.found().await;
    let add = "rkv token add root deploy --ttl 1h";
    clock.shell(&cluster, add).await.expect("a token");
    cluster.set_daemon(wrong.file("rkvd"));
    let invitation = clock.shell(&cluster, "rkv node invite").await;
    let third = invited(&mut cluster, invitation.expect("an invitation").trim());
    start(&mut cluster, third).await;
    wrong.set(7_200);
    let node = format!("https://{}", cluster.http_addr(third));
    eventually("its clock is ahead", async || {
        let listed = clock
            .shell(&cluster, &format!("rkv -e {node} token ls"))
            .await?;
        check(!listed.contains("deploy"), || listed)
    })
    .await;
    let login =
        format!("RKV_PASSWORD=$(cat \"${{RKV_CERT%.crt}}.password\") rkv -e {node} login root");
    clock.shell(&cluster, &login).await.expect("a login");
    let listed = clock.shell(&cluster, "rkv token ls").await.expect("a list");
    assert_contains!(listed, "deploy");
    let status = clock.shell(&cluster, "rkv status").await.expect("a status");
    assert_contains!(status, "the clock of node 3 is 120 minutes ahead");

    // Its token would be valid for that long on the others.
    wrong.set(200 * DAY);
    let password = fs::read_to_string(cluster.data_dir(1).join("client/root.password"));
    let login = serde_json::json!({ "user": "root", "password": password.expect("a file").trim() });
    eventually("it makes no token", async || {
        let answer = clock
            .shell(&cluster, &format!("curl -sk {node}/login -d '{login}'"))
            .await?;
        check(answer.contains("wrong_clock"), || answer)
    })
    .await;
}
