//! Services in TypeScript on nodes. `host/packer/tests` has the tests that need no node.

mod author;
mod determinism;
mod switching;

use std::path::{Path, PathBuf};

use super::*;

fn file(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tables/typescript")
        .join(name)
}

async fn add_script(client: &Client, machine: &str, script: &str, limits: &str) {
    client
        .add_machine(
            machine,
            rkv_packer::pack(&file(script)).unwrap().into(),
            limits,
        )
        .await;
}

#[tokio::test]
async fn the_shortest_service_runs_as_it_stands() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    add_script(&client, "seats", "contract.ts", "").await;
    hold(&client, 1, ["A1"]).await;
    let seat = async |name: &str| {
        client
            .post(
                &format!("{SEATS}/queries/seat"),
                json!({"show": 1, "seat": name}).to_string(),
            )
            .await
    };
    assert_eq!(seat("A1").await.expect(200).json::<Value>()["customer"], "");
    assert_eq!(
        serde_json::from_slice::<Value>(&seat("A2").await.expect(422).body).unwrap()["failure"],
        json!({"code": 10, "message": "this seat is free"})
    );
    get(&client, "openapi.json").await;
}
