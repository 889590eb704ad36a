//! Each fault of a place is named, and no result is partial.

use rkv_tests::SmallDisk;

use super::*;

const READERS: [&str; 3] = [
    "rkv export --from $PLACE --at latest",
    "rkv archive backup $PLACE then.rkv",
    "rkv archive verify $PLACE",
];

/// An archive with a key in its base, and one in each of two segments.
async fn small_archive() -> (Cluster, Archive) {
    let (mut cluster, mut archive) = (Cluster::start(1).await, Archive::in_folder());
    cluster.client(1).put("a", "1").await;
    let mut archiver = archive.begin(&cluster).await;
    cluster.client(1).put("b", "2").await;
    archive.catch_up(&mut cluster).await;
    cluster.client(1).put("c", "3").await;
    // The signal makes it store the last entries.
    assert!(archiver.stop().await.status.success());
    (cluster, archive)
}

#[tokio::test]
async fn a_missing_truncated_altered_or_foreign_object_is_reported_with_its_cause() {
    let ((mut cluster, mut archive), (stranger, foreign)) =
        tokio::join!(small_archive(), small_archive());
    assert_eq!(archive.latest().await, "a=1 b=2 c=3");
    let has_entries = |path: &PathBuf| !path.to_string_lossy().ends_with("-0");
    let segment = archive
        .objects("log")
        .into_iter()
        .find(has_entries)
        .expect("a segment");
    for (object, kind) in [(&archive.objects("part")[0], "part"), (&segment, "log")] {
        let good = fs::read(object).expect("an object");
        let (cut, mut altered) = (good[..good.len() - 1].to_vec(), good.clone());
        altered[good.len() - 5] ^= 1;
        let other = fs::read(&foreign.objects(kind)[0]).expect("an object");
        for (bytes, cause) in [
            (Some(cut), "is cut off"),
            (Some(altered), "was altered"),
            (Some(other), "belongs to another cluster"),
            (None, "is missing"),
        ] {
            bytes
                .map_or_else(|| fs::remove_file(object), |bytes| fs::write(object, bytes))
                .expect("writes");
            for reader in READERS {
                assert_contains!(archive.refused(reader).await, cause);
            }
        }
        assert!(!archive.path("then.rkv").exists());
        if kind == "part" {
            texts(archive.output(&[], "rkv archive status $PLACE").await, 1);
            fs::write(object, good).expect("writes");
        }
    }

    // The cluster still has the entries of the missing segment.
    let _archiver = archive.start(&cluster, "");
    archive.catch_up(&mut cluster).await;
    assert_eq!(archive.latest().await, "a=1 b=2 c=3");
    let intruder = archive.start(&stranger, "").exit(TIMEOUT).await;
    rkv_tests::assert_exit(&intruder, 1, &["objects of another cluster"]);
}

#[tokio::test]
async fn an_empty_archive_and_a_restore_point_outside_the_archive_are_refused() {
    let (_cluster, archive) = small_archive().await;
    for (script, cause) in [
        (
            "mkdir empty; rkv archive status empty",
            "nothing can be restored",
        ),
        (
            "rkv archive status nowhere",
            "name the folder of `rkv archive run`",
        ),
        ("rkv archive verify $PLACE --max-lag 1ms", "is running"),
        (
            "rkv export --from $PLACE --at 3h",
            "the archive begins later. The nearest",
        ),
        (
            "rkv export --from $PLACE --at index:99999",
            "was archived after entry",
        ),
    ] {
        assert_contains!(archive.refused(script).await, cause);
    }
}

#[tokio::test]
#[ignore = "needs root"]
async fn a_full_disk_stops_a_restore_and_only_delays_the_archiver() {
    let (mut cluster, mut archive) = (Cluster::start(1).await, Archive::in_folder());
    fs::create_dir(archive.path("archive")).expect("a folder");
    let disk = SmallDisk::mount(&archive.path("archive"), 16);
    let mut archiver = archive.begin(&cluster).await;
    let filler = disk.fill();
    cluster.client(1).put("a", "1").await;
    archiver.wait_for_log("No space left", TIMEOUT).await;
    let full = archive
        .refused("TMPDIR=$PWD/$PLACE rkv archive backup $PLACE then.rkv")
        .await;
    assert_contains!(full, "No space left", "TMPDIR");
    let full = archive
        .refused("rkv archive backup $PLACE $PLACE/then.rkv")
        .await;
    assert_contains!(full, "No space left");
    fs::remove_file(filler).expect("it is removed");
    archive.catch_up(&mut cluster).await;
    assert_eq!(archive.latest().await, "a=1");
    archiver.kill9();
}
