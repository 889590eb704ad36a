//! The SDK for modules. Its sources are embedded, because `rkv` may be installed without a checkout.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use include_dir::{Dir, DirEntry, include_dir};

/// The name of the SDK's package.
pub(crate) const PACKAGE: &str = "rkv-fsm-sdk";

const WORKSPACE: &str = include_str!("../../../../Cargo.toml");

/// The files of `wit/` that authors need.
const INTERFACES: [(&str, &[u8]); 5] = [
    ("fsm.wit", include_bytes!("../../../../wit/fsm.wit")),
    ("kv.proto", include_bytes!("../../../../wit/kv.proto")),
    (
        "stored/stored.wit",
        include_bytes!("../../../../wit/stored/stored.wit"),
    ),
    (
        "stored/rule.wit",
        include_bytes!("../../../../wit/stored/rule.wit"),
    ),
    (
        "stored/deps/fsm.wasm",
        include_bytes!("../../../../wit/stored/deps/fsm.wasm"),
    ),
];

/// The prefix of the WIT paths in the bindings: in a checkout, and in the copy.
const WIT_PLACES: (&str, &str) = ("\"../../wit", "\"wit");

/// A crate of the SDK.
struct Package {
    /// Its folder in the copy.
    folder: &'static str,
    manifest: &'static str,
    /// An edit of one of these files rebuilds `rkv`. So does a new file, through the `mod` that declares it.
    sources: Dir<'static>,
}

static PACKAGES: [Package; 6] = [
    Package {
        folder: ".",
        manifest: include_str!("../../../../fsm-guest/sdk/Cargo.toml"),
        sources: include_dir!("$CARGO_MANIFEST_DIR/../../fsm-guest/sdk/src"),
    },
    Package {
        folder: "tables",
        manifest: include_str!("../../../../fsm-guest/tables/Cargo.toml"),
        sources: include_dir!("$CARGO_MANIFEST_DIR/../../fsm-guest/tables/src"),
    },
    Package {
        folder: "tables-macros",
        manifest: include_str!("../../../../fsm-guest/tables-macros/Cargo.toml"),
        sources: include_dir!("$CARGO_MANIFEST_DIR/../../fsm-guest/tables-macros/src"),
    },
    Package {
        folder: "tuple",
        manifest: include_str!("../../../../fsm-guest/tuple/Cargo.toml"),
        sources: include_dir!("$CARGO_MANIFEST_DIR/../../fsm-guest/tuple/src"),
    },
    Package {
        folder: "kv",
        manifest: include_str!("../../../../fsm-guest/kv/Cargo.toml"),
        sources: include_dir!("$CARGO_MANIFEST_DIR/../../fsm-guest/kv/src"),
    },
    Package {
        folder: "kv-api",
        manifest: include_str!("../../../../fsm-guest/kv-api/Cargo.toml"),
        sources: include_dir!("$CARGO_MANIFEST_DIR/../../fsm-guest/kv-api/src"),
    },
];

impl Package {
    /// The parts of the manifest that a user of the crate needs, with the values that they inherit from rkv's workspace.
    fn standalone_manifest(&self) -> String {
        const NEEDED: [&str; 4] = ["[package]", "[lib]", "[features]", "[dependencies]"];
        let sections = self.manifest.split_inclusive("\n\n");
        let sections =
            sections.filter(|section| NEEDED.iter().any(|name| section.starts_with(name)));
        let lines = sections.flat_map(str::lines);
        let mut text = "# A copy of a part of rkv's SDK, written by `rkv module new`.\n".to_owned();
        for line in lines.filter(|line| !line.starts_with("rust-version")) {
            let key = line.split(['.', ' ']).next().unwrap_or_default();
            let inherited = |entry: &'static str| entry.strip_prefix(key)?.strip_prefix(" = ");
            text += &match WORKSPACE.lines().find_map(inherited) {
                _ if key == PACKAGE => format!("{key} = {{ path = \"..\" }}"),
                _ if key.starts_with("rkv-") => {
                    format!("{key} = {{ path = \"../{}\" }}", &key[4..])
                }
                Some(value) if line.ends_with(".workspace = true") => format!("{key} = {value}"),
                Some(version) if version.starts_with('"') => {
                    line.replace("workspace = true", &format!("version = {version}"))
                }
                Some(table) => {
                    line.replace("workspace = true", table.trim_matches(['{', ' ', '}']))
                }
                None => line.to_owned(),
            };
            text.push('\n');
        }
        text
    }
}

/// Writes a file, and the folders that lead to it.
fn write_file(folder: &Path, name: &Path, content: &[u8]) -> io::Result<()> {
    let path: PathBuf = folder.join(name).components().collect();
    fs::create_dir_all(path.parent().unwrap_or(folder))?;
    fs::write(path, content)
}

/// Writes the WIT packages and the store's messages.
pub(crate) fn write_interfaces(folder: &Path) -> io::Result<()> {
    let mut files = INTERFACES.iter();
    files.try_for_each(|(name, content)| write_file(folder, name.as_ref(), content))
}

/// Writes a copy of the SDK that does not depend on a checkout of rkv.
pub(crate) fn write(folder: &Path) -> io::Result<()> {
    let write = |name: &Path, text: &str| write_file(folder, name, text.as_bytes());
    write_interfaces(&folder.join("wit"))?;
    let (checkout, copy) = WIT_PLACES;
    for package in &PACKAGES {
        let own = Path::new(package.folder);
        write(&own.join("Cargo.toml"), &package.standalone_manifest())?;
        let mut unread: Vec<&DirEntry<'_>> = package.sources.entries().iter().collect();
        while let Some(entry) = unread.pop() {
            unread.extend(entry.children());
            let is_source = entry.path().extension().is_some_and(|end| end == "rs");
            let file = entry.as_file().filter(|_| is_source);
            if let Some(text) = file.and_then(|file| file.contents_utf8()) {
                let name = own.join("src").join(entry.path());
                write(&name, &text.replace(checkout, copy))?;
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn count_files(path: &Path) -> usize {
        match fs::read_dir(path) {
            Ok(entries) => entries
                .map(|entry| count_files(&entry.unwrap().path()))
                .sum(),
            Err(_) => 1,
        }
    }

    #[test]
    fn the_sdk_copy_contains_all_source_files() {
        let copy = tempfile::tempdir().unwrap();
        write(copy.path()).unwrap();
        let guests = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../fsm-guest");
        for package in &PACKAGES {
            let folder = guests.join(package.folder.replace('.', "sdk"));
            let copied = count_files(&copy.path().join(package.folder).join("src"));
            assert_eq!(count_files(&folder.join("src")), copied);
        }
        let bindings = fs::read_to_string(copy.path().join("src/bindings.rs")).unwrap();
        assert!(bindings.contains(WIT_PLACES.1) && !bindings.contains(WIT_PLACES.0));
    }

    #[test]
    fn the_sdk_copy_has_standalone_manifests_with_all_workspace_dependencies() {
        let dependencies = |manifest: &str| {
            let (_, rest) = manifest.split_once("[dependencies]\n").unwrap();
            rest.lines().take_while(|line| !line.is_empty()).count()
        };
        for package in &PACKAGES {
            assert_eq!(
                dependencies(&package.standalone_manifest()),
                dependencies(package.manifest)
            );
        }
        let copy = PACKAGES[1].standalone_manifest();
        let json =
            r#"serde_json = { version = "1.0.157", features = ["float_roundtrip", "raw_value"] }"#;
        assert!(copy.contains(json) && !copy.contains("workspace"), "{copy}");
    }
}
