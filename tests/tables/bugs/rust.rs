//! Six bugs and two harmless changes in Rust. Each module has two of them, because a module takes long to compile.

use std::fs;
use std::path::{Path, PathBuf};

use rkv_guest_build::{INCREMENTAL, SHARED_FOLDER};
use rkv_guest_tools::target_folder;
use rkv_tests::Cluster;

use super::loads::{self, Users};
use super::{Change, assert_none, bug, checkout, edited, example, harmless, misses};

/// Leaves an equal file alone, because cargo compares the times of files.
fn update(file: &Path, text: &str) {
    if !fs::read_to_string(file).is_ok_and(|old| old == text) {
        fs::create_dir_all(file.parent().expect("a folder")).expect("a folder");
        fs::write(file, text).expect("a file");
    }
}

/// Builds the example with a change as the package `name`, and returns the component's file. The build has the same flags and
/// dependencies as `tests/prepare/versions.rs`, so that cargo reuses the compiled dependencies.
fn build(name: &str, service: &str, change: &Change) -> PathBuf {
    let folder = target_folder().join("bugs");
    let package = folder.join(name);
    let source = example(&format!("{service}/src/lib.rs"));
    update(&package.join("src/lib.rs"), &edited(&source, &change.edits));
    let manifest = format!(
        r#"[workspace]
        [package]
        name = {name:?}
        version = "1.0.0"
        edition = "2024"
        [lib]
        crate-type = ["cdylib"]
        [dependencies]
        rkv-tables = {{ path = {:?}, features = ["decimal"] }}
        serde = {{ version = "1", features = ["derive"] }}
        serde_json = {{ version = "1", features = ["raw_value"] }}
        "#,
        checkout().join("fsm-guest/tables")
    );
    update(&package.join("Cargo.toml"), &manifest);
    fs::copy(checkout().join("Cargo.lock"), package.join("Cargo.lock")).expect("a lock file");

    let target = target_folder().join(SHARED_FOLDER);
    let output = rkv_guest_build::cargo(checkout(), &["build", "--quiet"], &target)
        .expect("a compiler for WebAssembly")
        .envs(INCREMENTAL)
        .arg("--manifest-path")
        .arg(package.join("Cargo.toml"))
        .output()
        .expect("cargo runs");
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{name}: {errors}");
    let file = folder.join(format!("{name}.wasm"));
    let component = rkv_guest_build::component(name, &target).expect("a component");
    fs::write(&file, component).expect("a file");
    file
}

async fn try_all(service: &str, load: impl AsyncFn(&Users), changes: Vec<Change>) -> Vec<String> {
    let mut variants = Vec::new();
    for (number, change) in changes.into_iter().enumerate() {
        let file = build(&format!("changed-{service}-{number}"), service, &change);
        variants.push((change, file));
    }
    let cluster = Cluster::start(1).await;
    let package = format!("rkv-example-{service}");
    let module = cluster.client(1).upload(&package).await.module();
    misses(&cluster, service, &module, load, &variants).await
}

#[tokio::test]
#[ignore = "needs a minute to compile"]
async fn the_ship_command_distinguishes_bugs_from_harmless_changes_in_rust_services() {
    let long_hold = bug("hold", "the limit is a minimum", ".min(600)", ".max(600)");
    let sold_twice = bug(
        "buy",
        "a sold seat is sold again",
        " || row.ticket.is_some()",
        "",
    );
    let seats = vec![long_hold.and(sold_twice)];

    let month = bug(
        "subscriptions.bills_at",
        "the invoice is for the next month",
        "end.add_months(-1)",
        "end",
    );
    let cancel = bug(
        "cancel",
        "a repetition moves the date",
        "row.cancelled.or(Some(tx.timestamp()))",
        "Some(tx.timestamp())",
    );
    let renamed = harmless(
        &["subscriptions.bills_at", "invoices"],
        "a renamed field",
        &[
            (
                "pub total: Decimal,",
                r#"#[serde(alias = "total")] pub amount: Decimal,"#,
            ),
            ("total: (plan.monthly", "amount: (plan.monthly"),
        ],
    );
    let coupons = harmless(
        &["set_plan", "subscribe", "record"],
        "a new table with a query",
        &[
            (
                "/// The service.",
                "#[table(coupons)] pub struct Coupon { #[key] code: String, percent: u8 }",
            ),
            ("tables(Plan, ", "tables(Coupon, Plan, "),
            (
                "/// The subscriptions of a customer.",
                "pub fn coupon(db: &Db, code: String) -> Result<Coupon> { db.require::<Coupon>(&code) }",
            ),
        ],
    );
    let billing = vec![month.and(cancel), renamed.and(coupons)];

    let swapped = bug(
        "transfer",
        "the event has swapped accounts",
        "&Command::Transfer { from, to, amount }",
        "&Command::Transfer { from: to, to: from, amount }",
    );
    let unknown = bug(
        "balance",
        "an unknown account has 0",
        "find(db, &account)?.balance",
        "find(db, &account).map_or(0, |it| it.balance)",
    );
    let ledger = vec![swapped.and(unknown)];

    let mut misses = try_all("seats", loads::seats, seats).await;
    misses.extend(try_all("billing", loads::billing, billing).await);
    misses.extend(try_all("ledger", loads::ledger, ledger).await);
    assert_none(&misses);
}
