//! Services whose versions are built as their authors would build them.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use bytes::Bytes;
use rkv_tests::command_line::{self, addresses, said, warned};
use rkv_tests::wait::{TIMEOUT, check, until};
use rkv_tests::{guest_target, run_program, share_macros};

use super::*;

/// The last release before this SDK.
const RELEASED: &str = "0b9493d";

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .parent()
        .expect("the workspace")
}

/// Writes a part of the released commit into an empty folder. An empty `part` is the whole commit.
fn unpack(part: &str, folder: &Path) {
    fs::create_dir_all(folder).expect("a folder");
    let mut unpack = Command::new("sh");
    unpack.args([
        "-c",
        r#"git archive "$0" | tar --extract --touch --directory "$1""#,
    ]);
    let status = unpack
        .arg(format!("{RELEASED}:{part}"))
        .arg(folder)
        .current_dir(root())
        .status();
    assert!(status.expect("sh runs").success());
}

/// Creates a package that uses the SDK of this checkout, and has no sources yet.
fn package(name: &str) -> PathBuf {
    let folder = guest_target().with_file_name(name);
    let _ = fs::remove_dir_all(folder.join("src"));
    fs::create_dir_all(folder.join("src")).expect("a folder");
    let manifest = format!(
        "[workspace]\n[package]\nname = \"service\"\nversion = \"1.0.0\"\nedition = \"2024\"\n[dependencies]\n\
         rkv-tables = {{ path = {:?}, features = [\"decimal\"] }}\n\
         serde = {{ version = \"1\", features = [\"derive\"] }}\n\
         serde_json = {{ version = \"1\", features = [\"raw_value\"] }}\n",
        root().join("fsm-guest/tables")
    );
    fs::write(folder.join("Cargo.toml"), manifest).expect("writes");
    fs::copy(root().join("Cargo.lock"), folder.join("Cargo.lock")).expect("copies");
    share_macros(&folder.join("target"));
    folder
}

async fn build(folder: &Path) -> Bytes {
    let mut build = command_line::command(&[], &["module", "build", &folder.display().to_string()]);
    // Another workspace has other flags, and would make cargo compile all modules of this checkout again.
    build.env_remove("CARGO_TARGET_DIR");
    let path = run_program(build).await;
    fs::read(path.trim()).expect("a component").into()
}

/// Repeats the upload, because on a busy machine the nodes compile for longer than a request may take.
async fn upload_bytes(client: &Client, module: Bytes) -> String {
    let uploaded = until("the module is uploaded", 4 * TIMEOUT, async || {
        let sent = client.try_follow(reqwest::Method::POST, "/fsm/modules", module.clone());
        let answer = sent.await.map_err(|error| error.to_string())?;
        check([200, 201].contains(&answer.status), || answer.to_string())?;
        Ok(answer)
    })
    .await;
    uploaded.json::<Value>()["module"]
        .as_str()
        .expect("an id")
        .to_owned()
}

