//! The plan before a switch, what a rollback remembers, and the rules that hold on a node as in a test.

use reqwest::Method;
use rkv_tests::assert_contains;
use rkv_tests::command_line::{addresses, said, warned};
use rkv_tests::wait::{check, eventually};

use super::*;

#[tokio::test]
async fn a_module_switch_that_deletes_rows_needs_confirmation() {
    let (cluster, client) = start(1, &[]).await;
    let (nodes, dropping) = (addresses(&cluster), upload(&client, "rkv-seats-0").await);
    hold(&client, 1, ["a", "b"]).await;
    let told = warned(&nodes, &["machine", "activate", "seats", &dropping], 1).await;
    assert_contains!(
        told,
        "deletes the table bookings (2 rows)",
        "--yes accepts that"
    );
    assert_eq!(rows(&client).await.len(), 2);
    let line = format!("machine activate seats {dropping} --yes");
    said(&nodes, &line, 0).await;

    activate(&client, "rkv-example-seats").await.expect(200);
    hold(&client, 1, ["new"]).await;
    for (path, status) in [
        ("rollback".to_owned(), 409),
        (format!("activate?module={dropping}&unchecked=true"), 422),
    ] {
        let refused = client
            .with_trials()
            .post(&format!("{SEATS}/{path}"), "")
            .await
            .problem(status);
        rkv_tests::assert_contains!(
            refused.detail,
            "deletes the table bookings (1 row)",
            "confirm=true"
        );
    }
    warned(&nodes, "machine rollback seats", 1).await;
    assert_eq!(rows(&client).await.len(), 1);
    let told = warned(&nodes, "machine rollback seats --yes", 0).await;
    assert!(
        told.starts_with("deletes the table bookings (1 row)\n"),
        "{told}"
    );

    let history = said(&nodes, "machine history seats", 0).await;
    assert_eq!(history.lines().count(), 4, "{history}");
    assert!(
        history.starts_with("20") && history.contains(&format!("Z\t-\t{dropping}\tseats 0.")),
        "{history}"
    );
}

#[tokio::test]
async fn an_integer_overflow_traps_and_the_clocks_of_an_idle_service_advance() {
    let (mut cluster, client) = start(2, &[]).await;
    activate(&client, "rkv-seats-0").await.expect(200);
    let trap = command(&client, "subtract", json!({ "from": 100, "amount": 101 })).await;
    assert_contains!(
        trap.problem(422).detail,
        "`rkv machine replay seats --index "
    );

    let follower = cluster.follower().await;
    let follower = cluster.client(follower);
    for consistency in ["linearizable", "stale"] {
        let path = format!("{SEATS}/queries/clocks?consistency={consistency}");
        let clocks = async || {
            follower
                .post(&path, "")
                .await
                .expect(200)
                .json::<[u64; 2]>()
        };
        let first = clocks().await;
        eventually("both clocks advance", async || {
            let now = clocks().await;
            check(now[0] > first[0] && now[1] > first[1], || {
                format!("{now:?}")
            })
        })
        .await;
    }
    assert_eq!(
        client.get(SEATS).await.json::<Value>()["previous"]["commands_since"],
        1,
        "ticks do not count"
    );
    let stats = said(&cluster, "machine stats seats", 0).await;
    assert_contains!(stats, "\nsubtract\t1\t0\t1\t");
    let metrics = client.get("/metrics").await.expect(200);
    assert_contains!(metrics.text(), "rkv_service_traps_total{");
}

#[tokio::test]
async fn idempotency_keys_survive_a_state_rollback_followed_by_a_restore() {
    let (mut cluster, client) = start(1, &[]).await;
    activate(&client, "rkv-seats-2").await.expect(200);
    let path = format!("{SEATS}/commands/hold");
    let body = r#"{"show":1,"seats":["a"]}"#;
    let hold_once = async || {
        client
            .send_with(Method::POST, &path, &[("idempotency-key", "k")], body)
            .await
            .status
    };
    assert_eq!(hold_once().await, 200);
    for (path, expected_rows) in [
        (&*format!("{SEATS}/rollback?state=previous"), 0),
        ("/kept/seats/restore", 1),
    ] {
        client.post_ok(path, "").await;
        cluster.kill_and_restart(1).await;
        assert_eq!(rows(&client).await.len(), expected_rows);
    }
    // Applied again, the command would be refused as a duplicate.
    assert_eq!(hold_once().await, 200);
}
