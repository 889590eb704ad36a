//! The data that earlier releases have written, in the folder `formats`. `formats/write.py` writes a new sample.
//!
//! `NAME.json` has the answers of a release about the sample `NAME`: its keys, leases, users, modules, machines and rows.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use rkv_tests::{Client, Cluster, run_program};
use serde_json::Value;

fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("recovery/formats")
}

/// Unpacks a sample. Its files get the present time, because a kept backup expires by the time of its file.
pub(crate) async fn unpack(sample: &str, target: &Path) {
    let mut archives = ["gz", "xz"]
        .iter()
        .map(|packer| folder().join(format!("{sample}.tar.{packer}")));
    let archive = archives.find(|archive| archive.exists()).expect("a sample");
    fs::create_dir_all(target).expect("a folder");
    let mut tar = Command::new("tar");
    tar.arg("-xmf").arg(archive).arg("-C").arg(target);
    run_program(tar).await;
}

/// A cluster whose node 1 has not started. One sample has certificates.
pub(crate) fn unstarted() -> Cluster {
    let mut cluster = Cluster::empty(&["--tls-clients", "optional"]);
    cluster.prepare();
    cluster
}

/// Checks that a node gives the recorded answers about a sample.
pub(crate) async fn expect_answers(client: &Client, sample: &str) {
    let recorded = fs::read(folder().join(format!("{sample}.json"))).expect("the answers");
    let recorded: BTreeMap<String, Value> = serde_json::from_slice(&recorded).expect("JSON");
    // A machine that is still loading has no module.
    client.wait_for("/readyz").await;
    for (path, expected) in recorded {
        client.wait_for(&path).await;
        let found: Value = client.get_json(&path).await;
        assert_eq!(fields_of(&found, &expected), expected, "{sample}: {path}");
    }
}

/// `found` without the fields that `pattern` lacks: those that change by themselves, and those of later releases.
fn fields_of(found: &Value, pattern: &Value) -> Value {
    match (found, pattern) {
        (Value::Object(found), Value::Object(pattern)) => found
            .iter()
            .filter_map(|(name, value)| Some((name.clone(), fields_of(value, pattern.get(name)?))))
            .collect(),
        (Value::Array(found), _) => (0..)
            .zip(found)
            .map(|(at, item): (usize, _)| fields_of(item, &pattern[at]))
            .collect(),
        _ => found.clone(),
    }
}
