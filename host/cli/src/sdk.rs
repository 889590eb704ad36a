//! The SDK for modules. Its sources are embedded, because `rkv` may be installed without a checkout.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

/// The name of the SDK's package.
pub(crate) const PACKAGE: &str = "rkv-fsm-sdk";

const WIT: &str = include_str!("../../../wit/fsm.wit");
const STORED_WIT: &str = include_str!("../../../wit/stored/stored.wit");

/// The prefix of the WIT paths in the bindings: in a checkout, and in the copy.
const WIT_PLACES: (&str, &str) = ("\"../../wit", "\"wit");

/// A crate of the SDK.
struct Package {
    /// Its folder in the copy.
    folder: &'static str,
    /// A standalone manifest. The crate's real manifest inherits from rkv's workspace.
    manifest: &'static str,
    sources: &'static [(&'static str, &'static str)],
}

macro_rules! package {
    ($name:literal in $folder:literal: $($file:literal),*) => {
        Package {
            folder: $folder,
            manifest: include_str!(concat!("../template/", $name, ".toml")),
            sources: &[$(($file, include_str!(concat!("../../../fsm-guest/", $name, "/src/", $file)))),*],
        }
    };
}

const CORE: Package = package!["sdk" in ".":
    "bindings.rs",
    "chunks.rs",
    "events.rs",
    "export.rs",
    "failure.rs",
    "json.rs",
    "lib.rs",
    "located.rs",
    "log.rs",
    "machine.rs",
    "serde_state.rs",
    "stored/bindings.rs",
    "stored/export.rs",
    "stored/imported.rs",
    "stored/json.rs",
    "stored/machine.rs",
    "stored/map.rs",
    "stored/migration.rs",
    "stored/mod.rs",
    "stored/native.rs",
    "stored/scan.rs",
    "stored/testing.rs",
    "stored/transfer.rs",
    "testing/mod.rs",
    "testing/random.rs",
    "testing/replicate.rs",
    "testing/snapshots.rs"
];

const TABLES: Package = package!["tables" in "tables":
    "adopt/columns.rs",
    "adopt/earlier_maps.rs",
    "adopt/indexes.rs",
    "adopt/mod.rs",
    "adopt/outboxes.rs",
    "adopt/refusals.rs",
    "adopt/survey.rs",
    "call.rs",
    "db.rs",
    "definition.rs",
    "jobs.rs",
    "key.rs",
    "language.rs",
    "layout.rs",
    "lib.rs",
    "machine.rs",
    "map_keys.rs",
    "members.rs",
    "operator/imports.rs",
    "operator/input.rs",
    "operator/mod.rs",
    "outbox/backlog.rs",
    "outbox/calls.rs",
    "outbox/delivery.rs",
    "outbox/mod.rs",
    "outbox/operator.rs",
    "outbox/room.rs",
    "row.rs",
    "scan.rs",
    "schema.rs",
    "shape/flattened.rs",
    "shape/flattened_names.rs",
    "shape/messages.rs",
    "shape/mod.rs",
    "shape/notes.rs",
    "shape/readers.rs",
    "shape/schemas.rs",
    "shape/skipped.rs",
    "shape/untagged.rs",
    "shape/values.rs",
    "testing.rs",
    "timers/due.rs",
    "timers/mod.rs",
    "timers/retries.rs",
    "tx.rs",
    "typed/ambiguous.rs",
    "typed/applicable.rs",
    "typed/arguments.rs",
    "typed/flattened.rs",
    "typed/former.rs",
    "typed/lost.rs",
    "typed/lost_in_conversion/fallbacks.rs",
    "typed/lost_in_conversion/mod.rs",
    "typed/lost_in_conversion/object.rs",
    "typed/mod.rs",
    "typed/passed_over.rs",
    "typed/round_trip.rs",
    "typed/rows.rs",
    "typed/strict.rs",
    "typed/watched.rs",
    "values/bytes.rs",
    "values/decimal.rs",
    "values/mod.rs",
    "values/timestamp.rs",
    "verify.rs",
    "write.rs"
];

const TUPLE: Package = package!["tuple" in "tuple":
    "decimal.rs",
    "kind.rs",
    "lib.rs",
    "text.rs",
    "time.rs"
];

const MACROS: Package = package!["tables-macros" in "tables-macros": "data.rs", "flattened.rs", "lib.rs", "notes.rs", "outbox.rs", "service.rs", "syntax.rs", "table.rs", "untagged.rs"];

/// Writes a copy of the SDK that does not depend on a checkout of rkv.
pub(crate) fn write(folder: &Path) -> io::Result<()> {
    let write = |name: &str, text: &str| {
        let path: PathBuf = folder.join(name).components().collect();
        fs::create_dir_all(path.parent().unwrap_or(folder))?;
        fs::write(path, text)
    };
    write("wit/fsm.wit", WIT)?;
    write("wit/stored/stored.wit", STORED_WIT)?;
    let (checkout, copy) = WIT_PLACES;
    for Package {
        folder,
        manifest,
        sources,
    } in [CORE, TABLES, MACROS, TUPLE]
    {
        let manifest = manifest.replace("0.0.0", env!("CARGO_PKG_VERSION"));
        write(&format!("{folder}/Cargo.toml"), &manifest)?;
        for (name, text) in sources {
            write(
                &format!("{folder}/src/{name}"),
                &text.replace(checkout, copy),
            )?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn count_files(path: &Path) -> usize {
        match fs::read_dir(path) {
            Ok(entries) => entries.map(|it| count_files(&it.unwrap().path())).sum(),
            Err(_) => 1,
        }
    }

    fn packages() -> [(PathBuf, Package); 4] {
        let guests = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../fsm-guest");
        [
            ("sdk", CORE),
            ("tables", TABLES),
            ("tables-macros", MACROS),
            ("tuple", TUPLE),
        ]
        .map(|(name, it)| (guests.join(name), it))
    }

    #[test]
    fn the_copy_has_all_sources() {
        for (folder, package) in packages() {
            assert_eq!(count_files(&folder.join("src")), package.sources.len());
        }
        assert!(
            CORE.sources
                .iter()
                .any(|(_, text)| text.contains(WIT_PLACES.0))
        );
    }

    fn dependencies(manifest: &str) -> impl Iterator<Item = &str> {
        let (_, rest) = manifest.split_once("[dependencies]\n").unwrap();
        rest.lines().take_while(|line| !line.is_empty())
    }

    #[test]
    fn the_copy_has_the_dependencies_of_the_workspace() {
        let workspace = include_str!("../../../Cargo.toml");
        for (folder, Package { manifest, .. }) in packages() {
            let own = fs::read_to_string(folder.join("Cargo.toml")).unwrap();
            assert_eq!(dependencies(&own).count(), dependencies(manifest).count());
            for line in dependencies(manifest).filter(|line| !line.starts_with("rkv-")) {
                // The same as that of the crate, which adds features to the workspace's.
                let inherited = line.replace("version = \"1\"", "workspace = true");
                let long = line.replace(", optional = true", "");
                let short = long.replace("{ version = ", "").replace(" }", "");
                let is_known = workspace.lines().any(|it| it == long || it == short);
                assert!(is_known || own.contains(&inherited), "{line}");
            }
        }
    }
}
