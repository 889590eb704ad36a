//! The node behaves as `/openapi.json` says.

use std::path::Path;
use std::process::Command;

use rkv_tests::{Cluster, require_program, run_program};

#[tokio::test]
#[ignore = "needs schemathesis"]
async fn schemathesis_finds_no_difference_from_the_description() {
    require_program("python3", "hack/setup.sh --guests");
    let cluster = Cluster::start(1).await;
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../hack/schemathesis.sh");
    let mut schemathesis = Command::new(script);
    schemathesis
        .arg(cluster.node(1).spec().http_addr.to_string())
        .args(["--max-examples", "10", "--seed", "1"]);
    run_program(schemathesis).await;
}
