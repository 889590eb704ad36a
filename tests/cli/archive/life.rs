//! The archiver beside a cluster that does not wait for it.

use std::os::unix::fs::MetadataExt;

use super::*;

#[tokio::test]
async fn a_node_retains_its_log_for_an_archiver_and_a_gap_is_reported_as_an_error() {
    let flags = ["--snapshot-entries", "10", "--keep-entries", "0"];
    let (mut cluster, mut archive) = (Cluster::start_with(1, &flags).await, Archive::in_folder());
    let (client, archiver) = (cluster.client(1), archive.begin(&cluster).await);
    client.put("a", "1").await;
    archive.catch_up(&mut cluster).await;
    archiver.pause();
    let inside = committed(&client).await + 5;
    for _ in 0..100 {
        client.put("a", "1").await;
    }
    client
        .get(&format!("/log?after={inside}"))
        .await
        .expect(200);
    // A node forgets its archiver with a restart.
    cluster.node_mut(1).stop().await;
    cluster.restart(1).await;
    eventually("the log is purged", async || {
        client.put("a", "1").await;
        let status = client.get(&format!("/log?after={inside}")).await.status;
        check(status == 410, || status.to_string())
    })
    .await;
    client.get("/log?after=999999").await.expect(409);
    archiver.resume();
    client.put("b", "2").await;
    archive.catch_up(&mut cluster).await;
    for verb in ["status", "verify"] {
        let output = archive
            .output(&[], &format!("rkv archive {verb} $PLACE"))
            .await;
        assert_contains!(texts(output, 1).1, "there is a gap after entry");
    }
    let refused = archive
        .refused(&format!("rkv export --from $PLACE --at index:{inside}"))
        .await;
    assert_contains!(
        refused,
        "there is a gap",
        "The nearest that can",
        ") and 20"
    );
    assert_eq!(archive.latest().await, "a=1 b=2");
    for line in [
        "\nrkv_archive_timestamp_seconds 1",
        "\nrkv_archive_faults 1",
    ] {
        client.wait_for_text("/metrics", 200, line).await;
    }
}

