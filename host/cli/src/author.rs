//! `rkv module new` and `rkv module build`.

use std::ffi::OsStr;
use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, anyhow, bail};
use serde::Deserialize;

use crate::{script, sdk};

/// The files of a new folder.
struct Template {
    manifest: &'static str,
    source: &'static str,
    second_source: &'static str,
    /// The quoted package name in these files, which `new` replaces.
    name: &'static str,
    /// The location of the SDK in the manifest, which `new` may replace.
    place: &'static str,
}

/// The service of `docs/services/tutorial-rust.md`.
const TABLES: Template = Template {
    manifest: include_str!("../template/tables/manifest.toml"),
    source: include_str!("../template/tables/lib.rs"),
    second_source: include_str!("../template/tables/version-2.rs"),
    name: "\"todo\"",
    place: "path = \"sdk/tables\"",
};

/// The state machine of `docs/services/memory-machines.md`.
const MEMORY: Template = Template {
    manifest: include_str!("../template/memory/manifest.toml"),
    source: include_str!("../template/memory/lib.rs"),
    second_source: include_str!("../template/memory/version-2.rs"),
    name: "\"jobs\"",
    place: "path = \"sdk\"",
};

/// The versions with which the SDK is tested: its checks of types depend on details of serde and schemars. At the first build, cargo
/// removes the packages that the service does not need, and keeps the versions of the others.
const LOCK: &str = include_str!("../../../Cargo.lock");

const SDK_FOLDER: &str = "sdk";

const OWN_WORKSPACE: &str = "\n# Not a member of the workspace around this folder.\n[workspace]\n";

/// The name of the service or package in a folder that is to be created.
pub(crate) fn name_of_new(folder: &Path) -> anyhow::Result<&str> {
    let name = folder
        .file_name()
        .and_then(|name| name.to_str())
        .unwrap_or_default();
    let is_part = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    if !name.starts_with(|first: char| first.is_ascii_lowercase()) || !name.bytes().all(is_part) {
        bail!("`{name}` is no name of a package: use lower-case letters, digits and -");
    }
    if folder.exists() {
        bail!("{} exists already", folder.display());
    }
    Ok(name)
}

/// Creates a folder with the source of a module in Rust.
pub(crate) fn new(folder: &Path, sdk: Option<&str>, in_memory: bool) -> anyhow::Result<()> {
    let (template, name) = (
        if in_memory { MEMORY } else { TABLES },
        name_of_new(folder)?,
    );
    let package_in = |sdk: PathBuf| -> anyhow::Result<String> {
        let path = if in_memory {
            sdk
        } else {
            tables_of(folder, &sdk)?
        };
        Ok(format!("path = {path:?}"))
    };
    let given = sdk.map(|place| match place.contains("://") {
        true => Ok(format!("git = {place:?}")),
        false => package_in(fs::canonicalize(place).context("--sdk")?),
    });
    let given = given.transpose()?;
    let source = folder.join("src");
    fs::create_dir_all(&source).with_context(|| format!("cannot make {}", source.display()))?;
    let named = |text: &str| text.replace(template.name, &format!("{name:?}"));
    fs::write(source.join("lib.rs"), named(template.source))?;
    fs::write(folder.join("version-2.rs"), named(template.second_source))?;
    fs::write(folder.join(".gitignore"), "/target\n")?;

    // Write the manifest without dependencies first, so that cargo can tell which workspace the package is in. The
    // workspace decides which SDK to use.
    let (path, mut manifest) = (folder.join("Cargo.toml"), named(template.manifest));
    fs::write(
        &path,
        manifest.split("[dependencies]").next().unwrap_or_default(),
    )?;
    let root = root_of_workspace(folder);
    if root.is_none() {
        manifest += OWN_WORKSPACE;
    }
    let lock = root.as_deref().unwrap_or(folder).join("Cargo.lock");
    if !lock.exists() {
        fs::write(&lock, LOCK).with_context(|| format!("cannot write {}", lock.display()))?;
    }
    let shared = || root.and_then(|_| sdk_of_workspace(folder));
    let place = match given {
        Some(place) => Some(place),
        None => shared().map(package_in).transpose()?,
    };
    match place {
        Some(place) => manifest = manifest.replace(template.place, &place),
        None => sdk::write(&folder.join(SDK_FOLDER))?,
    }
    Ok(fs::write(path, manifest)?)
}

