//! 64 clients compete for 1,000 seats, while the leader is killed and two new versions are shipped.

use std::collections::BTreeMap;
use std::sync::Mutex;

use futures::future::join_all;
use rkv_client::Error;
use rkv_tests::command_line::addresses;
use rkv_tests::wait::{TIMEOUT, check, eventually};

use super::*;

const CLIENTS: u64 = 64;
const ALL: usize = 1_000;

/// The tickets of the sales that were acknowledged, by seat.
type Sales = Mutex<BTreeMap<String, String>>;

/// Whether a command was carried out. The library repeats it with its idempotency key, until a node tells.
async fn is_done(client: &rkv_client::Client, name: &str, arguments: Value) -> bool {
    match client.command::<()>(name, &arguments).await {
        Ok(()) => true,
        Err(Error::Refused { problem, .. }) if problem.failure.is_some() => false,
        Err(error) => panic!("{name} {arguments}: {error}"),
    }
}

async fn compete(client: &rkv_client::Client, number: u64, sales: &Sales, open: &Mutex<usize>) {
    let mut rng = fastrand::Rng::with_seed(number);
    for attempt in 0.. {
        let sold = sales.lock().unwrap().len();
        if sold == ALL {
            return;
        }
        // Four clients for a seat, on average. Those that are sold are still asked for.
        let last = (sold + 16).min(*open.lock().unwrap());
        let free = (0..last).find(|seat| !sales.lock().unwrap().contains_key(&seat.to_string()));
        let seat = match free.filter(|_| rng.u8(..8) == 0) {
            Some(oldest) => oldest,
            None => rng.usize(last.saturating_sub(24)..last),
        };
        let (seat, ticket) = (seat.to_string(), format!("{number}-{attempt}"));
        let hold = json!({ "show": 1, "seats": [seat], "seconds": 1 });
        // One in ten walks away, so its seat is only sold if the hold expires.
        if is_done(client, "hold", hold).await && rng.u8(..10) > 0 {
            let buy = json!({ "show": 1, "seat": seat, "ticket": ticket });
            if is_done(client, "buy", buy).await {
                let earlier = sales.lock().unwrap().insert(seat.clone(), ticket);
                assert_eq!(earlier, None, "seat {seat} is sold twice");
            }
        }
    }
}

#[tokio::test]
#[ignore = "needs much time"]
async fn no_seat_is_sold_twice_and_no_sale_is_lost() {
    let (mut cluster, _) = start(3, &[]).await;
    let nodes: Vec<String> = addresses(&cluster)
        .iter()
        .map(ToString::to_string)
        .collect();
    let library = rkv_client::Client::connect(&nodes.join(",")).expect("addresses");
    let library = library.with_timeout(TIMEOUT).machine("seats");
    // The last seats are on sale only after the last event, so each event meets clients.
    let (sales, open) = (Sales::default(), Mutex::new(300));
    let wait_for = async |sold: usize| {
        eventually("seats are sold", async || {
            let count = sales.lock().unwrap().len();
            check(count >= sold, || count.to_string())
        })
        .await;
        *open.lock().unwrap() = ALL.min(sold + 450);
    };
    let events = async {
        wait_for(200).await;
        let (leader, follower) = (cluster.leader().await, cluster.follower().await);
        activate(&cluster.client(follower), "rkv-seats-2")
            .await
            .expect(200);
        wait_for(400).await;
        cluster.node_mut(leader).kill9();
        wait_for(500).await;
        cluster.restart(leader).await;
        activate(&cluster.client(follower), "rkv-seats-3")
            .await
            .expect(200);
        wait_for(600).await;
    };
    let clients = join_all((0..CLIENTS).map(|number| compete(&library, number, &sales, &open)));
    tokio::join!(events, clients);

    let sales = sales.into_inner().unwrap();
    for id in cluster.ids() {
        let rows = rows(&cluster.client(id)).await;
        let text = |value: &Value| value.as_str().expect("text").to_owned();
        let stored = rows
            .iter()
            .map(|row| (text(&row["seat"]), text(&row["ticket"])));
        assert!(stored.collect::<BTreeMap<_, _>>() == sales, "node {id}");
        // The first version knew no price.
        let cents = |cents: u64| rows.iter().filter(|row| row["cents"] == cents).count();
        assert!(cents(0) >= 200 && cents(0) + cents(2_000) == ALL && cents(2_000) >= 300);
    }
    cluster.assert_equal_digests().await;
}
