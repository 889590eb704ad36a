//! The data directory and the backup of each format open, whole. `docs/reference/formats.md` lists the formats.
//!
//! | format | has, beside keys with a history and a lease |
//! | --- | --- |
//! | 2 to 6 | the machine `counter` (`tests/guests/faulty`), which has counted to 3 |
//! | 3 | a lagging part of that machine in its snapshots |
//! | 4 | certificates, a user, and a rotation of the CAs after its second step |
//! | 5 | the key `changed`, which was `before` at an activation of the store |
//! | 6 | the example `seats` with one seat sold, and a role that may only `hold` |
//! | 7 | `formats/post.ts` with two messages, a user with a role, a kept backup, and the log of a killed node |
//! | 8 | the same with a kept state instead of the kept backup, and a quota that is full |

use std::fs;

use rkv_tests::wait::{TIMEOUT, until};
use rkv_tests::{Client, Cluster, assert_contains, assert_exit, copy_folder};
use serde_json::{Value, json};

use crate::samples::{expect_answers, unpack, unstarted};
use crate::tools::{contents, migrate, restore, run};

/// The first format whose sample has a log version that a node runs.
const FIRST_RUNNING: u32 = 7;

async fn data_and_backup_open(format: u32) {
    let (sample, mut cluster) = (format.to_string(), unstarted());
    let (dir, old) = (cluster.data_dir(1), cluster.folder().join("old"));
    unpack(&sample, &old).await;
    unpack(&sample, &dir).await;
    if format < FIRST_RUNNING {
        expect_refusal(&cluster).await;
        fs::remove_dir_all(&dir).expect("it is removed");
        assert_exit(&migrate(&[&old], &dir, None).await, 0, &["next"]);
    }
    cluster.node_mut(1).start();
    // A debug build needs most of a minute of CPU time for a sample's interpreter, and shares the CPU with other tests.
    until("the modules are compiled", 10 * TIMEOUT, async || {
        cluster.client(1).passes("/readyz").await
    })
    .await;
    cluster.ready().await;
    expect_all(&cluster.client(1), format).await;
    match format {
        7 => expect_kept_backup(&cluster).await,
        8 => expect_kept_state(&cluster.client(1)).await,
        _ => {}
    }

    let mut from_backup = unstarted();
    let exit = restore(&old.join("backup.rkv"), &from_backup.data_dir(1), 1).await;
    assert_exit(&exit, 0, &["next"]);
    // Saves compiling the modules again.
    copy_folder(&dir.join("cache"), &from_backup.data_dir(1).join("cache"));
    from_backup.restart(1).await;
    expect_all(&from_backup.client(1), format).await;
    let stats = from_backup.client(1).stats().await;
    assert_eq!(stats.log_version, stats.newest_log_version);
}

/// Checks that node 1 refuses its data, names both ways out, and changes nothing.
pub(crate) async fn expect_refusal(cluster: &Cluster) {
    let before = contents(&cluster.data_dir(1));
    let arguments = cluster.node(1).spec().arguments();
    let arguments: Vec<_> = arguments.iter().map(AsRef::as_ref).collect();
    let ways_out = ["0.4.0", "rkv upgrade finish", "rkvd migrate"];
    assert_exit(&run(&arguments).await, 1, &ways_out);
    assert!(
        contents(&cluster.data_dir(1)) == before,
        "a file has changed"
    );
}

/// Compares the contents with those of the sample, and then uses each of its machines.
async fn expect_all(client: &Client, format: u32) {
    expect_answers(client, &format.to_string()).await;
    client.put("written-now", "x").await;
    if (2..=6).contains(&format) {
        let count = client.post("/machines/counter/apply", "add").await;
        assert_eq!(count.expect(200).text(), "4");
    }
    if format == 8 {
        let refusal = client.post("/keys/key-21?val=x", "").await;
        assert_contains!(refusal.problem(422).detail, "20 are in use");
    }
    match format {
        4 => assert_contains!(client.get_text("/ca").await, "\"switched\""),
        5 => {
            let back = client.post_until_final("/fsm/rollback?state=previous", "");
            back.await.expect(200);
            client.assert_value("changed", "before").await;
        }
        6 => {
            // Also with today's SDK.
            let module = client.upload("rkv-example-seats").await.module();
            let path = format!("/machines/seats/activate?module={module}");
            client.post_ok(&path, "").await;
            let mine = client.post("/machines/seats/queries/mine", "").await;
            assert_contains!(mine.text(), "\"T-1\"");
        }
        7 | 8 => {
            let greeting = json!({"name": "dora"}).to_string();
            client
                .post_ok("/machines/post/commands/greet", greeting)
                .await;
            let taken = client
                .post_ok("/machines/post/commands/mail_take", "{}")
                .await;
            assert_contains!(taken.text(), "hello ann", "hello bob", "hello dora");
        }
        _ => {}
    }
}

