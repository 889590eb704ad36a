//! A script without a terminal whose input is empty or cut off, or that runs twice, loses nothing in silence.

use rkv_tests::output_of;

use super::*;

/// Runs a script in the folder of the cluster, and returns its standard output and its errors.
async fn script(cluster: &Cluster, text: &str, code: i32) -> (String, String) {
    let shell = shell(&addresses(cluster), text, cluster.folder());
    texts(output_of(shell).await, code)
}

#[tokio::test]
async fn cli_write_commands_fail_and_change_nothing_if_stdin_is_empty_or_truncated() {
    let (cluster, client) = Cluster::single(&[]).await;
    client.add_guest("seats", "rkv-example-seats").await;
    let prepare = r#"
        for key in a b c; do rkv put $key old; done
        echo '{"then":[{"put":{"key":"a","value":"old"}}]}' > txn.json
        echo '{"show":1,"seat":"A1","customer":"ann"}' | tee row.json | rkv machine put seats bookings -
        echo '{"show":1,"seat":"A2","customer":"bob"}' | rkv machine put seats bookings -
        rkv export > keys.ndjson
        rkv machine export seats > rows.ndjson"#;
    script(&cluster, prepare, 0).await;
    let state = async || {
        script(
            &cluster,
            "rkv ls --values; rkv machine rows seats bookings",
            0,
        )
        .await
        .0
    };
    let before = state().await;
    for command in [
        "put a",
        "user passwd nobody",
        "machine call seats hold -",
        "machine ship seats -",
    ] {
        script(&cluster, &format!("true | rkv {command}"), 1).await;
    }
    for (command, file) in [
        ("txn -", "txn.json"),
        ("import", "keys.ndjson"),
        ("machine put seats bookings -", "row.json"),
        ("machine import seats -", "rows.ndjson"),
        ("machine import seats - --replace --yes", "rows.ndjson"),
    ] {
        // Empty, without its last line, and cut within that line.
        for cut in ["head -c 0", "head -n -1", "head -c -3"] {
            script(&cluster, &format!("{cut} {file} | rkv {command}"), 1).await;
            assert_eq!(state().await, before, "{cut} {command}");
        }
        let twice = format!(
            "rkv {command} < {file}; (printf '\\xef\\xbb\\xbf'; cat {file}) | rkv {command}"
        );
        script(&cluster, &twice, 0).await;
        assert_eq!(state().await, before, "{command}");
    }
    for cut in ["head -c -3", "head -n 1"] {
        let export = "rkv machine export seats --table bookings --format csv";
        let import = "rkv machine import seats - --table bookings --replace --yes";
        let line = format!("{export} > rows.csv; {cut} rows.csv | {import}");
        script(&cluster, &line, 1).await;
    }
    script(&cluster, "touch empty; rkv put a -f empty", 1).await;
    script(
        &cluster,
        "sed s/ann/cat/ rows.ndjson | rkv machine import seats - --ignore bookings.customer",
        0,
    )
    .await;
    assert_eq!(state().await, before);
    let line = "rkv put a ''; rkv export nothing/ | rkv import";
    script(&cluster, line, 0).await;
    client.assert_value("a", "").await;
}

#[tokio::test]
async fn backup_overwrites_only_a_backup_of_the_same_cluster_unless_forced() {
    let (cluster, empty) = tokio::join!(Cluster::start(1), Cluster::start(1));
    let twice = "ln -s real.rkv link.rkv; rkv backup link.rkv; rkv put a 1; rkv backup link.rkv; test -L link.rkv";
    script(&cluster, twice, 0).await;
    let other = format!("rkv -e {} backup link.rkv", addresses(&empty)[0]);
    assert_contains!(
        script(&cluster, &other, 1).await.1,
        "is a backup of the cluster",
        "--force"
    );
    assert_contains!(
        script(&cluster, "rkv export --from real.rkv", 0).await.0,
        r#""key":"a""#
    );
    let (_, told) = script(&cluster, "echo text > notes; rkv backup notes", 1).await;
    assert_contains!(told, "is no backup of rkv");
    script(&cluster, &format!("{other} --force"), 0).await;
}

