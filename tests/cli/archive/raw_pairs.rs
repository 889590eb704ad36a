//! The past of a stored machine without tables.

use super::*;

#[tokio::test]
async fn exporting_state_or_replaying_a_failed_call_from_an_archive_matches_the_live_cluster() {
    let (mut cluster, mut archive) = (Cluster::start(1).await, Archive::in_folder());
    let nodes = addresses(&cluster);
    let _archiver = archive.begin(&cluster).await;
    cluster.client(1).add_guest("rows", "rkv-rows-stored").await;
    let (old, next) = (
        cluster.client(1).module_of("rows").await,
        component(&cluster, "next-rkv-rows-stored"),
    );
    let calls = r#"rkv machine call rows --raw '{"add":{"rows":3}}'
        rkv machine call rows --raw '"panic"' 2>&1 | grep -oP -- '--index \K\d+' >index || true
        rkv machine replay rows --index $(<index) >live || true
        rkv machine export rows | tail -n +2 >then
        rkv machine call rows --raw '{"remove":{"rows":2}}'"#;
    texts(archive.output(&nodes, calls).await, 0);
    archive.catch_up(&mut cluster).await;
    let past = format!(
        "rkv machine replay rows --index $(<index) --from $PLACE >archived || true
         diff live archived >&2
         rkv machine export rows --from $PLACE --at index:$(<index) | tail -n +2 | diff then - >&2
         rkv machine export rows --from $PLACE --at index:$(<index) --instead {old}={next} | tail -n +2 | diff then - >&2
         cat archived then"
    );
    assert_contains!(
        archive.said(&past).await,
        "as asked",
        "customers/europe/orders/0000000002"
    );
}
