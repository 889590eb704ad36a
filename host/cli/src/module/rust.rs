//! `rkv module new` and `rkv module build`.

use std::ffi::OsStr;
use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, anyhow, bail};
use serde::Deserialize;

use crate::module::{sdk, typescript};

/// The kind of module in a new Rust package.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Kind {
    Tables,
    Memory,
    Store,
    Rule,
}

/// The files of a new folder.
struct Template {
    manifest: &'static str,
    source: &'static str,
    second_source: Option<&'static str>,
    /// The quoted package name in these files, which `new` replaces.
    name: &'static str,
    /// The folder of the crate that the manifest uses, within a copy of the SDK. `None` for the SDK's own crate.
    part: Option<&'static str>,
}

/// The service of `docs/services/tutorial-rust.md`.
const TABLES: Template = Template {
    manifest: include_str!("../../template/tables/manifest.toml"),
    source: include_str!("../../template/tables/lib.rs"),
    second_source: Some(include_str!("../../template/tables/version-2.rs")),
    name: "\"todo\"",
    part: Some("tables"),
};

/// The state machine of `docs/services/memory-machines.md`.
const MEMORY: Template = Template {
    manifest: include_str!("../../template/memory/manifest.toml"),
    source: include_str!("../../template/memory/lib.rs"),
    second_source: Some(include_str!("../../template/memory/version-2.rs")),
    name: "\"jobs\"",
    part: None,
};

/// The bundled store with one rule.
const STORE: Template = Template {
    manifest: include_str!("../../template/store/manifest.toml"),
    source: include_str!("../../template/store/lib.rs"),
    second_source: None,
    name: "\"my-store\"",
    part: Some("kv"),
};

/// A rule on keys.
const RULE: Template = Template {
    manifest: include_str!("../../template/rule/manifest.toml"),
    source: include_str!("../../template/rule/lib.rs"),
    second_source: None,
    name: "\"ports\"",
    part: None,
};

/// The versions with which the SDK is tested: its checks of types depend on details of serde and schemars. At the first build, cargo
/// removes the packages that the service does not need, and keeps the versions of the others.
const LOCK: &str = include_str!("../../../../Cargo.lock");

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
        bail!(
            "`{name}` is not a valid package name: use only lower-case letters, digits and -, and begin with a letter"
        );
    }
    if folder.exists() {
        bail!(
            "{} exists already: choose another name for the new project",
            folder.display()
        );
    }
    Ok(name)
}

/// Creates a folder with the source of a module in Rust.
pub(crate) fn new(folder: &Path, sdk: Option<&str>, kind: Kind) -> anyhow::Result<()> {
    let name = name_of_new(folder)?;
    let template = match kind {
        Kind::Tables => TABLES,
        Kind::Memory => MEMORY,
        Kind::Store => STORE,
        Kind::Rule => RULE,
    };
    let package_in = |sdk: PathBuf| -> anyhow::Result<String> {
        let path = match template.part {
            Some(part) => part_of(folder, &sdk, part)?,
            None => sdk,
        };
        Ok(format!("path = {path:?}"))
    };
    let given = match sdk {
        Some(url) if url.contains("://") => Some(format!("git = {url:?}")),
        Some(path) => Some(package_in(fs::canonicalize(path).context("--sdk")?)?),
        None => None,
    };
    let source = folder.join("src");
    fs::create_dir_all(&source).with_context(|| format!("cannot make {}", source.display()))?;
    let named = |text: &str| text.replace(template.name, &format!("{name:?}"));
    fs::write(source.join("lib.rs"), named(template.source))?;
    if let Some(second_source) = template.second_source {
        fs::write(folder.join("version-2.rs"), named(second_source))?;
    }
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
        Some(place) => {
            let copy: PathBuf = [SDK_FOLDER].into_iter().chain(template.part).collect();
            manifest = manifest.replace(&format!("path = {copy:?}"), &place);
        }
        None => sdk::write(&folder.join(SDK_FOLDER))?,
    }
    Ok(fs::write(path, manifest)?)
}