macro_rules! formats {
    ($($test:ident: $format:literal,)*) => {$(
        #[tokio::test]
        async fn $test() {
            data_and_backup_open($format).await;
        }
    )*};
}

formats! {
    the_data_and_the_backup_of_format_1_open: 1,
    the_data_and_the_backup_of_format_2_open: 2,
    the_data_and_the_backup_of_format_3_open: 3,
    the_data_and_the_backup_of_format_4_open: 4,
    the_data_and_the_backup_of_format_5_open: 5,
    the_data_and_the_backup_of_format_6_open: 6,
    the_data_and_the_backup_of_format_7_open: 7,
    the_data_and_the_backup_of_format_8_open: 8,
}

/// Checks that the removed service of format 8 comes back with its message.
async fn expect_kept_state(client: &Client) {
    let restored = client.post_until_final("/kept/gone/restore", "").await;
    restored.expect(200);
    let taken = client.post_ok("/machines/gone/commands/mail_take", "{}");
    assert_contains!(taken.await.text(), "hello carl");
}

/// Checks that node 1 serves the kept backup of format 7, which has the rows of a removed service.
async fn expect_kept_backup(cluster: &Cluster) {
    let client = cluster.client(1);
    let stats: Value = client.get_json("/stats").await;
    let name = stats["kept_backups"][0]["file"].as_str();
    let path = format!("/backup?kept={}", name.expect("a kept backup"));
    let file = cluster.folder().join("kept.rkv");
    fs::write(&file, client.get(&path).await.expect(200).body).expect("a file");
    let rows = run(&["export".as_ref(), file.as_ref(), "gone".as_ref()]).await;
    assert_exit(&rows, 0, &[r#"{"name":"carl"}"#, "hello carl"]);
}

#[tokio::test]
async fn a_migration_carries_over_kept_backups_and_the_client_credentials_directory() {
    let mut cluster = unstarted();
    let [old, other] = ["old", "other"].map(|name| cluster.folder().join(name));
    // The smallest sample needs the least time.
    unpack("1", &old).await;
    unpack("7", &other).await;
    copy_folder(&other.join("kept"), &old.join("kept"));
    fs::create_dir(old.join("client")).expect("a folder");
    let exit = migrate(&[&old], &cluster.data_dir(1), None).await;
    assert_exit(&exit, 0, &["next"]);
    assert!(cluster.data_dir(1).join("client").is_dir());
    cluster.restart(1).await;
    expect_kept_backup(&cluster).await;
}

#[tokio::test]
#[ignore = "needs much time"]
async fn operations_that_discard_state_are_refused_until_the_upgrade_is_finished() {
    let mut cluster = unstarted();
    unpack("7", &cluster.data_dir(1)).await;
    cluster.restart(1).await;
    let client = cluster.client(1);
    expect_answers(&client, "7").await;
    let module = client.upload("rkv-kv").await.module();
    let activate = format!("/fsm/activate?module={module}");
    client.put("changed", "before").await;
    client.post_ok(&activate, "").await;
    client.put("changed", "after").await;
    let refusals = [
        client.delete("/machines/post").await,
        client.post(&format!("{activate}&state=reset"), "").await,
        client.post("/fsm/rollback?state=previous", "").await,
    ];
    for refusal in refusals {
        assert_contains!(refusal.problem(409).detail, "rkv upgrade finish");
    }
    client.assert_value("changed", "after").await;

    client.post_ok("/upgrade", "").await;
    client.delete("/machines/post").await.expect(200);
    // The rollback state is from before the upgrade.
    client.post_ok("/fsm/rollback?state=previous", "").await;
    client.assert_value("changed", "before").await;
    cluster.kill_together(&[1]);
    cluster.restart(1).await;
    let client = cluster.client(1);
    for machine in ["main", "post"] {
        let path = format!("/kept/{machine}/restore");
        client.post_until_final(&path, "").await.expect(200);
    }
    client.assert_value("changed", "after").await;
    let taken = client.post_ok("/machines/post/commands/mail_take", "{}");
    assert_contains!(taken.await.text(), "hello ann", "hello bob");
}
