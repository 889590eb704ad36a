//! The step before the tests: builds the state machines that they use, and has a node compile them.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use clap::Parser;
use reqwest::Method;
use rkv_guest_tools::{compiled, components};
use rkv_packer::INTERPRETER;
use rkv_tests::wait::{check, until};
use rkv_tests::{Cluster, guest_target, next_version};
use serde::Deserialize;
use sha2::{Digest, Sha256};

const PACKAGES: [&str; 19] = [
    "rkv-example-billing",
    "rkv-example-inventory",
    "rkv-example-ledger",
    "rkv-example-lock",
    "rkv-example-queue",
    "rkv-example-seats",
    "rkv-faulty",
    "rkv-faulty-next",
    "rkv-jobs",
    "rkv-kv",
    "rkv-post",
    "rkv-quota",
    "rkv-quota-memory",
    "rkv-rate-limiter",
    "rkv-rows",
    "rkv-rows-stored",
    "rkv-seats-0",
    "rkv-seats-2",
    "rkv-seats-3",
];

/// The examples that have a version in TypeScript. Its component has the name of the example, and `-ts`.
const SCRIPTS: [&str; 4] = ["billing", "ledger", "seat-map", "seats"];

/// The module in Python has 18 MB, and takes a debug build longer than a request may.
const COMPILE_TIMEOUT: Duration = Duration::from_secs(600);

/// Builds and compiles the state machines that tests use
#[derive(Debug, Parser)]
#[command(name = "rkv-prepare")]
struct Flags {
    /// Further components, such as those of hack/guests.sh
    others: Vec<PathBuf>,
}

#[derive(Debug, Deserialize)]
struct Module {
    module: String,
}

#[derive(Debug, Deserialize)]
struct Fsm {
    active: Module,
}

#[tokio::main]
async fn main() {
    let flags = Flags::parse();
    fs::create_dir_all(compiled()).expect("a folder");
    // A test must not find what an earlier run has built from other sources.
    for file in files(&components()) {
        fs::remove_file(file).expect("an old component is removed");
    }
    for package in PACKAGES {
        keep(package, &build(package));
    }
    for name in SCRIPTS {
        let entry = workspace().join(format!("fsm-guest/examples/{name}/{name}.ts"));
        keep(
            &format!("{name}-ts"),
            &rkv_packer::pack(&entry).unwrap_or_else(|error| panic!("{error}")),
        );
    }
    // The bundled store with another sha256, by a custom section.
    let store = build("rkv-kv-stored");
    keep("next-store", &next_version(&store));
    for other in &flags.others {
        let name = other.file_name().expect("the path of a file");
        let copied = fs::copy(other, components().join(name));
        copied.unwrap_or_else(|error| panic!("{}: {error}", other.display()));
    }

    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    let bundled = client.get("/fsm").await.expect(200).json::<Fsm>().active;
    let mut ids = BTreeSet::from([bundled.module]);
    for file in files(&components()) {
        let component = Bytes::from(fs::read(&file).expect("a component"));
        let what = format!("{} is compiled", file.display());
        until(&what, COMPILE_TIMEOUT, async || {
            let sent = client.try_send(Method::POST, "/fsm/modules", component.clone());
            let answer = sent.await.map_err(|error| error.to_string())?;
            check(answer.status < 500, || answer.to_string())?;
            assert!(answer.status < 300, "{}: {answer}", file.display());
            Ok(())
        })
        .await;
        // All scripts share the native code of their interpreter.
        let code = if component.starts_with(INTERPRETER) {
            INTERPRETER
        } else {
            &component
        };
        ids.insert(
            Sha256::digest(code)
                .iter()
                .map(|byte| format!("{byte:02x}"))
                .collect(),
        );
    }
    keep_compiled(&cluster.data_dir(1).join("cache"), &ids);
}

fn workspace() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .parent()
        .expect("the workspace")
}

fn build(package: &str) -> Vec<u8> {
    let built = rkv_guest_build::build(workspace(), package, &guest_target());
    built.unwrap_or_else(|error| panic!("{error}"))
}

fn keep(name: &str, component: &[u8]) {
    fs::write(components().join(format!("{name}.wasm")), component).expect("writes");
}

/// Takes over what the node has compiled, and keeps of the earlier entries only those that it has used instead.
fn keep_compiled(cache: &Path, ids: &BTreeSet<String>) {
    let id_of = |file: &Path| {
        let name = file.file_name().unwrap_or_default().to_string_lossy();
        name.split('-').next().unwrap_or_default().to_owned()
    };
    let mut new = files(cache);
    new.retain(|file| !file.is_symlink());
    for old in files(&compiled()) {
        let id = id_of(&old);
        if !ids.contains(&id) || new.iter().any(|file| id_of(file) == id) {
            fs::remove_file(old).expect("an old entry is removed");
        }
    }
    for file in new {
        let name = file.file_name().expect("a file");
        fs::copy(&file, compiled().join(name)).expect("a copy");
    }
    let kept: BTreeSet<String> = files(&compiled()).iter().map(|file| id_of(file)).collect();
    assert_eq!(&kept, ids, "each module is in the node's cache");
}

fn files(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).expect("a folder");
    let paths = entries.map(|entry| entry.expect("an entry").path());
    paths.filter(|path| path.is_file()).collect()
}
