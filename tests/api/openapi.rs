//! The node behaves as `/openapi.json` says.

use std::path::Path;
use std::process::Command;

use rkv_tests::{Cluster, require_program, run_program};

use crate::users::{log_in, secured};

#[tokio::test]
#[ignore = "needs schemathesis"]
async fn schemathesis_finds_no_violation_of_the_openapi_document() {
    require_program("python3", "hack/setup.sh --guests");
    let cluster = Cluster::start(1).await;
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../hack/schemathesis.sh");
    let mut schemathesis = Command::new(script);
    schemathesis
        .arg(cluster.node(1).spec().http_addr.to_string())
        .args(["--max-examples", "10", "--seed", "1"]);
    run_program(schemathesis).await;
}

#[tokio::test]
#[ignore = "needs generators of clients from PyPI and npm"]
async fn generated_clients_in_python_and_typescript_use_the_store_with_a_token() {
    let cluster = secured().await;
    let node = cluster.client(2);
    let root = log_in(&node, "root").await;
    let mut script = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/api/generated.sh"));
    script.arg(cluster.node(2).spec().http_addr.to_string());
    script.arg(root.header.trim_start_matches("Bearer "));
    run_program(script).await;
}