/// Finds a crate such as `tables`, which is inside a copy of the SDK but next to the SDK in a checkout. A relative `sdk`
/// is relative to `folder`.
fn part_of(folder: &Path, sdk: &Path, part: &str) -> anyhow::Result<PathBuf> {
    let mut places = [sdk.join(part), sdk.with_file_name(part)].into_iter();
    let found = places.find(|place| folder.join(place).join("Cargo.toml").exists());
    found.with_context(|| {
        format!(
            "the SDK in {} is older than {part}: replace it by the one of a new folder outside of this workspace, or pass \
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
    let place = workspace.sdk()?.manifest_path.parent()?;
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

    fn sdk(&self) -> Option<&Package> {
        let mut packages = self.packages.iter();
        packages.find(|package| package.name == sdk::PACKAGE)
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
            typescript::entry_names(folder).join(", ")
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
    // With these flags, the stack of a trap has files and lines.
    let flags = ["-Cdebuginfo=line-tables-only", "-Cstrip=none"];
    let built = rkv_guest_build::build_with(root, name, &target, &[], &flags);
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
    fn a_new_project_joins_an_enclosing_workspace_only_if_listed_in_its_members() {
        let outer = tempfile::tempdir().expect("a folder");
        let outer = fs::canonicalize(outer.path()).expect("a path");
        let manifest = "[workspace]\nresolver = \"3\"\nmembers = [\"listed*\"]\n";
        fs::write(outer.join("Cargo.toml"), manifest).expect("writes");
        for (name, root, kind) in [
            ("listed", outer.clone(), Kind::Memory),
            ("listed-too", outer.clone(), Kind::Tables),
            ("listed-store", outer.clone(), Kind::Store),
            ("other", outer.join("other"), Kind::Tables),
        ] {
            let folder = outer.join(name);
            new(&folder, None, kind).expect("a new folder");
            let workspace = Workspace::of(&folder.join("Cargo.toml")).expect("cargo reads it");
            assert_eq!(workspace.workspace_root, root);
            // The SDK must be a copy, because an installed `rkv` has no checkout to refer to.
            let copy = workspace.sdk().expect("an SDK");
            assert!(copy.manifest_path.starts_with(&root));
            assert_eq!(fs::read_to_string(root.join("Cargo.lock")).unwrap(), LOCK);
        }
    }

    #[test]
    fn a_new_project_resolves_to_the_dependency_versions_of_the_bundled_lock_file() {
        for kind in [Kind::Tables, Kind::Memory, Kind::Store, Kind::Rule] {
            let outer = tempfile::tempdir().expect("a folder");
            let folder = outer.path().join("new");
            new(&folder, None, kind).expect("a new folder");
            let lock = || fs::read_to_string(folder.join("Cargo.lock")).expect("a lock file");
            let given = lock();
            let mut cargo = Command::new("cargo");
            cargo.args(["update", "--workspace", "--offline", "--quiet"]);
            assert!(cargo.current_dir(&folder).status().unwrap().success());
            let resolved = lock();
            assert!(resolved.contains("name = \"wit-bindgen\"") && !resolved.contains("openraft"));
            for checksum in resolved.lines().filter(|line| line.starts_with("checksum")) {
                assert!(given.contains(checksum), "{checksum} in {resolved}");
            }
        }
    }

    /// A reader who runs `rkv module new` must get the code that the tutorials show.
    #[test]
    fn code_blocks_in_the_docs_match_the_project_templates() {
        for (page, template) in [
            (
                include_str!("../../../../docs/services/tutorial-rust.md"),
                TABLES,
            ),
            (
                include_str!("../../../../docs/services/memory-machines.md"),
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
                let second_source = template.second_source.unwrap_or_default();
                let files = [template.manifest, template.source, second_source];
                assert!(files.iter().any(|file| file.contains(block)), "{block}");
            }
        }
    }
}
