//! Services in TypeScript on nodes. `host/services/packer/tests` has the tests that need no node.

mod author;
mod determinism;
mod dry_run;
mod shipping;
mod switching;

use std::path::{Path, PathBuf};

use rkv_tests::command_line::{addresses, said, warned};

use super::*;

fn file(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tables/typescript")
        .join(name)
}

async fn add_script(client: &Client, machine: &str, script: &str, limits: &str) {
    client
        .add_machine(machine, guest(&script.replace('.', "-")), limits)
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

/// The first script of a cluster makes each node compile the interpreter, which can take longer than the 15 s of other requests.
#[tokio::test]
#[ignore = "needs much time"]
async fn adding_a_service_waits_for_a_follower_that_compiles_it() {
    let mut cluster = Cluster::start(1).await;
    cluster.set_failpoints(Some("compile-before=sleep(20000)".to_owned()));
    cluster.grow_to(2).await;
    let (nodes, script) = (addresses(&cluster), file("contract.ts"));
    let add = [
        "machine",
        "add",
        "seats",
        script.to_str().unwrap(),
        "--unchecked",
    ];
    assert!(said(&nodes, &add, 0).await.ends_with(" is active\n"));
}

#[tokio::test]
async fn a_chosen_timeout_ends_the_wait_for_the_compiler_with_advice() {
    let mut cluster = Cluster::start(1).await;
    cluster.set_failpoints(Some("compile-before=pause".to_owned()));
    cluster.grow_to(2).await;
    let (nodes, script) = (addresses(&cluster), file("contract.ts"));
    let module = said(&nodes, &["module", "upload", script.to_str().unwrap()], 0).await;
    let add = [
        "machine",
        "add",
        "seats",
        module.trim(),
        "--unchecked",
        "--timeout",
        "5s",
    ];
    let told = warned(&nodes, &add, 5).await;
    assert!(told.contains("safe to repeat this command"), "{told}");
    cluster.restart_with(2, None).await;
    said(&nodes, &add[..5], 0).await;
}

#[tokio::test]
async fn an_import_refuses_a_message_with_an_unknown_or_former_nested_field() {
    let cluster = Cluster::start(1).await;
    let nodes = addresses(&cluster);
    add_script(&cluster.client(1), "payments", "payments.ts", "").await;
    let charge = [
        "machine",
        "call",
        "payments",
        "charge",
        r#"{"cents":9007199254740993}"#,
    ];
    said(&nodes, &charge, 0).await;
    let export = said(&nodes, &["machine", "export", "payments"], 0).await;
    let path = cluster.folder().join("export.ndjson");
    let import = [
        "machine",
        "import",
        "payments",
        path.to_str().unwrap(),
        "--replace",
        "--yes",
    ];
    for (name, reason) in [("sum", "unknown field"), ("amount", "former name of cents")] {
        let renamed = format!(r#"{{"price":{{"{name}""#);
        std::fs::write(&path, export.replace(r#"{"price":{"cents""#, &renamed)).unwrap();
        let told = warned(&nodes, &import, 1).await;
        assert!(
            told.contains(&format!("price.{name}")) && told.contains(reason),
            "{told}"
        );
    }
    std::fs::write(&path, export).unwrap();
    said(&nodes, &import, 0).await;
}
