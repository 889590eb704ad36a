//! Ordinary bugs in the examples, which `ship` must report after a normal load, and harmless changes, which it must not report.

mod loads;
mod rust;
mod typescript;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use reqwest::Method;
use rkv_tests::Cluster;
use rkv_tests::command_line::{run, said};
use rkv_tests::wait::{check, eventually};
use serde_json::Value;

use loads::Users;

/// An edit of a service's source.
struct Change {
    title: String,
    is_bug: bool,
    /// The functions that the edit touches.
    functions: BTreeSet<&'static str>,
    /// Each old text with its replacement.
    edits: Vec<(&'static str, &'static str)>,
}

fn bug(function: &'static str, title: &str, old: &'static str, new: &'static str) -> Change {
    Change {
        is_bug: true,
        ..harmless(&[function], title, &[(old, new)])
    }
}

fn harmless(
    functions: &[&'static str],
    title: &str,
    edits: &[(&'static str, &'static str)],
) -> Change {
    Change {
        title: title.to_owned(),
        is_bug: false,
        functions: functions.iter().copied().collect(),
        edits: edits.to_vec(),
    }
}

impl Change {
    /// Both changes in one module.
    fn and(mut self, other: Self) -> Self {
        assert_eq!(self.is_bug, other.is_bug);
        self.title = format!("{}, and {}", self.title, other.title);
        self.functions.extend(other.functions);
        self.edits.extend(other.edits);
        self
    }
}

fn edited(source: &str, edits: &[(&str, &str)]) -> String {
    edits.iter().fold(source.to_owned(), |source, &(old, new)| {
        let count = source.matches(old).count();
        assert_eq!(count, 1, "the example must contain this once: {old}");
        source.replace(old, new)
    })
}

fn checkout() -> &'static Path {
    let tests = Path::new(env!("CARGO_MANIFEST_DIR"));
    tests.parent().expect("a workspace")
}

fn example(file: &str) -> String {
    let path = checkout().join("fsm-guest/examples").join(file);
    fs::read_to_string(path).expect("an example")
}

/// Runs `load` on the module `original`, and tries each variant: a change and the file that has it. Returns the wrong reports.
async fn misses(
    cluster: &Cluster,
    service: &str,
    original: &str,
    load: impl AsyncFn(&Users),
    variants: &[(Change, PathBuf)],
) -> Vec<String> {
    let client = cluster.client(1);
    let loaded = async |machine: String| {
        let add = format!("/machines/{machine}?module={original}");
        eventually("the machine is added", async || {
            let added = client.follow(Method::PUT, &add, "").await;
            check([200, 201].contains(&added.status), || added.to_string())
        })
        .await;
        let users = Users {
            client: client.clone(),
            machine,
        };
        load(&users).await;
        users
    };
    let mut users = loaded(service.to_owned()).await;
    let mut misses = Vec::new();
    for (number, (change, file)) in variants.iter().enumerate() {
        // A missed bug has been activated, and must not affect the remaining variants.
        if users.active_module().await != original {
            users = loaded(format!("{service}-{number}")).await;
        }
        let file = file.to_str().expect("a path in UTF-8");
        let mut outcome = if change.is_bug {
            is_reported(cluster, &users.machine, change, file).await
        } else {
            makes_no_difference(cluster, &users.machine, change, file).await
        };
        if users.active_module().await != original {
            let report = outcome.err().unwrap_or_default();
            outcome = Err(format!("the module was activated; {report}"));
        }
        if let Err(miss) = outcome {
            let (title, functions) = (&change.title, &change.functions);
            misses.push(format!("{service} {functions:?}, {title}: {miss}"));
        }
    }
    misses
}

/// `ship --strict` must fail, and name exactly the functions that have a bug.
async fn is_reported(
    cluster: &Cluster,
    machine: &str,
    change: &Change,
    file: &str,
) -> Result<(), String> {
    let ship = ["--timeout=5m", "machine", "ship", machine, file];
    let ship = [&ship[..], &["--strict", "--unchecked"]].concat();
    let output = run(cluster, &ship, b"").await;
    let report = String::from_utf8_lossy(&output.stderr);
    let named: BTreeSet<&str> = report.lines().filter_map(differing_function).collect();
    if output.status.success() || named != change.functions {
        let status = output.status;
        return Err(format!("ship names {named:?}, with {status}:\n{report}"));
    }
    Ok(())
}

/// The name in a line such as `bid: 412 calls, 3 differ`, unless no call differs.
fn differing_function(line: &str) -> Option<&str> {
    let (name, counts) = line.trim_start().split_once(": ")?;
    let words: Vec<&str> = counts.split(' ').collect();
    let [_, "call," | "calls,", differences, verb, ..] = words[..] else {
        return None;
    };
    let differences: u64 = differences.parse().ok()?;
    (differences > 0 && verb.starts_with("differ")).then_some(name)
}

/// The dry run must try the functions that the change touches, and find no difference in any function.
async fn makes_no_difference(
    cluster: &Cluster,
    machine: &str,
    change: &Change,
    file: &str,
) -> Result<(), String> {
    let upload = ["--timeout=5m", "module", "upload", file];
    let module = said(cluster, &upload, 0).await;
    let path = format!("/machines/{machine}/modules/{}/dry-run", module.trim());
    let answer = cluster.client(1).post_until_final(&path, "").await;
    answer.has_status(200)?;
    let report: Value = answer.json();
    let replay = &report["replay"];
    let functions = replay["functions"].as_array().cloned().unwrap_or_default();
    let is_equal = |counts: &Value| counts["differences"] == 0 && counts["failures"] == 0;
    if report["accepted"] != true || !is_equal(replay) || !functions.iter().all(is_equal) {
        return Err(format!("the dry run objects: {report:#}"));
    }
    let tried: BTreeSet<&str> = functions
        .iter()
        .filter(|function| function["calls"].as_u64().is_some_and(|calls| calls > 0))
        .filter_map(|function| function["name"].as_str())
        .collect();
    if !change.functions.is_subset(&tried) {
        return Err(format!("the dry run tries only {tried:?}: {report:#}"));
    }
    Ok(())
}

#[track_caller]
fn assert_none(misses: &[String]) {
    assert!(misses.is_empty(), "{}", misses.join("\n\n"));
}
