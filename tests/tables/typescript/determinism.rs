//! The hazards of `hazards.ts`.

use super::*;

const HAZARDS: &str = "/machines/hazards";

async fn run(client: &Client, name: &str) -> (Answer, bool) {
    let id = fastrand::u64(..);
    let arguments = json!({"id": id, "name": name}).to_string();
    let answer = client
        .post_until_final(&format!("{HAZARDS}/commands/run"), arguments)
        .await;
    let row = client
        .post_until_final(
            &format!("{HAZARDS}/queries/get"),
            json!({"id": id}).to_string(),
        )
        .await;
    (answer, row.expect(200).text() != "null")
}

async fn result(client: &Client, name: &str) -> Value {
    run(client, name).await.0.expect(200).json()
}

#[tokio::test]
#[ignore = "needs much time"]
async fn a_script_error_fails_only_its_command_and_its_writes_are_rolled_back() {
    // On a busy machine, the endless loop takes longer than the default timeout to use its fuel.
    let mut cluster = Cluster::start_with(2, &["--request-timeout-ms", "25000"]).await;
    let client = cluster.leader_client().await;
    add_script(
        &client,
        "hazards",
        "hazards.ts",
        "&fuel=4000000000&memory_mb=64",
    )
    .await;
    for (name, expected) in [
        ("exception", "hazards.ts:37:"),
        ("async", "cannot wait"),
        ("forgottenAwait", "cannot wait"),
        ("list", "TypeError"),
        ("map", "keep state in a table"),
        ("date", "keep state in a table"),
        ("global", "not extensible"),
        ("builtIn", "not extensible"),
        ("transaction", "not extensible"),
        ("recursion", "RangeError"),
        ("nestedJson", "RangeError"),
        ("nestedList", "RangeError"),
        ("flattened", "RangeError"),
        ("nestedProxy", "RangeError"),
        ("timeZone", "no locales"),
        ("nestedPattern", "SyntaxError"),
        ("nestedAttempt", "RangeError"),
        ("memory", "ran out of memory"),
        ("loop", "fuel"),
    ] {
        let (answer, is_stored) = run(&client, name).await;
        assert!(
            answer.problem(422).detail.contains(expected) && !is_stored,
            "{name}: {answer}"
        );
        assert_eq!(result(&client, "pattern").await, true, "after {name}");
    }
    // Without the collection of cycles, this needs 100 MiB.
    result(&client, "cycles").await;
    for _ in 0..3 {
        result(&client, "garbage").await;
    }
    result(&client, "log").await;
    let log = client.get(&format!("{HAZARDS}/log")).await.expect(200);
    assert_contains!(log.text(), "at exception (hazards.ts:37:", "seen {n: 1n}");
    cluster.assert_equal_digests().await;
}

#[tokio::test]
async fn results_depend_only_on_the_log() {
    let mut cluster = Cluster::start(1).await;
    add_script(&cluster.client(1), "hazards", "hazards.ts", "").await;
    let (mut depths, mut numbers) = (Vec::new(), Vec::new());
    for _ in 0..2 {
        let client = cluster.client(1);
        let july = "2027-07-01T00:00:00.000Z";
        for (name, expected) in [
            ("clock", json!([0, 0])),
            ("missing", json!([])),
            ("zone", json!([july, 0, july])),
            ("locale", json!(["1234.5", "i", ["B", "a", "b"]])),
            ("nan", json!([0, 0x7ff8_0000, 0, 0x7ff8_0000])),
            ("keys", json!(["1", "2", "b", "a"])),
            ("pattern", json!(true)),
            ("pattern", json!(true)),
            ("override", json!(["Own", {"constructor": 1}])),
            ("text", json!("é😀")),
        ] {
            assert_eq!(result(&client, name).await, expected, "{name}");
        }
        depths.push(result(&client, "depth").await.as_u64().unwrap());
        numbers
            .extend(serde_json::from_value::<[f64; 2]>(result(&client, "random").await).unwrap());
        cluster.kill_and_restart(1).await;
    }
    assert!(depths[0] == depths[1] && depths[0] > 1_000, "{depths:?}");
    numbers.sort_by(f64::total_cmp);
    assert!(
        numbers.is_sorted_by(|a, b| 0.0 <= *a && a < b && *b < 1.0),
        "{numbers:?}"
    );
    let exact = r#"{"id":9007199254740993,"note":[9007199254740993]}"#;
    let put = cluster
        .client(1)
        .post_until_final(&format!("{HAZARDS}/commands/put"), exact)
        .await;
    assert_eq!(put.expect(200).text(), exact);
}

#[tokio::test]
async fn instance_startup_is_not_charged_to_the_fuel_of_the_first_command() {
    let (_cluster, client) = Cluster::single(&[]).await;
    // A start takes about ten million.
    add_script(&client, "hazards", "hazards.ts", "&fuel=1000000").await;
    run(&client, "loop").await.0.expect(422);
    assert_eq!(result(&client, "pattern").await, true);
}
