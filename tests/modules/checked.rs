//! `activate?check=true`, and what the dry run tries besides commands: the store, queries, timers and the way back.

use rkv_tests::{Client, Cluster, assert_contains, guest};
use serde_json::{Value, json};

use crate::guests::{faulty, faulty_next, fsm, ledger, quota, upload};

/// The quota that chooses a mistake of `tests/guests/slips`, a part that the mistake breaks, and words of the finding.
const SLIPS: [(u64, &str, &str); 20] = [
    (101, "takeover", "a key from before is gone"),
    (102, "takeover", "a lease never ends"),
    (103, "put and get", "`put` instead of `put with events [a]`"),
    (104, "put and get", "`[a=1 v2]` instead of `[a=1]`"),
    (105, "put and get", "`done with events [a]` instead of"),
    (106, "errors", "instead of `refused with code 17`"),
    (107, "TTL of a key", "a lease never ends"),
    (108, "unusual keys and values", "malformed"),
    (109, "unusual keys and values", "a put traps"),
    (110, "transaction", "is refused: forbidden"),
    (111, "compaction", "a compaction traps"),
    (112, "renewal of a lease", "instead of `renewed for [10] s`"),
    (113, "expiry of leases", "a lease never ends"),
    (114, "takeover", "`wake` traps"),
    (115, "expiry of leases", "`wake` gives `done` instead of"),
    (116, "expiry of leases", "a lease never ends"),
    (117, "rest of the timer", "always due"),
    (118, "put and get", "a get traps"),
    (119, "watch", "a watch is refused"),
    (120, "snapshot", "failed when it was asked for its state"),
];

/// Returns the problem document.
async fn stopped(client: &Client, query: &str) -> Value {
    let before = fsm(client).await.active.since;
    let target = format!("/machines/main/activate?check=true&module={query}");
    let answer = client.post(&target, "").await.expect(422);
    let problem: Value = answer.parse();
    assert_eq!(problem["code"], "check_failed", "{problem}");
    assert_eq!(problem["outcome"], "not_applied", "{problem}");
    assert_eq!(fsm(client).await.active.since, before);
    problem
}

/// Returns the report of the dry run.
async fn passed(client: &Client, query: &str) -> Value {
    let target = format!("/fsm/activate?check=true&module={query}");
    let mut done: Value = client.post(&target, "").await.expect(200).json();
    assert_eq!(done["module"], fsm(client).await.active.module);
    assert_eq!(done["dry_run"]["stops"], json!([]), "{done}");
    done["dry_run"].take()
}

fn parts(report: &Value) -> &[Value] {
    report["store"]["parts"].as_array().expect("parts")
}

fn assert_store_works(report: &Value) {
    let works = parts(report).iter().all(|part| part["result"] == "works");
    assert!(works && parts(report).len() > 20, "{report}");
    assert_eq!(report["way_back"]["works"], true, "{report}");
    assert_eq!(report["state_changed"], false, "{report}");
}

#[tokio::test]
async fn each_bug_in_a_module_that_wraps_the_store_blocks_the_activation() {
    let (mut cluster, client) = Cluster::single(&[]).await;
    let module = upload(&mut cluster, guest("rkv-slips")).await;
    for (quota, name, words) in SLIPS {
        let problem = stopped(&client, &format!("{module}&quota_mb={quota}")).await;
        let report = &problem["dry_run"];
        assert_eq!(report["stops"][0]["kind"], "store", "{quota}: {report}");
        let part = parts(report).iter().find(|part| part["name"] == name);
        let detail = part.and_then(|part| part["detail"].as_str());
        assert!(
            detail.is_some_and(|detail| detail.contains(words)),
            "{quota}: {report}"
        );
    }
    // This mistake concerns only the keys below one prefix.
    for key in ["a/1", "a/2", "a/b/1", "ports/web"] {
        client.put(key, "1").await;
    }
    let problem = stopped(&client, &format!("{module}&quota_mb=121")).await;
    assert_contains!(
        problem["detail"].to_string(),
        "existing keys",
        "for the key ports/web, a delete traps"
    );
    // A rule may refuse the values of one prefix, but not those of several.
    client.put("a/1", "text").await;
    client.put("a/b/1", "text").await;
    let report = passed(&client, &format!("{module}&quota_mb=122")).await;
    assert_eq!(report["store"]["existing"]["tried"], 3, "{report}");
    assert_contains!(
        report["store"]["existing"]["refused"].to_string(),
        "a/b/1",
        "forbidden"
    );
    client.post_ok("/fsm/rollback", "").await;
    client.put("ports/web", "text").await;
    let problem = stopped(&client, &format!("{module}&quota_mb=122")).await;
    assert_contains!(problem["detail"].to_string(), "below 2 prefixes");
    assert_store_works(&passed(&client, &format!("{module}&quota_mb=100")).await);
    client.assert_value("ports/web", "text").await;
    assert_eq!(client.get("/keys/k").await.status, 404);
}