#[tokio::test]
async fn an_export_at_a_timestamp_has_the_writes_up_to_that_time_with_two_archivers_running() {
    let (mut cluster, mut archive) = (Cluster::start(1).await, Archive::in_folder());
    let _archivers = [archive.begin(&cluster).await, archive.start(&cluster, "")];
    for value in ["1", "2", "3"] {
        cluster.client(1).put("a\tb", value).await;
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    archive.catch_up(&mut cluster).await;
    let log = archive.said("rkv archive log $PLACE").await;
    assert_eq!(log.lines().count(), 3, "{log}");
    for (line, value) in log.lines().zip(1..) {
        let (time, rest) = line.split_once('\t').expect("columns");
        assert!(rest.ends_with("\t-\tmain\tput a\\tb"), "{line}");
        let export = archive
            .said(&format!("rkv export --from $PLACE --at {time}"))
            .await;
        assert_eq!(pairs(&export), format!("a\tb={value}"));
    }
    for private in [archive.path("archive"), archive.objects("part").remove(0)] {
        assert_eq!(private.metadata().expect("it exists").mode() & 0o077, 0);
    }
}

#[tokio::test]
#[ignore = "needs much time"]
async fn a_long_log_triggers_a_new_base_backup_and_expired_bases_are_deleted() {
    let (mut cluster, mut archive) = (Cluster::start(1).await, Archive::in_folder());
    let mut archiver = archive.begin(&cluster).await;
    for _ in 0..20 {
        cluster.client(1).put("large", vec![b'x'; 1 << 20]).await;
    }
    eventually("there is a second base", async || {
        check(archiver.log().matches("stored a base").count() == 2, || {
            archiver.log()
        })
    })
    .await;
    archiver.kill9();
    let old = archive.objects("base");
    let archiver = archive.start(&cluster, "--keep-for 4s");
    eventually("the old bases are deleted", async || {
        cluster.client(1).put("large", "small").await;
        check(old.iter().all(|base| !base.exists()), || archiver.log())
    })
    .await;
    archive.catch_up(&mut cluster).await;
    archiver.pause();
    assert_eq!(archive.latest().await, "large=small");
}

#[tokio::test]
#[ignore = "needs much time"]
async fn the_archiver_writes_a_new_base_backup_if_the_archive_is_emptied() {
    let (mut cluster, mut archive) = (Cluster::start(1).await, Archive::in_folder());
    let archiver = archive.begin(&cluster).await;
    cluster.client(1).put("a", "1").await;
    archive.said("mv $PLACE/* .").await;
    archive.catch_up(&mut cluster).await;
    assert_contains!(archiver.log(), "was deleted");
    assert_eq!(archive.latest().await, "a=1");
}

#[tokio::test]
async fn the_archiver_refuses_a_node_restored_from_an_older_copy_of_its_data_directory() {
    let (mut cluster, mut archive) = (Cluster::start(1).await, Archive::in_folder());
    let (client, mut archiver) = (cluster.client(1), archive.begin(&cluster).await);
    cluster.node_mut(1).stop().await;
    archive
        .said(&format!("cp -a {} copy", cluster.data_dir(1).display()))
        .await;
    cluster.restart(1).await;
    for value in ["1", "2", "3", "4", "5"] {
        client.put("lost", value).await;
    }
    archive.catch_up(&mut cluster).await;
    archiver.kill9();
    cluster.node_mut(1).kill9();
    cluster.node_mut(1).spec_mut().data_dir = archive.path("copy");
    cluster.restart(1).await;
    // First with a shorter log, then with a longer one.
    for _ in 0..2 {
        let refused = archive.start(&cluster, "").exit(TIMEOUT).await;
        rkv_tests::assert_exit(&refused, 1, &["was set back", "a new place"]);
        for _ in 0..20 {
            client.put("new", "1").await;
        }
    }
    assert_eq!(archive.latest().await, "lost=5");
}

#[tokio::test]
#[ignore = "needs much time"]
async fn an_archive_with_an_activation_from_a_snapshot_restores_to_the_same_digest() {
    let mut cluster = Cluster::start_with(1, &["--snapshot-entries", "20"]).await;
    let (client, mut archive) = (cluster.client(1), Archive::in_folder());
    let _archiver = archive.begin(&cluster).await;
    client.add_guest("counter", "rkv-faulty").await;
    for _ in 0..50 {
        client.post_ok("/machines/counter/apply", "add").await;
    }
    let module = client.upload("rkv-faulty-next").await.module();
    let path = format!("/machines/counter/activate?module={module}&from=snapshot");
    client.post_ok(&path, "").await;
    client.post_ok("/machines/counter/apply", "add").await;
    let mark = client.stats().await.machines["counter"]
        .digest
        .clone()
        .expect("a digest");
    archive.catch_up(&mut cluster).await;
    let restored = archive
        .json(&format!(
            "rkv archive backup $PLACE then.rkv --at index:{}",
            mark.index
        ))
        .await;
    assert_eq!(restored["digests"]["counter"], mark.digest);
}

#[tokio::test]
async fn writes_refused_by_a_rule_are_also_refused_when_the_archive_is_replayed() {
    let (mut cluster, mut archive) = (Cluster::start(1).await, Archive::in_folder());
    let _archiver = archive.begin(&cluster).await;
    for (command, code) in [
        ("put a 1", 0),
        ("rule add few quota --prefix= --set keys=2", 0),
        ("put b 2", 0),
        ("put c 3", 1),
        ("rule set few keys=3", 0),
        ("put d 4", 0),
        ("put e 5", 1),
    ] {
        said(&cluster, command, code).await;
    }
    archive.catch_up(&mut cluster).await;
    assert_eq!(archive.latest().await, "a=1 b=2 d=4");
}