/// The edits from each version of `billing` to the next.
const EDITS: [&[(&str, &str)]; 4] = [
    // A new field with an index.
    &[
        ("    pub total: Decimal,", "    pub total: Decimal, #[index] #[serde(default)] pub paid: bool,"),
        ("            subscription: row.id,", "            subscription: row.id, paid: true,"),
    ],
    // The timer reads an index, and fails while that is being built.
    &[
        ("unique(period(subscription, month))", "unique(period(subscription, month)), index(month(month))"),
        ("        tx.insert(&invoice)?;", "        tx.find(Invoice::BY_MONTH, month)?.next(); tx.insert(&invoice)?;"),
    ],
    // A renamed table and a renamed field.
    &[
        ("#[table(usage)]", "#[table(readings, alias = usage)]"),
        ("    pub total: Decimal,", "    #[serde(rename = \"amount\", alias = \"total\")] pub total: Decimal,"),
    ],
    // A conversion of an indexed field.
    &[
        ("#[table(subscriptions)]", "#[data] struct Old { id: u64, customer: String, plan: String, cancelled: Option<Timestamp>, bills_at: Option<Timestamp> }
            impl From<Old> for Subscription {
                fn from(Old { id, customer, plan, cancelled, bills_at }: Old) -> Self {
                    Self { id, customer: customer.to_uppercase(), plan, cancelled, bills_at }
                }
            }
            #[table(subscriptions, version = 2, from = Old)]"),
    ],
];

#[tokio::test]
#[ignore = "needs minutes to build modules"]
async fn billing_writes_one_invoice_for_each_month_through_versions_rollbacks_and_crashes() {
    const SUBSCRIPTIONS_PER_STEP: usize = 20;
    let (folder, mut versions) = (
        package("billing-versions"),
        vec![guest("rkv-example-billing")],
    );
    let mut source =
        fs::read_to_string(root().join("fsm-guest/examples/billing/src/lib.rs")).expect("reads");
    for edits in EDITS {
        for (old, new) in edits {
            assert_eq!(source.matches(old).count(), 1, "{old}");
            source = source.replace(old, new);
        }
        fs::write(folder.join("src/lib.rs"), &source).expect("writes");
        versions.push(build(&folder).await);
    }
    let mut cluster = Cluster::start_electing(3, &[]).await;
    let (nodes, mut modules) = (addresses(&cluster), Vec::new());
    for version in versions {
        modules.push(upload_bytes(&cluster.client(1), version).await);
    }
    let rkv = async |words: &[&str]| {
        said(
            &nodes,
            &[&["--timeout", "120s", "machine"], words].concat(),
            0,
        )
        .await
    };
    rkv(&["add", "billing", &modules[0], "--unchecked"]).await;
    rkv(&[
        "call",
        "billing",
        "set_plan",
        r#"{"name":"p","monthly":"19.90","per_unit":"0"}"#,
    ])
    .await;

    // `None` is a rollback. The invoices soon outnumber the rows that an activation migrates at once.
    let steps = [
        Some(1),
        None,
        Some(1),
        Some(2),
        None,
        Some(2),
        Some(3),
        None,
        Some(3),
        Some(4),
    ];
    let now_ms = std::time::UNIX_EPOCH
        .elapsed()
        .expect("a clock")
        .as_millis();
    let (year, ..) = rkv_tuple::time::to_date(now_ms as i64);
    let since =
        json!({ "customer": "c", "plan": "p", "since": format!("{}-01-15", year - 9) }).to_string();
    for step in steps {
        let subscribe = ["call", "billing", "subscribe", &since];
        futures::future::join_all((0..SUBSCRIPTIONS_PER_STEP).map(|_| rkv(&subscribe))).await;
        match step {
            Some(version) => rkv(&["activate", "billing", &modules[version]]).await,
            None => rkv(&["rollback", "billing"]).await,
        };
        let leader = cluster.leader().await;
        cluster.node_mut(leader).kill9();
        cluster.restart(leader).await;
    }

    let this_month = format!("bills_at<={}", rkv_tuple::time::format(now_ms as i64));
    until("all months are billed", 10 * TIMEOUT, async || {
        tokio::time::sleep(Duration::from_secs(1)).await;
        let left = rkv(&[
            "rows",
            "billing",
            "subscriptions",
            "--where",
            &this_month,
            "--count",
        ])
        .await;
        check(left == "0\n", || left)
    })
    .await;
    let invoices = rkv(&["rows", "billing", "invoices"]).await;
    let invoices: Vec<Value> = invoices
        .lines()
        .map(|it| serde_json::from_str(it).expect("a row"))
        .collect();
    let periods: BTreeSet<String> = invoices
        .iter()
        .map(|it| format!("{} {}", it["subscription"], it["month"]))
        .collect();
    let months = 9 * 12 + rkv_tuple::time::to_date(now_ms as i64).1 as usize - 1;
    assert_eq!(
        [invoices.len(), periods.len()],
        [steps.len() * SUBSCRIPTIONS_PER_STEP * months; 2]
    );
    assert!(
        invoices
            .iter()
            .zip(1..)
            .all(|(it, number)| it["number"] == number && it["amount"] == "19.90")
    );
    assert_eq!(
        rkv(&[
            "rows",
            "billing",
            "subscriptions",
            "C",
            "--index",
            "customer",
            "--count"
        ])
        .await,
        "200\n"
    );
    rkv(&["verify", "billing"]).await;
    cluster.assert_equal_digests().await;
}

#[tokio::test]
#[ignore = "needs minutes to build modules"]
async fn a_module_of_the_last_release_takes_turns_with_its_source_built_again() {
    let released = guest_target().with_file_name("released-sdk");
    unpack("", &released);
    share_macros(&released.join("target").join(rkv_guest_build::SHARED_FOLDER));
    let old = build(&released.join("fsm-guest/examples/seats")).await;
    let mut built = Bytes::new();
    for example in ["ledger", "queue", "seats"] {
        let folder = package("released-sources");
        unpack(
            &format!("fsm-guest/examples/{example}/src"),
            &folder.join("src"),
        );
        built = build(&folder).await;
    }
    let cluster = Cluster::start(1).await;
    let (client, nodes) = (cluster.client(1), addresses(&cluster));
    client.add_machine("seats", old, "").await;
    hold(&client, 1, ["old"]).await;
    let put = [
        "machine",
        "put",
        "seats",
        "bookings",
        r#"{"show":2,"seat":"put","customer":""}"#,
    ];
    assert!(
        warned(&nodes, &put, 1)
            .await
            .contains("built with an earlier rkv-tables")
    );
    assert_eq!(
        said(&nodes, &["machine", "export", "seats"], 0)
            .await
            .lines()
            .count(),
        3
    );

    let new = upload_bytes(&client, built).await;
    assert_eq!(
        warned(&nodes, &["machine", "activate", "seats", &new], 0).await,
        ""
    );
    said(&nodes, &put, 0).await;
    command(
        &client,
        "hold",
        json!({ "show": 3, "seats": ["brief"], "seconds": 2 }),
    )
    .await
    .expect(200);
    assert_eq!(
        warned(&nodes, &["machine", "rollback", "seats"], 0).await,
        ""
    );
    until("the old module runs the timer", TIMEOUT, async || {
        check(rows(&client).await.len() == 2, String::new)
    })
    .await;
    said(&nodes, &["machine", "rollback", "seats"], 0).await;
    said(&nodes, &["machine", "verify", "seats"], 0).await;
}