#[tokio::test]
async fn a_module_that_drops_the_kv_protocol_or_changes_its_name_is_not_activated() {
    let (mut cluster, client) = Cluster::single(&[]).await;
    let unlisted = upload(&mut cluster, guest("unlisted-slips")).await;
    let problem = stopped(&client, &unlisted).await.to_string();
    assert_contains!(problem, "does not list rkv:kv@2", "confirm=true");

    let misnamed = upload(&mut cluster, guest("misnamed-slips")).await;
    let way_back = &stopped(&client, &misnamed).await["dry_run"]["way_back"];
    assert_eq!(way_back["works"], false);
    assert_contains!(way_back.to_string(), "reads no state of mine");
}

#[tokio::test]
async fn a_kv_module_that_rejects_the_data_layout_gets_an_error_advising_only_a_retry() {
    let (mut cluster, client) = Cluster::single(&[]).await;
    let slips = upload(&mut cluster, guest("rkv-slips")).await;
    for check in [true, false] {
        let target = format!("/fsm/activate?module={slips}&quota_mb=123&check={check}");
        let problem: Value = client.post(&target, "").await.expect(422).parse();
        assert_eq!(problem["remedy"]["actions"], json!(["repeat_later"]));
    }
    client.put("a", "1").await;
}

#[tokio::test]
#[ignore = "needs much time"]
async fn the_dry_run_accepts_slow_lease_expiry_in_a_large_store() {
    let (mut cluster, client) = Cluster::single(&[]).await;
    for folder in 0..30 {
        let pair = |number| (format!("{folder}/{number}"), "1");
        let pairs: Value = (0..100).map(pair).collect();
        client.post_ok("/keys", pairs.to_string()).await;
    }
    let slips = upload(&mut cluster, guest("rkv-slips")).await;
    assert_store_works(&passed(&client, &format!("{slips}&quota_mb=204")).await);
}

#[tokio::test]
async fn store_modules_with_custom_write_rules_pass_the_activation_check() {
    let (mut cluster, client) = Cluster::single(&[]).await;
    let store = client.active_module().await;
    client.put("app/1", "1").await;
    let slips = upload(&mut cluster, guest("rkv-slips")).await;
    for rule in [201, 202] {
        passed(&client, &format!("{slips}&quota_mb={rule}")).await;
        assert_store_works(&passed(&client, &store).await);
    }
    // The quota is used up, so all puts are refused on the present state.
    client.put("quota/", "keys=1").await;
    client
        .post_ok(&format!("/fsm/activate?module={store}"), "")
        .await;
    for module in [guest("rkv-quota"), quota()] {
        let module = upload(&mut cluster, module).await;
        assert_store_works(&passed(&client, &module).await);
        assert_store_works(&passed(&client, &store).await);
    }
}

#[tokio::test]
async fn the_dry_run_lets_a_custom_write_rule_read_other_existing_keys() {
    let (mut cluster, client) = Cluster::single(&[]).await;
    for key in ["driver/a", "shift/monday"] {
        client.put(key, "1").await;
    }
    let slips = upload(&mut cluster, guest("rkv-slips")).await;
    let report = passed(&client, &format!("{slips}&quota_mb=203")).await;
    let expected = json!({"tried": 2, "refused": []});
    assert_eq!(report["store"]["existing"], expected, "{report}");
}

