//! `docs/start/own-module.md`, and the commands that give an author a start.

use super::*;

const GUIDE: &str = include_str!("../../../docs/start/own-module.md");

/// Runs the commands of one section in one shell, and compares what they print.
async fn follow(heading: &str, nodes: &[SocketAddr], folder: &Path) {
    let commands = transcript(section(GUIDE, heading));
    assert!(commands.len() >= 3, "{commands:?}");
    let script = script_of(&commands).replace(PORTS[0], &nodes[0].to_string());
    let printed = run_program(shell(nodes, &format!("exec 2>&1\n{script}"), folder)).await;
    assert_shown(&commands, &printed);
    assert!(!printed.to_lowercase().contains("warning"), "{printed}");
}

#[test]
fn the_python_code_in_the_guide_matches_the_map_example() {
    let map = include_str!("../../../fsm-guest/examples/map-python/state_machine.py");
    assert_eq!(code(GUIDE, "python\n"), map);
}

#[tokio::test]
async fn rkv_module_wit_writes_the_same_wit_files_as_the_repository_has() {
    let folder = TempDir::new().expect("a folder");
    let checkout = concat!(env!("CARGO_MANIFEST_DIR"), "/../wit");
    // The package `script` is only for rkv's own interpreter.
    let script =
        format!("rkv module wit wit && diff --recursive --exclude script wit '{checkout}'");
    run_program(shell(&[], &script, folder.path())).await;
}

#[tokio::test]
#[ignore = "needs the tools of hack/guests.sh"]
async fn the_guide_loads_replaces_and_rolls_back_the_map_module_with_curl_alone() {
    let cluster = Cluster::start(1).await;
    let folder = TempDir::new().expect("a folder");
    for name in ["map-rust", "map-python", "map-js"] {
        fs::write(folder.path().join(format!("{name}.wasm")), guest(name)).expect("writes");
    }
    follow("Load and replace it", &addresses(&cluster), folder.path()).await;
}

#[tokio::test]
#[ignore = "needs a minute to compile"]
async fn a_new_store_builds_from_its_own_folder_and_ships_without_a_warning() {
    let cluster = Cluster::start(1).await;
    let nodes = addresses(&cluster);
    said(&nodes, "put kept 1", 0).await;
    let place = place_with_build_cache("my-store");
    let new = "rkv module new my-store --store";
    assert!(GUIDE.contains(new));
    let new = format!("{new} && ln -s ../target my-store/target");
    run_program(shell(&[], &new, &place)).await;
    let manifest = fs::read_to_string(place.join("my-store/Cargo.toml")).expect("a manifest");
    assert_contains!(manifest, "path = \"sdk/kv\"");

    follow("Change the store", &nodes, &place).await;
    assert_eq!(said(&nodes, "get kept", 0).await, "1");
    let test = "CARGO_TARGET_DIR=target rkv module test my-store";
    let tested = run_program(shell(&[], test, &place)).await;
    assert_contains!(tested, "1 passed");
}
