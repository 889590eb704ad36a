//! Services whose sources are derived from others: later versions of `billing`, and the examples of an earlier release.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};

/// The first release with tables. Its examples must compile with today's SDK.
const RELEASED: &str = "0b9493d";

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

/// Writes a workspace of these services into `folder`, and returns the names of its packages.
pub(crate) fn write(checkout: &Path, folder: &Path) -> Result<Vec<String>> {
    let mut names = Vec::new();
    let mut source = fs::read_to_string(checkout.join("fsm-guest/examples/billing/src/lib.rs"))?;
    for (edits, version) in EDITS.into_iter().zip(2..) {
        for (old, new) in edits {
            ensure!(
                source.matches(old).count() == 1,
                "billing must contain this once: {old}"
            );
            source = source.replace(old, new);
        }
        let name = format!("billing-{version}");
        update(&folder.join(&name).join("src"), "lib.rs", &source)?;
        names.push(name);
    }
    for example in ["ledger", "queue", "seats"] {
        let name = format!("released-{example}");
        // The files get the time of the commit, so cargo does not rebuild them.
        let script = r#"mkdir -p "$2" && git archive "$0" "$1" | tar --extract --strip-components 3 --directory "$2""#;
        let mut unpack = Command::new("sh");
        unpack.args([
            "-c",
            script,
            RELEASED,
            &format!("fsm-guest/examples/{example}/src"),
        ]);
        let status = unpack
            .arg(folder.join(&name))
            .current_dir(checkout)
            .status()?;
        ensure!(
            status.success(),
            "cannot unpack {RELEASED}: run `git fetch --unshallow`"
        );
        names.push(name);
    }
    for name in &names {
        let manifest = format!(
            "[package]\nname = {name:?}\nversion = \"1.0.0\"\nedition = \"2024\"\n\
             [lib]\ncrate-type = [\"cdylib\"]\n[dependencies]\n\
             rkv-tables = {{ path = {:?}, features = [\"decimal\"] }}\n\
             serde = {{ version = \"1\", features = [\"derive\"] }}\n\
             serde_json = {{ version = \"1\", features = [\"raw_value\"] }}\n",
            checkout.join("fsm-guest/tables")
        );
        update(&folder.join(name), "Cargo.toml", &manifest)?;
    }
    update(
        folder,
        "Cargo.toml",
        &format!("[workspace]\nresolver = \"3\"\nmembers = {names:?}\n"),
    )?;
    fs::copy(checkout.join("Cargo.lock"), folder.join("Cargo.lock"))?;
    Ok(names)
}

/// Leaves an equal file alone, because cargo compares the times of files.
fn update(folder: &Path, name: &str, text: &str) -> Result<()> {
    let file = folder.join(name);
    if fs::read_to_string(&file).ok().as_deref() != Some(text) {
        fs::create_dir_all(folder)?;
        fs::write(file, text)?;
    }
    Ok(())
}
