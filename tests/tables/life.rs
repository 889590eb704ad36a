//! Jobs and timers across restarts, joins and restores.

use rkv_tests::assert_contains;
use rkv_tests::wait::{check, eventually};

use super::*;

async fn expect_index(client: &Client, rows: u32) {
    eventually("the index is built", async || {
        let path = format!("{SEATS}/queries/priced");
        let priced = client.post(&path, r#"{"euros":0}"#).await;
        check(priced.text() == rows.to_string(), || priced.to_string())
    })
    .await;
    assert_eq!(get(client, "schema").await["jobs"], json!([]));
}

/// Waits until `/readyz` has one warning about the service with this beginning, or none, and compares the metric.
async fn expect_warning(client: &Client, begin: Option<&str>) {
    eventually("the node warns", async || {
        let ready = client.get("/readyz").await;
        let lines = ready.text().lines();
        let mut all = lines.filter_map(|line| line.strip_prefix("[!]machine seats: "));
        let is_expected =
            begin.is_none_or(|begin| all.next().is_some_and(|one| one.starts_with(begin)));
        check(is_expected && all.next().is_none(), || ready.to_string())
    })
    .await;
    let count = u8::from(begin.is_some());
    let metric = format!("\nrkv_fsm_warnings{{machine=\"seats\"}} {count}\n");
    let metrics = client.get("/metrics").await.expect(200);
    assert_contains!(metrics.text(), &metric);
}

#[tokio::test]
async fn an_index_build_pauses_at_the_quota_and_resumes_after_a_crash_a_join_and_a_restore() {
    let (mut cluster, client) =
        start(1, &["--snapshot-entries", "20", "--keep-entries", "2"]).await;
    hold(&client, 1, 0..12_000).await;
    let module = upload(&client, "rkv-seats-2").await;
    let with_quota = |mb: u32| format!("{SEATS}/activate?module={module}&quota_mb={mb}");
    // The rows take 2.4 MiB, and the index 0.5.
    client.post_ok(&with_quota(3), "").await;
    let is_half_way =
        |schema: &Value| schema["jobs"][0]["state"] == "full" && schema["jobs"][0]["rows"] != 0;
    let schema = format!("{SEATS}/schema");
    client.wait_for_json(&schema, is_half_way).await;
    expect_warning(&client, Some("quota: ")).await;
    let building = client
        .post(&format!("{SEATS}/queries/priced"), r#"{"euros":0}"#)
        .await;
    assert!(
        building
            .problem(422)
            .detail
            .ends_with("still being built (code 8)")
    );
    hold(&client, 0, ["behind the job"]).await;
    let backup = cluster.save_backup(1, "backup.rkv").await;

    cluster.kill_and_restart(1).await;
    cluster.grow_to(2).await;
    client.post_ok(&with_quota(100), "").await;
    expect_index(&cluster.client(2), 12_001).await;
    expect_warning(&cluster.client(2), None).await;
    cluster.assert_equal_digests().await;

    let mut restored = Cluster::empty(&[]);
    let id = restored.prepare();
    let said = restored.restore(id, &backup).await;
    assert_contains!(said, "\nmachine seats: seats 0.");
    restored.restart(id).await;
    let client = restored.client(id);
    client.post_ok(&with_quota(100), "").await;
    expect_index(&client, 12_001).await;
}

#[tokio::test]
async fn a_panicking_timer_does_not_block_other_timers_and_runs_after_a_module_rollback() {
    let (mut cluster, client) = start(1, &[]).await;
    activate(&client, "rkv-seats-2").await.expect(200);
    let seats = json!({ "show": 1, "seats": ["a", "b", "cursed", "d", "e"], "seconds": 0 });
    command(&client, "hold", seats).await.expect(200);
    let expect_left = async |count: usize| {
        eventually("the holds have expired", async || {
            let left = rows(&client).await;
            check(left.len() == count, || format!("{left:?}"))
        })
        .await;
    };
    expect_left(1).await;
    expect_warning(&client, Some("timers: 1 row is set aside")).await;
    cluster.kill_and_restart(1).await;
    expect_warning(&client, Some("timers: 1 row is set aside")).await;
    let later = json!({ "show": 2, "seats": ["a"], "seconds": 0 });
    command(&client, "hold", later).await.expect(200);
    expect_left(1).await;
    let aside =
        json!([{ "table": "bookings", "timer": "until", "key": [1, "cursed"], "stopped": false }]);
    assert_eq!(get(&client, "schema").await["set_aside"], aside);
    client.post_ok(&format!("{SEATS}/rollback"), "").await;
    expect_left(0).await;
    assert_eq!(get(&client, "schema").await["set_aside"], json!([]));
    expect_warning(&client, None).await;
}
