//! A running archiver notices a lost or cut object, and makes the newest moments restorable again.

use futures::future::join_all;

use super::s3::Server;
use super::*;

/// Scripts that print the names of the objects, delete `$OBJECT`, and cut it.
struct Tools {
    list: String,
    delete: String,
    cut: String,
}

/// Harms the object at `position` of an archive with a base, its part and two segments.
async fn is_mended(mut archive: Archive, list: &str, harm: &str, position: usize) {
    let (mut cluster, client) = Cluster::single(&[]).await;
    client.put("a", "1").await;
    let mut archiver = archive.start(&cluster, "--keep-for 14d");
    archiver.wait_for_log("stored a base", TIMEOUT).await;
    for key in ["b", "c"] {
        client.put(key, "1").await;
        archive.catch_up(&mut cluster).await;
    }
    let listed = archive.said(list).await;
    let (mut segments, mut objects): (Vec<&str>, Vec<&str>) =
        listed.lines().partition(|name| name.contains("/log/"));
    segments.retain(|name| !name.ends_with("-0"));
    // The mark of the gap before the first base restores nothing.
    objects.retain(|name| !name.contains("/gap/"));
    // An earlier segment may end within the base, and is then not needed.
    objects.extend(&segments[segments.len() - 2..]);
    assert_eq!(objects.len(), 4, "{listed}");
    archive
        .said(&format!("OBJECT={}; {harm}", objects[position]))
        .await;

    archiver.wait_for_log("mending the archive", TIMEOUT).await;
    client.put("d", "1").await;
    eventually("the newest write can be restored", async || {
        let export = archive
            .output(&[], "rkv export --from $PLACE --at latest")
            .await;
        let exported = pairs(&String::from_utf8_lossy(&export.stdout));
        check(exported == "a=1 b=1 c=1 d=1", || {
            format!("{export:?} {}", archiver.log())
        })
    })
    .await;
    assert!(archiver.stop().await.status.success());
    let remaining = archive.said(list).await;
    for (_, object) in objects.iter().enumerate().filter(|(at, _)| *at != position) {
        assert_contains!(remaining, *object);
    }
}

async fn each_object_is_mended(tools: Tools, archive: impl Fn(usize) -> Archive) {
    let harm = |case: usize| [&tools.delete, &tools.cut][case / 4];
    join_all((0..8).map(|case| is_mended(archive(case), &tools.list, harm(case), case % 4))).await;
}

#[tokio::test]
#[ignore = "needs much time"]
async fn each_missing_or_truncated_object_in_a_folder_is_repaired() {
    let tools = Tools {
        list: "find $PLACE -type f ! -name '*#*' | sort".to_owned(),
        delete: "rm $OBJECT".to_owned(),
        cut: "truncate -s -1 $OBJECT".to_owned(),
    };
    each_object_is_mended(tools, |_| Archive::in_folder()).await;
}

#[tokio::test]
#[ignore = "needs SeaweedFS"]
async fn each_missing_or_truncated_object_in_a_bucket_is_repaired() {
    let server = Server::start().await;
    let curl = server.curl();
    let tools = Tools {
        list: format!(
            r#"{curl}"?list-type=2&prefix=${{PLACE##*/}}" | grep -oP '(?<=<Key>)[^<]+' | sort"#
        ),
        delete: format!("{curl}$OBJECT -X DELETE"),
        cut: format!(
            "{curl}$OBJECT | head -c -1 > cut; {curl}$OBJECT -X PUT -H 'x-amz-content-sha256: UNSIGNED-PAYLOAD' --data-binary @cut"
        ),
    };
    let archive = |case| Archive {
        place: format!("s3://backups/case{case}"),
        ..server.archive()
    };
    each_object_is_mended(tools, archive).await;
}

#[tokio::test]
async fn the_ambiguous_retention_1m_is_refused_with_a_hint_to_use_30d() {
    let refused = Archive::in_folder()
        .output(&[], "rkv archive run $PLACE --keep-for 1m")
        .await;
    assert_contains!(texts(refused, 2).1, "30d");
}