/// Finds the `rkv-tables` crate, which is inside a copy of the SDK but next to the SDK in a checkout. A relative `sdk`
/// is relative to `folder`.
fn tables_of(folder: &Path, sdk: &Path) -> anyhow::Result<PathBuf> {
    let mut places = [sdk.join("tables"), sdk.with_file_name("tables")].into_iter();
    let found = places.find(|place| folder.join(place).join("Cargo.toml").exists());
    found.with_context(|| {
        format!(
            "the SDK in {} is older than tables: replace it by the one of a new folder outside of this workspace, or pass \
             --memory",
            sdk.display()
        )
    })
}

/// Finds an SDK that is already in the folder's workspace. A second copy would fail, because package names must be
/// unique.
fn sdk_of_workspace(folder: &Path) -> Option<PathBuf> {
    let folder = fs::canonicalize(folder).ok()?;
    let workspace = Workspace::of(&folder.join("Cargo.toml")).ok()?;
    let found = workspace.packages.iter().find(|it| it.name == sdk::PACKAGE);
    let place = found?.manifest_path.parent()?;
    // Use a relative path, so that the workspace can be moved.
    let mut up = PathBuf::new();
    for ancestor in folder.ancestors() {
        if let Ok(down) = place.strip_prefix(ancestor) {
            return Some(up.join(down));
        }
        up.push("..");
    }
    None
}

/// The folder of a package's workspace, or without cargo that of the package. `None` if the package is below a workspace that does not
/// list it, such as a checkout of rkv. cargo refuses to build such a package.
fn root_of_workspace(folder: &Path) -> Option<PathBuf> {
    let mut cargo = Command::new("cargo");
    cargo.args(["locate-project", "--workspace", "--message-format", "plain"]);
    let Ok(output) = cargo.current_dir(folder).output() else {
        return Some(folder.to_owned());
    };
    let manifest = Path::new(OsStr::from_bytes(&output.stdout));
    output.status.success().then(|| manifest.with_file_name(""))
}

/// What `cargo metadata` says about the workspace of a folder.
#[derive(Deserialize)]
struct Workspace {
    workspace_root: PathBuf,
    target_directory: PathBuf,
    packages: Vec<Package>,
}

#[derive(Deserialize)]
struct Package {
    name: String,
    manifest_path: PathBuf,
}

impl Workspace {
    fn of(manifest: &Path) -> anyhow::Result<Self> {
        let mut cargo = Command::new("cargo");
        cargo.args(["metadata", "--no-deps", "--format-version", "1"]);
        cargo.current_dir(manifest.parent().unwrap_or(manifest));
        let output = cargo.stderr(Stdio::inherit()).output();
        let output = output.context("cannot run cargo")?;
        if !output.status.success() {
            bail!("cargo cannot read {}", manifest.display());
        }
        serde_json::from_slice(&output.stdout).context("cannot read the output of cargo metadata")
    }
}

