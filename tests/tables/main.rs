//! Services with tables on real nodes: what the host derives, and how they meet a node's life.

mod bugs;
mod contest;
mod life;
mod live;
mod npm;
mod openapi;
mod operator;
mod outbox;
mod routes;
mod schedules;
mod switches;
mod tools;
mod typescript;
mod versions;

use rkv_tests::{Answer, Client, Cluster, guest};
use serde_json::{Value, json};

const SEATS: &str = "/machines/seats";

/// A cluster with the example `seats`.
async fn start(nodes: u64, flags: &[&str]) -> (Cluster, Client) {
    let mut cluster = Cluster::start_with(nodes, flags).await;
    let client = cluster.leader_client().await;
    client.add_guest("seats", "rkv-example-seats").await;
    (cluster, client)
}

async fn command(client: &Client, name: &str, arguments: Value) -> Answer {
    let path = format!("{SEATS}/commands/{name}");
    client.post_until_final(&path, arguments.to_string()).await
}

async fn hold(client: &Client, show: u32, seats: impl IntoIterator<Item: ToString>) {
    let seats: Vec<String> = seats.into_iter().map(|seat| seat.to_string()).collect();
    let held = command(client, "hold", json!({ "show": show, "seats": seats }));
    held.await.expect(200);
}

async fn upload(client: &Client, package: &str) -> String {
    client.upload(package).await.module()
}

async fn activate(client: &Client, package: &str) -> Answer {
    let path = format!("{SEATS}/activate?module={}", upload(client, package).await);
    client.post_until_final(&path, "").await
}

async fn get(client: &Client, rest: &str) -> Value {
    client.get_json(&format!("{SEATS}/{rest}")).await
}

async fn rows(client: &Client) -> Vec<Value> {
    let page = get(client, "tables/bookings?limit=10000").await;
    assert_eq!(page["next"], Value::Null);
    page["items"].as_array().expect("rows").clone()
}
