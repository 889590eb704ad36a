//! `rkv module` for a service in TypeScript: `new --ts` and `build`.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, anyhow, bail};

use crate::common::output::warn;
use crate::common::progress::Step;
use crate::module::rust;

/// The service of `docs/services/tutorial.md`. `new` replaces [`NAME`] in these files and in their names.
const TEMPLATE: [(&str, &str); 6] = [
    ("todo.ts", include_str!("../../template/typescript/todo.ts")),
    (
        "todo.test.ts",
        include_str!("../../template/typescript/todo.test.ts"),
    ),
    (
        "version-2.ts",
        include_str!("../../template/typescript/version-2.ts"),
    ),
    (
        "tsconfig.json",
        include_str!("../../template/typescript/tsconfig.template.json"),
    ),
    (
        "package.json",
        include_str!("../../template/typescript/package.template.json"),
    ),
    ("rkv.d.ts", rkv_packer::DECLARATIONS),
];

const NAME: &str = "todo";

/// The files of a folder that can be its script, in the order of preference.
pub(crate) fn entry_names(folder: &Path) -> Vec<String> {
    let place = fs::canonicalize(folder).unwrap_or_default();
    let own = place.file_name().and_then(|name| name.to_str());
    let stems = own.into_iter().chain(["index", "src/index"]);
    stems
        .flat_map(|stem| ["ts", "js"].map(|extension| format!("{stem}.{extension}")))
        .collect()
}

/// The script that a SOURCE argument means: the file itself, or one of [`entry_names`] in a folder without `Cargo.toml`.
pub(crate) fn entry_of(source: &Path) -> Option<PathBuf> {
    if !source.is_dir() {
        return rkv_packer::is_script(source).then(|| source.to_owned());
    }
    let mut files = entry_names(source)
        .into_iter()
        .map(|name| source.join(name));
    files
        .find(|file| file.is_file())
        .filter(|_| !source.join("Cargo.toml").exists())
}

/// Builds a script, and prints the warnings.
pub(crate) fn pack(entry: &Path) -> anyhow::Result<Vec<u8>> {
    let step = Step::begin("building");
    let packed = rkv_packer::pack_with_warnings(entry);
    drop(step);
    let (module, warnings) = packed.map_err(|message| anyhow!(message))?;
    warnings.into_iter().for_each(|warning| warn(&warning));
    Ok(module)
}

/// Writes the module beside the script, and returns its path.
pub(crate) fn build(entry: &Path) -> anyhow::Result<PathBuf> {
    let path = entry.with_extension("wasm");
    fs::write(&path, pack(entry)?).with_context(|| format!("cannot write {}", path.display()))?;
    Ok(path)
}

/// Creates a folder with a service, its test, and the files that an editor needs.
pub(crate) fn new(folder: &Path) -> anyhow::Result<()> {
    let name = rust::name_of_new(folder)?;
    if name == "version-2" {
        bail!(
            "the name `version-2` is reserved for a file of the project template: choose another name"
        );
    }
    fs::create_dir_all(folder).with_context(|| format!("cannot make {}", folder.display()))?;
    for (file, text) in TEMPLATE {
        let text = text
            .replace(&format!("\"{NAME}\""), &format!("{name:?}"))
            .replace(&format!("./{NAME}."), &format!("./{name}."));
        fs::write(folder.join(file.replace(NAME, name)), text)?;
    }
    fs::write(folder.join(".gitignore"), "*.wasm\nnode_modules\n")?;
    Ok(())
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// Creates an empty file.
    pub(crate) fn touch(folder: &Path, name: &str) -> PathBuf {
        let path = folder.join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, "").unwrap();
        path
    }

    #[test]
    fn the_entry_file_is_found_by_its_conventional_name_unless_the_folder_is_a_rust_crate() {
        let outer = tempfile::tempdir().unwrap();
        let folder = outer.path().join("app");
        touch(&folder, "other.ts");
        let error = rust::build(&folder).unwrap_err().to_string();
        assert!(
            error.contains("app.ts, app.js, index.ts, index.js, src/index.ts"),
            "{error}"
        );
        for name in ["src/index.ts", "index.js", "index.ts", "app.ts"] {
            let path = touch(&folder, name);
            assert_eq!(entry_of(&folder), Some(path));
        }
        touch(&folder, "Cargo.toml");
        assert_eq!(entry_of(&folder), None);
    }

    /// A reader who runs `rkv module new --ts` must get the code that the tutorial shows.
    #[test]
    fn code_blocks_in_the_tutorial_match_the_project_template() {
        let blocks = include_str!("../../../../docs/services/tutorial.md")
            .split("```")
            .skip(1)
            .step_by(2);
        let code: Vec<&str> = blocks
            .filter_map(|block| block.strip_prefix("ts\n"))
            .collect();
        assert!(code.len() >= 4);
        for block in code {
            assert!(
                TEMPLATE.iter().any(|file| file.1.contains(block)),
                "{block}"
            );
        }
    }
}
