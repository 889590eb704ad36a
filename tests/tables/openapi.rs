//! A published validator accepts the OpenAPI documents of a node and of its services.

use std::process::Command;

use rkv_tests::{require_program, run_program};

use super::*;

/// Services in Rust and in TypeScript, with and without outboxes.
const SERVICES: [&str; 8] = [
    "rkv-example-seats",
    "rkv-example-billing",
    "rkv-example-ledger",
    "rkv-example-queue",
    "rkv-post",
    "billing-ts",
    "seat-map-ts",
    "payments-ts",
];

/// Pairs of a JSON Schema and the result of its conversion, which a unit test compares.
const CASES: &str = include_str!("../../host/services/schema/src/openapi/cases.json");

#[tokio::test]
#[ignore = "needs a validator from PyPI"]
async fn every_openapi_document_is_valid() {
    require_program("python3", "hack/setup.sh --guests");
    let (cluster, client) = Cluster::single(&[]).await;
    let mut validator = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/tables/validate.sh"));
    let mut add = |name: &str, document: &Value| {
        assert_eq!(document["openapi"], "3.0.3", "{name}");
        let path = cluster.folder().join(format!("{name}.json"));
        std::fs::write(&path, document.to_string()).expect("writes");
        validator.arg(path);
    };
    for name in SERVICES {
        client.add_guest(name, name).await;
        let path = format!("/machines/{name}/openapi.json");
        let document: Value = client.get_json(&path).await;
        add(name, &document);
    }
    let mut document: Value = client.get_json("/openapi.json").await;
    add("node", &document);
    let cases: Vec<[Value; 2]> = serde_json::from_str(CASES).expect("pairs");
    document["components"]["schemas"]["Seat"] = json!({});
    for (number, [_, converted]) in cases.into_iter().enumerate() {
        document["components"]["schemas"][format!("Case{number}")] = converted;
    }
    add("cases", &document);
    run_program(validator).await;
}
