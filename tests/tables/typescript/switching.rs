//! `seats` and `billing` switch between TypeScript and Rust under load, while leaders are killed.

use std::cell::Cell;

use futures::future::join_all;
use rkv_tests::command_line::{addresses, said};
use rkv_tests::wait::{TIMEOUT, check, eventually};

use super::*;

const CLIENTS: u64 = 4;
const SWITCHES: usize = 4;

/// Months that each subscription is behind, so that timers run all the time.
const SINCE_MONTHS: u64 = 3;

#[derive(Default)]
struct Tally {
    rounds: Cell<u64>,
    is_over: Cell<bool>,
}

/// Sells a seat, subscribes and records usage. Returns the number of rounds, all of which were acknowledged.
async fn work(cluster: &rkv_client::Client, number: u64, since: &str, tally: &Tally) -> u64 {
    let (seats, billing) = (cluster.machine("seats"), cluster.machine("billing"));
    let mut round = 0;
    while !tally.is_over.get() {
        let (seat, ticket) = (round.to_string(), format!("{number}-{round}"));
        seats
            .command::<()>("hold", &json!({"show": number, "seats": [seat]}))
            .await
            .unwrap();
        seats
            .command::<()>(
                "hold",
                &json!({"show": number, "seats": [format!("left {seat}")], "seconds": 1}),
            )
            .await
            .unwrap();
        seats
            .command::<()>(
                "buy",
                &json!({"show": number, "seat": seat, "ticket": ticket}),
            )
            .await
            .unwrap();
        let subscribe = json!({"customer": ticket, "plan": "team", "since": since});
        let id: u64 = billing.command("subscribe", &subscribe).await.unwrap();
        billing
            .command::<()>("record", &json!({"subscription": id, "units": 7}))
            .await
            .unwrap();
        round += 1;
        tally.rounds.set(tally.rounds.get() + 1);
    }
    round
}

async fn switch(client: &Client, machine: &str, to_script: bool) {
    let package = if to_script {
        format!("{machine}-ts")
    } else {
        format!("rkv-example-{machine}")
    };
    let path = format!(
        "/machines/{machine}/activate?module={}",
        upload(client, &package).await
    );
    client.post_ok(&path, "").await;
    let schema: Value = client
        .get_json(&format!("/machines/{machine}/schema"))
        .await;
    assert_eq!(
        [&schema["changes"], &schema["warnings"]],
        [&json!([]); 2],
        "{package}"
    );
}

#[tokio::test]
#[ignore = "needs much time"]
async fn switching_a_service_between_rust_and_typescript_loses_no_writes_or_timers() {
    let (mut cluster, client) = start(3, &[]).await;
    client.add_guest("billing", "billing-ts").await;
    let nodes = addresses(&cluster);
    let library = rkv_client::Client::connect(
        &Vec::from_iter(nodes.iter().map(ToString::to_string)).join(","),
    );
    let library = library.expect("addresses").with_timeout(TIMEOUT);
    let plan = json!({"name": "team", "monthly": "19.90", "per_unit": "0.004"});
    library
        .machine("billing")
        .command::<()>("set_plan", &plan)
        .await
        .unwrap();
    let (year, month, _) =
        rkv_tuple::time::to_date(std::time::UNIX_EPOCH.elapsed().unwrap().as_millis() as i64);
    let months = year * 12 + i64::from(month) - 1 - SINCE_MONTHS as i64;
    let since = format!("{}-{:02}-15", months / 12, months % 12 + 1);
    let tally = Tally::default();
    let more_rounds = async || {
        let wanted = tally.rounds.get() + 2 * CLIENTS;
        eventually("the clients go on", async || {
            check(tally.rounds.get() >= wanted, String::new)
        })
        .await;
    };
    let events = async {
        for turn in 0..SWITCHES {
            more_rounds().await;
            let (leader, follower) = (cluster.leader().await, cluster.follower().await);
            switch(&cluster.client(follower), "seats", turn % 2 == 0).await;
            switch(&cluster.client(follower), "billing", turn % 2 == 1).await;
            cluster.node_mut(leader).kill9();
            more_rounds().await;
            cluster.restart(leader).await;
        }
        tally.is_over.set(true);
    };
    let clients = join_all((0..CLIENTS).map(|number| work(&library, number, &since, &tally)));
    let rounds: u64 = tokio::join!(events, clients).1.into_iter().sum();

    let count = async |machine: &str, table: &str, filter: &[&str]| -> u64 {
        let arguments = [&["machine", "rows", machine, table, "--count"], filter].concat();
        said(&nodes, &arguments, 0)
            .await
            .trim()
            .parse()
            .expect("a number")
    };
    eventually("the holds have expired", async || {
        let left = count("seats", "bookings", &[]).await;
        check(left == rounds, || format!("{left} of {rounds}"))
    })
    .await;
    assert_eq!(
        count("seats", "bookings", &["--index", "ticket"]).await,
        rounds
    );
    assert_eq!(
        count("billing", "usage", &["--where", "units=7"]).await,
        rounds
    );
    assert_eq!(
        count("billing", "invoices", &["--where", "total=19.90"]).await,
        SINCE_MONTHS * rounds
    );
    for machine in ["seats", "billing"] {
        said(&nodes, &["machine", "verify", machine], 0).await;
    }
    cluster.assert_equal_digests().await;
}