#[tokio::test]
async fn backup_rotation_does_not_delete_a_backup_with_a_newer_state() {
    let mut cluster = Cluster::start(1).await;
    cluster.node_mut(1).stop().await;
    script(&cluster, "cp -a node-1 copy; mkdir backups", 0).await;
    cluster.restart(1).await;
    script(
        &cluster,
        "for key in $(seq 20); do rkv put $key 1; done; rkv backup backups --keep 1; sleep 1",
        0,
    )
    .await;
    cluster.node_mut(1).kill9();
    cluster.node_mut(1).spec_mut().data_dir = cluster.folder().join("copy");
    cluster.restart(1).await;
    assert_contains!(
        script(&cluster, "rkv backup backups --keep 1", 1).await.1,
        "has a later state"
    );
    assert_eq!(script(&cluster, "ls backups | wc -l", 0).await.0, "2\n");
}

#[tokio::test]
async fn derived_tokens_inherit_an_expiry_and_are_revoked_with_their_parent() {
    let cluster = Cluster::start(1).await;
    let prepare = r"
        printf '\xef\xbb\xbfsecret\r\n' | rkv user add root --role root
        rkv auth on --user root:secret
        rkv token add root parent --ttl 1h30m --user root:secret > parent
        RKV_TOKEN=$(cat parent) rkv token add root child > child
        RKV_TOKEN=$(cat child) rkv token add root grandchild > grandchild
        RKV_TOKEN=$(cat grandchild) rkv token ls -o json";
    let (listed, _) = script(&cluster, prepare, 0).await;
    assert_contains!(listed, "grandchild");
    assert!(!listed.contains(r#""expires_in":null"#), "{listed}");
    let (_, told) = script(&cluster, "rkv token add root parent --user root:secret", 1).await;
    assert_contains!(told, "--force");
    script(&cluster, "rkv token rm root parent --user root:secret", 0).await;
    script(&cluster, "RKV_TOKEN=$(cat grandchild) rkv ls", 1).await;
}

#[tokio::test]
async fn the_at_least_flag_keeps_a_lock_held_after_its_program_exits() {
    let cluster = Cluster::start(1).await;
    let first = command(
        &cluster,
        "lock nightly --no-wait --at-least 10m -- echo done",
    );
    let mut first = cluster.spawn(first, "first");
    first.wait_for_log("done", TIMEOUT).await;
    for (flag, message) in [
        ("--no-wait", "is taken"),
        ("--wait 1500ms", "waiting for the lock"),
    ] {
        let (printed, told) = script(
            &cluster,
            &format!("rkv lock nightly {flag} -- echo again"),
            75,
        )
        .await;
        assert_eq!(printed, "");
        assert_contains!(told, message);
    }
    first.stop().await;
    script(&cluster, "rkv lock nightly --no-wait -- true", 0).await;
}

#[tokio::test]
async fn a_reconnected_watch_reports_deletes_that_were_compacted_in_the_meantime() {
    let cluster = Cluster::start(1).await;
    let (nodes, client) = (addresses(&cluster), cluster.client(1));
    client.put("a1", "x").await;
    let cable = rkv_tests::Cable::to(&nodes).await;
    let watch = command(cable.addresses(), &["watch", "a"]);
    let watch = cluster.spawn(watch, "watch");
    watch.wait_for_log("put\ta1\tx", TIMEOUT).await;
    cable.mute();
    client.remove("a1").await;
    client.put("a2", "y").await;
    client.put("a2", "z").await;
    client.post_ok("/history/compact?revision=5", "").await;
    cable.mend();
    watch.wait_for_log("put\ta2\tz\ndelete\ta1", TIMEOUT).await;
}
