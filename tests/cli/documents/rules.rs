//! `docs/start/rules.md`.

use super::*;

const GUIDE: &str = include_str!("../../../docs/start/rules.md");
const PYTHON: &str = "Write a rule in Python";

/// Runs the commands of a text beside a file. Some of them are meant to fail.
async fn follow(text: &str, file: &str, content: &[u8]) {
    let (cluster, commands) = (Cluster::start(1).await, transcript(text));
    assert!(commands.len() >= 3, "{commands:?}");
    cluster.write_file(file, content);
    let script = format!("set +e; exec 2>&1\n{}\ntrue", script_of(&commands));
    assert_shown(
        &commands,
        &run_program(shell(&addresses(&cluster), &script, cluster.folder())).await,
    );
}

#[tokio::test]
async fn the_guide_examples_for_built_in_and_scripted_rules_work() {
    let text = GUIDE.replace(section(GUIDE, PYTHON), "");
    follow(&text, "routes.ts", code(GUIDE, "ts\n").as_bytes()).await;
}

#[tokio::test]
#[ignore = "needs the tools of hack/guests.sh"]
async fn the_guides_python_write_rule_refuses_a_duplicate_address() {
    follow(
        section(GUIDE, PYTHON),
        "addresses.wasm",
        &guest("addresses-python"),
    )
    .await;
}

#[tokio::test]
#[ignore = "needs a minute to compile"]
async fn the_rust_write_rule_template_passes_its_test_and_refuses_a_port_value_below_1024() {
    let (cluster, place) = (Cluster::start(1).await, place_with_build_cache("ports"));
    let script = format!(
        "export CARGO_TARGET_DIR=$PWD/target\n{}",
        code(GUIDE, "sh\n")
    );
    run_program(shell(&addresses(&cluster), &script, &place)).await;
    said(&cluster, "put ports/web 8080", 0).await;
    assert_contains!(
        warned(&cluster, "put ports/web 80", 1).await,
        "from 1024 to 65535"
    );
}
