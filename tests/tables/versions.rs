//! Services that go through several versions. `tests/prepare/versions.rs` has their sources.

use std::collections::BTreeSet;
use std::process::Command;
use std::time::Duration;

use bytes::Bytes;
use rkv_tests::assert_contains;
use rkv_tests::command_line::{addresses, said, warned};
use rkv_tests::wait::{TIMEOUT, check, eventually, until};

use super::*;

/// The example `seats`, as it was built with the first SDK that had tables.
fn seats_of_format_6() -> Bytes {
    let archive = concat!(env!("CARGO_MANIFEST_DIR"), "/recovery/formats/6.tar.gz");
    let mut tar = Command::new("tar");
    tar.args(["-xzOf", archive, "--wildcards", "./modules/d6acc4ad*"]);
    let output = tar.output().expect("tar runs");
    assert!(output.status.success(), "{output:?}");
    output.stdout.into()
}

/// Repeats the upload, because on a busy machine the nodes compile for longer than a request may take.
async fn upload_bytes(client: &Client, module: Bytes) -> String {
    let uploaded = until("the module is uploaded", 4 * TIMEOUT, async || {
        let sent = client.try_follow(reqwest::Method::POST, "/fsm/modules", module.clone());
        let answer = sent.await.map_err(|error| error.to_string())?;
        check([200, 201].contains(&answer.status), || answer.to_string())?;
        Ok(answer)
    })
    .await;
    uploaded.module()
}

#[tokio::test]
#[ignore = "needs further modules"]
#[expect(clippy::too_many_lines, reason = "one scenario")]
async fn billing_writes_one_invoice_for_each_month_through_versions_rollbacks_and_crashes() {
    const SUBSCRIPTIONS_PER_STEP: usize = 20;
    let versions = [
        "rkv-example-billing",
        "billing-2",
        "billing-3",
        "billing-4",
        "billing-5",
    ]
    .map(guest);
    let mut cluster = Cluster::start_electing(3, &[]).await;
    let (nodes, mut modules) = (addresses(&cluster), Vec::new());
    for version in versions {
        modules.push(upload_bytes(&cluster.client(1), version).await);
    }
    let rkv = async |words: &[&str]| {
        said(
            &nodes,
            &[&["--timeout", "120s", "machine"], words].concat(),
            0,
        )
        .await
    };
    rkv(&["add", "billing", &modules[0], "--unchecked"]).await;
    rkv(&[
        "call",
        "billing",
        "set_plan",
        r#"{"name":"p","monthly":"19.90","per_unit":"0"}"#,
    ])
    .await;

    // `None` is a rollback. The invoices soon outnumber the rows that an activation migrates at once.
    let steps = [
        Some(1),
        None,
        Some(1),
        Some(2),
        None,
        Some(2),
        Some(3),
        None,
        Some(3),
        Some(4),
    ];
    let now_ms = std::time::UNIX_EPOCH
        .elapsed()
        .expect("a clock")
        .as_millis();
    let (year, ..) = rkv_tuple::time::to_date(now_ms as i64);
    let since =
        json!({ "customer": "c", "plan": "p", "since": format!("{}-01-15", year - 9) }).to_string();
    for step in steps {
        let subscribe = ["call", "billing", "subscribe", &since];
        futures::future::join_all((0..SUBSCRIPTIONS_PER_STEP).map(|_| rkv(&subscribe))).await;
        match step {
            Some(version) => rkv(&["activate", "billing", &modules[version]]).await,
            None => rkv(&["rollback", "billing"]).await,
        };
        let leader = cluster.leader().await;
        cluster.kill_and_restart(leader).await;
    }

    let this_month = format!("bills_at<={}", rkv_tuple::time::format(now_ms as i64));
    until("all months are billed", 10 * TIMEOUT, async || {
        tokio::time::sleep(Duration::from_secs(1)).await;
        let left = rkv(&[
            "rows",
            "billing",
            "subscriptions",
            "--where",
            &this_month,
            "--count",
        ])
        .await;
        check(left == "0\n", || left)
    })
    .await;
    let invoices = rkv(&["rows", "billing", "invoices"]).await;
    let invoices: Vec<Value> = invoices
        .lines()
        .map(|line| serde_json::from_str(line).expect("a row"))
        .collect();
    let periods: BTreeSet<String> = invoices
        .iter()
        .map(|invoice| format!("{} {}", invoice["subscription"], invoice["month"]))
        .collect();
    let months = 9 * 12 + rkv_tuple::time::to_date(now_ms as i64).1 as usize - 1;
    assert_eq!(
        [invoices.len(), periods.len()],
        [steps.len() * SUBSCRIPTIONS_PER_STEP * months; 2]
    );
    assert!(
        invoices
            .iter()
            .zip(1..)
            .all(|(row, number)| row["number"] == number && row["amount"] == "19.90")
    );
    assert_eq!(
        rkv(&[
            "rows",
            "billing",
            "subscriptions",
            "C",
            "--index",
            "customer",
            "--count"
        ])
        .await,
        "200\n"
    );
    rkv(&["verify", "billing"]).await;
    cluster.assert_equal_digests().await;
}

#[tokio::test]
#[ignore = "needs further modules"]
async fn a_module_from_an_earlier_release_and_its_rebuild_can_be_swapped_both_ways() {
    let old = seats_of_format_6();
    let built = guest("released-seats");
    let (cluster, client) = Cluster::single(&[]).await;
    client.add_machine("seats", old, "").await;
    hold(&client, 1, ["old"]).await;
    let put = r#"machine put seats bookings {"show":2,"seat":"put","customer":""}"#;
    assert_contains!(
        warned(&cluster, put, 1).await,
        "built with an earlier rkv-tables"
    );
    assert_eq!(
        said(&cluster, "machine export seats", 0)
            .await
            .lines()
            .count(),
        3
    );

    let new = upload_bytes(&client, built).await;
    let activate = ["machine", "activate", "seats", &new, "--unchecked"];
    said(&cluster, &activate, 0).await;
    said(&cluster, put, 0).await;
    command(
        &client,
        "hold",
        json!({ "show": 3, "seats": ["brief"], "seconds": 2 }),
    )
    .await
    .expect(200);
    said(&cluster, "machine rollback seats", 0).await;
    eventually("the old module runs the timer", async || {
        check(rows(&client).await.len() == 2, String::new)
    })
    .await;
    said(&cluster, &activate, 0).await;
    said(&cluster, "machine verify seats", 0).await;
}