#[tokio::test]
async fn a_correct_kv_module_passes_the_activation_check_when_the_active_one_is_buggy() {
    let (mut cluster, client) = Cluster::single(&[]).await;
    let store = client.active_module().await;
    let slips = upload(&mut cluster, guest("rkv-slips")).await;
    for quota in [113, 118] {
        let target = format!("/fsm/activate?module={slips}&quota_mb={quota}");
        client.post_ok(&target, "").await;
        passed(&client, &store).await;
    }
}

#[tokio::test]
async fn errors_for_an_incompatible_state_or_invalid_parameters_suggest_a_remedy() {
    let (mut cluster, client) = Cluster::single(&[]).await;
    let module = upload(&mut cluster, ledger()).await;
    let problem = stopped(&client, &module).await;
    assert_eq!(problem["dry_run"]["stops"][0]["kind"], "state");
    assert_eq!(problem["remedy"]["actions"], json!(["reset_state"]));
    for (query, words) in [
        ("strict=true&state=reset", "strict=true needs"),
        ("guard=5m", "`rkv machine ship --guard"),
    ] {
        let target = format!("/fsm/activate?module={module}&{query}");
        assert_contains!(client.post(&target, "").await.problem(400).detail, words);
    }
}

#[tokio::test]
async fn the_dry_run_of_a_non_kv_module_checks_queries_timers_and_rollback() {
    let (mut cluster, client) = Cluster::single(&[]).await;
    let old = upload(&mut cluster, faulty()).await;
    let new = upload(&mut cluster, faulty_next()).await;
    let dry_run = async |module: &str| -> Value {
        let target = format!("/fsm/modules/{module}/dry-run?unchecked=true");
        client.post(&target, "").await.expect(200).json()
    };
    client
        .post_ok(&format!("/fsm/activate?module={old}&state=reset"), "")
        .await;
    client.post_ok("/fsm/apply", "add").await;
    let report = dry_run(&new).await;
    assert_eq!(report["way_back"], json!({ "works": true, "commands": 1 }));
    assert_eq!(report["probes"][0]["calls"], 0, "{report}");

    client.post_ok("/fsm/apply", "emit 7").await;
    let report = dry_run(&new).await;
    assert_contains!(report["way_back"].to_string(), "the restore is refused");
    assert_eq!(report["stops"], json!([]), "{report}");

    for query in ["get", "who", "get"] {
        client.post_ok("/fsm/query", query).await;
    }
    let report = &stopped(&client, &new).await["dry_run"];
    let queries = &report["probes"][0];
    assert_eq!(
        [&queries["calls"], &queries["failures"]],
        [2, 1],
        "{report}"
    );
    assert_eq!(queries["example"]["call"], "who");

    client
        .post_ok(&format!("/fsm/activate?module={new}"), "")
        .await;
    client.post_ok("/fsm/apply", "panic-in 100000000").await;
    let report = &stopped(&client, &old).await["dry_run"];
    assert_eq!(report["probes"][1]["failures"], 1, "{report}");
}

#[tokio::test]
async fn an_activation_does_a_dry_run_by_default_with_the_requested_limits() {
    let (mut cluster, client) = Cluster::single(&[]).await;
    let (client, store) = (client.with_trials(), client.active_module().await);
    let unlisted = upload(&mut cluster, guest("unlisted-slips")).await;
    let next = upload(&mut cluster, guest("next-store")).await;
    for query in [
        unlisted.clone(),
        format!("{store}&fuel=1000&confirm=true"),
        format!("{next}&fuel=1000"),
        format!("{next}&strict=true"),
    ] {
        let target = format!("/fsm/activate?module={query}");
        client.post(&target, "").await.problem(422);
        assert_eq!(client.active_module().await, store);
    }
    client.put("key", "value").await;
    client
        .post_ok(&format!("/fsm/activate?module={unlisted}&confirm=true"), "")
        .await;
}
