//! Data that earlier versions have written. `docs/reference/formats.md` lists the formats.
//!
//! To add one, run the daemon of that commit with `--snapshot-entries 5`, write the keys below through it, take a backup
//! into its data directory, stop it with SIGTERM, and pack the directory without `cache`. From format 2 on there is also a state
//! machine `counter` (`tests/guests/faulty`) that has counted to 3. In format 3 it got `break-restore` on the way, so that its
//! part of the snapshots lags. Format 4 was restarted with `--secure --tls-clients optional`, and has the user `ann` and a
//! rotation of the CAs after its second step. In format 5 the key `changed` was `before` at an activation of the store, and is `after`.
//! Format 6 has the example `seats` with one seat sold, and a role that may only `hold`.

use std::fs;
use std::path::Path;
use std::process::Command;

use rkv_tests::{Cluster, NodeSpec, run_program};

async fn unpack(archive: &Path, target: &Path) {
    fs::create_dir_all(target).expect("a folder");
    let mut tar = Command::new("tar");
    tar.arg("-xzf").arg(archive).arg("-C").arg(target);
    run_program(tar).await;
}

async fn expect_all(cluster: &Cluster, archive: &Path) {
    let client = cluster.client(1);
    for number in 1..=20 {
        let value = client.value(&format!("key-{number}")).await;
        assert_eq!(value.expect("it is there"), format!("value {number}"));
    }
    let lease = client.get("/leases/77").await.expect(200);
    assert!(lease.text().contains("\"leased\""), "{lease}");
    // An older revision: the history is there, too.
    let path = "/keys?prefix=key-1&values=true&limit=1&revision=2";
    let before = client.get(path).await.expect(200);
    assert!(before.text().contains("\"old\""), "{before}");
    client.put("written-now", "x").await;
    if !archive.ends_with("1.tar.gz") {
        let count = client.post("/machines/counter/query", "get").await;
        assert_eq!(count.expect(200).text(), "3");
        let count = client.post("/machines/counter/apply", "add").await;
        assert_eq!(count.expect(200).text(), "4");
    }
    if archive.ends_with("4.tar.gz") {
        for (path, part) in [("/ca", "\"switched\""), ("/users", "\"ann\"")] {
            let answer = client.get(path).await.expect(200);
            assert!(answer.text().contains(part), "{answer}");
        }
    }
    if archive.ends_with("6.tar.gz") {
        let module = client.upload("rkv-example-seats").await.module();
        // Also with today's SDK.
        let path = format!("/machines/seats/activate?module={module}");
        client.post_ok(&path, "").await;
        let mine = client.post("/machines/seats/queries/mine", "").await;
        assert!(mine.text().contains("\"T-1\""), "{mine}");
        assert!(client.get("/roles").await.text().contains("seats/hold"));
    }
    if archive.ends_with("5.tar.gz") {
        assert_eq!(client.value("changed").await.expect("a value"), "after");
        let back = client.post_until_final("/fsm/rollback?state=previous", "");
        back.await.expect(200);
        assert_eq!(client.value("changed").await.expect("a value"), "before");
    }
}

#[tokio::test]
#[ignore = "needs much time"]
async fn data_and_backups_of_every_format_open() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("recovery/formats");
    let archives = fs::read_dir(folder).expect("a folder");
    let archives: Vec<_> = archives.map(|file| file.expect("a file").path()).collect();
    assert!(!archives.is_empty());
    for archive in archives {
        println!("{}", archive.display());
        let mut cluster = Cluster::empty(&["--tls-clients", "optional"]);
        let id = cluster.prepare();
        unpack(&archive, &cluster.data_dir(id)).await;
        let backup = cluster.folder().join("backup.rkv");
        let packed = cluster.data_dir(id).join("backup.rkv");
        fs::copy(&packed, &backup).expect("a backup");
        fs::remove_file(&packed).expect("it is removed");
        cluster.restart(id).await;
        expect_all(&cluster, &archive).await;

        let mut restored = Cluster::empty(&["--tls-clients", "optional"]);
        let id = restored.prepare();
        let mut restore = NodeSpec::bare_command();
        restore
            .arg("restore")
            .arg(&backup)
            .args(["--id", "1", "--data-dir"]);
        restore.arg(restored.data_dir(id));
        run_program(restore).await;
        restored.restart(id).await;
        expect_all(&restored, &archive).await;
    }
}
