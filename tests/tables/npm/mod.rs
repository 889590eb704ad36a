//! Services that import npm packages.

mod mistakes;

use std::collections::BTreeMap;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

use rkv_tests::command_line::said;
use rkv_tests::{Cluster, require_program, run_program};
use serde_json::json;

const SETUP: &str = "hack/setup.sh --console";

/// The `node_modules` with the packages of `packages/package.json`.
fn installed() -> PathBuf {
    let data = env::var_os("XDG_DATA_HOME").filter(|path| !path.is_empty());
    let usual = || Path::new(&env::var_os("HOME").expect("a home")).join(".local/share");
    let folder = data
        .map_or_else(usual, PathBuf::from)
        .join("rkv/packages/node_modules");
    assert!(
        folder.is_dir(),
        "the npm packages are not installed: {SETUP}"
    );
    folder
}

/// The JSON of each case, by its name.
async fn results_of_node(project: &Path) -> BTreeMap<String, String> {
    let program = "import { cases } from './cases.js';
        console.log(JSON.stringify(cases, (_, it) => typeof it === 'function' ? JSON.stringify(it()) : it));";
    let mut node = Command::new(require_program("node", SETUP));
    node.args(["--input-type=module", "--eval", program])
        .env("TZ", "UTC")
        .current_dir(project);
    serde_json::from_str(&run_program(node).await).unwrap()
}

#[tokio::test]
#[ignore = "needs Node and npm packages"]
async fn packages_return_the_same_results_as_nodejs_on_every_node_and_after_restarts() {
    let mut cluster = Cluster::start_with(3, &["--request-timeout-ms", "25000"]).await;
    let project = tempfile::tempdir().unwrap();
    let project = project.path();
    let sources = Path::new(env!("CARGO_MANIFEST_DIR")).join("tables/npm/packages");
    for name in ["package.json", "cases.js", "index.ts"] {
        fs::copy(sources.join(name), project.join(name)).unwrap();
    }
    symlink(installed(), project.join("node_modules")).unwrap();
    let expected = results_of_node(project).await;
    assert_eq!(expected.len(), 7, "{expected:?}");
    let ship = ["machine", "ship", "packages", project.to_str().unwrap()];
    said(&cluster, &ship, 0).await;

    let expect_results = async |cluster: &Cluster, id: u64, function: &str| {
        let (client, path) = (cluster.client(id), format!("/machines/packages/{function}"));
        for (name, result) in &expected {
            let answer = client
                .post_ok(&path, json!({ "name": name }).to_string())
                .await;
            assert_eq!(
                &answer.json::<String>(),
                result,
                "{function} of {name} on node {id}"
            );
        }
    };
    // In each round, one node has empty caches, and another has also filled its caches by queries.
    for (restarted, queried) in [(1, 2), (2, 3), (3, 1)] {
        expect_results(&cluster, queried, "commands/store").await;
        cluster.kill_and_restart(restarted).await;
        expect_results(&cluster, queried, "queries/compute").await;
        expect_results(&cluster, restarted, "commands/store").await;
        for id in cluster.ids() {
            expect_results(&cluster, id, "queries/stored").await;
        }
        cluster.assert_equal_digests().await;
    }
}
