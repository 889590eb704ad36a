//! Services in TypeScript on nodes. `host/services/packer/tests` has the tests that need no node.

mod author;
mod determinism;
mod dry_run;
mod shipping;
mod switching;

use rkv_tests::assert_contains;
use rkv_tests::command_line::{addresses, said, warned};

use super::*;

fn file(name: &str) -> String {
    format!("{}/tables/typescript/{name}", env!("CARGO_MANIFEST_DIR"))
}

async fn add_script(client: &Client, machine: &str, script: &str, limits: &str) {
    client
        .add_machine(machine, guest(&script.replace('.', "-")), limits)
        .await;
}

#[tokio::test]
async fn the_minimal_example_service_runs_unmodified() {
    let (_cluster, client) = Cluster::single(&[]).await;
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
    let refused: Value = seat("A2").await.expect(422).parse();
    let failure = json!({"code": 10, "message": "this seat is free"});
    assert_eq!(refused["failure"], failure);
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
    let add = ["machine", "add", "seats", &script, "--unchecked"];
    assert!(said(&nodes, &add, 0).await.ends_with(" is active\n"));
}

#[tokio::test]
async fn adding_a_service_times_out_with_retry_advice_if_compilation_hangs() {
    let mut cluster = Cluster::start(1).await;
    cluster.set_failpoints(Some("compile-before=pause".to_owned()));
    cluster.grow_to(2).await;
    let (nodes, script) = (addresses(&cluster), file("contract.ts"));
    let module = said(&nodes, &["module", "upload", &script], 0).await;
    let add = format!("machine add seats {} --unchecked", module.trim());
    let told = warned(&nodes, &format!("{add} --timeout 5s"), 5).await;
    assert_contains!(told, "safe to repeat this command");
    cluster.restart_with(2, None).await;
    said(&nodes, &add, 0).await;
}

#[tokio::test]
async fn an_import_refuses_a_message_with_an_unknown_or_former_nested_field() {
    let cluster = Cluster::start(1).await;
    add_script(&cluster.client(1), "payments", "payments.ts", "").await;
    let charge = r#"machine call payments charge {"cents":9007199254740993}"#;
    said(&cluster, charge, 0).await;
    let export = said(&cluster, "machine export payments", 0).await;
    let import = async |rows: String, code| {
        let file = cluster.write_file("export.ndjson", rows);
        let import = ["machine", "import", "payments", &file, "--replace", "--yes"];
        warned(&cluster, &import, code).await
    };
    for (name, reason) in [("sum", "unknown field"), ("amount", "former name of cents")] {
        let renamed = format!(r#"{{"price":{{"{name}""#);
        let told = import(export.replace(r#"{"price":{"cents""#, &renamed), 1).await;
        assert_contains!(told, &format!("price.{name}"), reason);
    }
    import(export, 0).await;
}
