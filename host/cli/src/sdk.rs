//! The SDK for state machines. It is part of this program, which may be installed without its source.

use std::fs;
use std::io;
use std::path::Path;

/// The name of its package.
pub(crate) const PACKAGE: &str = "rkv-fsm-sdk";

/// The SDK's own manifest inherits from rkv's workspace.
const MANIFEST: &str = include_str!("../template/sdk.toml");
const WIT: &str = include_str!("../../../wit/fsm.wit");
const STORED_WIT: &str = include_str!("../../../wit/stored/stored.wit");

/// Where the bindings look for the interfaces: the beginning of the paths in a checkout, and in the copy.
const WIT_PLACES: (&str, &str) = ("\"../../wit", "\"wit");

macro_rules! sources {
    ($($name:literal),*) => {
        &[$(($name, include_str!(concat!("../../../fsm-guest/sdk/src/", $name)))),*]
    };
}

const SOURCES: &[(&str, &str)] = sources![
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

/// Writes the SDK as a package that needs nothing else of rkv.
pub(crate) fn write(folder: &Path) -> io::Result<()> {
    let write = |name: &str, text: &str| {
        let path = folder.join(name);
        fs::create_dir_all(path.parent().unwrap_or(folder))?;
        fs::write(path, text)
    };
    let manifest = MANIFEST.replace("0.0.0", env!("CARGO_PKG_VERSION"));
    write("Cargo.toml", &manifest)?;
    write("wit/fsm.wit", WIT)?;
    write("wit/stored/stored.wit", STORED_WIT)?;
    let (checkout, copy) = WIT_PLACES;
    for (name, text) in SOURCES {
        write(&format!("src/{name}"), &text.replace(checkout, copy))?;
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

    #[test]
    fn the_copy_has_all_sources() {
        let sources = concat!(env!("CARGO_MANIFEST_DIR"), "/../../fsm-guest/sdk/src");
        assert_eq!(count_files(Path::new(sources)), SOURCES.len());
        assert!(SOURCES.iter().any(|(_, text)| text.contains(WIT_PLACES.0)));
    }

    #[test]
    fn the_copy_has_the_dependencies_of_the_workspace() {
        let workspace = include_str!("../../../Cargo.toml");
        let own = include_str!("../../../fsm-guest/sdk/Cargo.toml");
        let dependencies = |manifest: &'static str| {
            let (_, rest) = manifest.split_once("[dependencies]\n").unwrap();
            rest.lines().take_while(|line| !line.is_empty())
        };
        assert_eq!(dependencies(own).count(), dependencies(MANIFEST).count());
        for line in dependencies(MANIFEST) {
            let long = line.replace(", optional = true", "");
            let short = long.replace("{ version = ", "").replace(" }", "");
            let mut lines = workspace.lines();
            assert!(lines.any(|it| it == long || it == short), "{line}");
        }
    }
}