/// Builds the module in a folder, and returns the path of the component. The folder may be a member of a workspace.
pub(crate) fn build(folder: &Path) -> anyhow::Result<PathBuf> {
    let manifest = folder.join("Cargo.toml");
    let unreadable = || format!("cannot read {}", manifest.display());
    // Use an absolute path, because cargo runs in another working directory.
    let place =
        fs::canonicalize(folder).with_context(|| format!("cannot read {}", folder.display()))?;
    let own = place.join("Cargo.toml");
    if place.is_dir() && !own.exists() {
        bail!(
            "found no source: there is no {}, and none of {} in that folder. Name the file of the service, or create one with \
             `rkv module new`",
            manifest.display(),
            script::entry_names(folder).join(", ")
        );
    }
    fs::metadata(&own).with_context(unreadable)?;
    let workspace = Workspace::of(&own)?;
    let mut packages = workspace.packages.iter();
    let package = packages.find(|package| package.manifest_path == own);
    let package = package.with_context(|| format!("{} names no package", manifest.display()))?;
    let (root, name) = (&workspace.workspace_root, &package.name);
    eprintln!("building {name}, the first time takes about a minute");
    let target = if *root == place {
        place.join("target")
    } else {
        workspace
            .target_directory
            .join(rkv_guest_build::SHARED_FOLDER)
    };
    let built = rkv_guest_build::build(root, name, &target);
    let component = built.map_err(|reason| {
        // Print the compiler's messages here, because errors are escaped into a single line.
        eprintln!("{}", reason.trim_end());
        anyhow!("cannot build {name}")
    })?;
    let path = folder.join(format!("{name}.wasm"));
    fs::write(&path, component).with_context(|| format!("cannot write {}", path.display()))?;
    Ok(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_folder_below_a_workspace_is_a_member_only_if_that_lists_it() {
        let outer = tempfile::tempdir().expect("a folder");
        let outer = fs::canonicalize(outer.path()).expect("a path");
        let manifest = "[workspace]\nresolver = \"3\"\nmembers = [\"listed*\"]\n";
        fs::write(outer.join("Cargo.toml"), manifest).expect("writes");
        for (name, root, in_memory) in [
            ("listed", outer.clone(), true),
            ("listed-too", outer.clone(), false),
            ("other", outer.join("other"), false),
        ] {
            let folder = outer.join(name);
            new(&folder, None, in_memory).expect("a new folder");
            let workspace = Workspace::of(&folder.join("Cargo.toml")).expect("cargo reads it");
            assert_eq!(workspace.workspace_root, root);
            // The SDK must be a copy, because an installed `rkv` has no checkout to refer to.
            let copy = workspace.packages.iter().find(|it| it.name == sdk::PACKAGE);
            assert!(copy.expect("an SDK").manifest_path.starts_with(&root));
            assert_eq!(fs::read_to_string(root.join("Cargo.lock")).unwrap(), LOCK);
        }
    }

    #[test]
    fn a_new_folder_resolves_to_the_tested_versions() {
        for in_memory in [true, false] {
            let outer = tempfile::tempdir().expect("a folder");
            let folder = outer.path().join("new");
            new(&folder, None, in_memory).expect("a new folder");
            let lock = || fs::read_to_string(folder.join("Cargo.lock")).expect("a lock file");
            let given = lock();
            let mut cargo = Command::new("cargo");
            cargo.args(["update", "--workspace", "--offline", "--quiet"]);
            assert!(cargo.current_dir(&folder).status().unwrap().success());
            let resolved = lock();
            assert!(resolved.contains("name = \"serde\"") && !resolved.contains("openraft"));
            for checksum in resolved.lines().filter(|it| it.starts_with("checksum")) {
                assert!(given.contains(checksum), "{checksum} in {resolved}");
            }
        }
    }

    /// A reader who runs `rkv module new` must get the code that the tutorials show.
    #[test]
    fn the_code_of_the_pages_is_that_of_the_templates() {
        for (page, template) in [
            (
                include_str!("../../../docs/services/tutorial-rust.md"),
                TABLES,
            ),
            (
                include_str!("../../../docs/services/memory-machines.md"),
                MEMORY,
            ),
        ] {
            let blocks = page.split("```").skip(1).step_by(2);
            let code = blocks.filter_map(|block| {
                let code = block.strip_prefix("toml\n");
                code.or_else(|| block.strip_prefix("rust\n"))
            });
            let code: Vec<&str> = code.collect();
            assert!(code.len() >= 4);
            for block in code {
                let files = [template.manifest, template.source, template.second_source];
                assert!(files.iter().any(|file| file.contains(block)), "{block}");
            }
        }
    }
}
