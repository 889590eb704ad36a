//! `rkv module` for a service in TypeScript: `new --ts`, `build` and `test`.

use std::collections::BTreeSet;
use std::env;
use std::fs;
use std::io::{self, BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, anyhow, bail};

use crate::Outcome;
use crate::common::output::{shown, warn};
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
        bail!("a file of the new folder has that name: choose another");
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

fn is_test(path: &Path) -> bool {
    rkv_packer::is_script(path)
        && path
            .with_extension("")
            .extension()
            .is_some_and(|extension| extension == "test")
}

/// The subfolders that are searched for tests, at any depth.
const TEST_FOLDERS: [&str; 3] = ["src", "test", "tests"];

/// The files in a folder and in its [`TEST_FOLDERS`]. Follows no link to a folder, so it meets no cycle.
fn files_in(top: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let (mut folders, mut files) = (vec![top.to_owned()], Vec::new());
    while let Some(folder) = folders.pop() {
        let unreadable = || format!("cannot read {}", folder.display());
        for entry in fs::read_dir(&folder).with_context(unreadable)? {
            let entry = entry?;
            let name = entry.file_name();
            let is_searched = if folder == top {
                TEST_FOLDERS.iter().any(|searched| name == *searched)
            } else {
                name != "node_modules"
            };
            if !entry.file_type()?.is_dir() {
                files.push(entry.path());
            } else if is_searched {
                folders.push(entry.path());
            }
        }
    }
    Ok(files)
}

/// The test files of a folder, the test file of a script, or the test file itself.
fn test_files(source: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let unreadable = || format!("cannot read {}", source.display());
    let mut files = if fs::metadata(source).with_context(unreadable)?.is_dir() {
        files_in(source)?
    } else {
        let [ts, js] = ["test.ts", "test.js"].map(|extension| source.with_extension(extension));
        vec![source.to_owned(), ts, js]
    };
    files.retain(|file| is_test(file) && file.is_file());
    files.sort();
    Ok(files)
}

/// The number of tests that have passed, if `line` is the summary of a test program.
fn passed_in(line: &str) -> Option<u64> {
    let (_, counts) = line.strip_prefix("test result: ")?.split_once(". ")?;
    counts.split_once(" passed")?.0.parse().ok()
}

/// Runs `cargo test`, which succeeds also if it finds no test.
fn test_crate(folder: &Path) -> anyhow::Result<Outcome> {
    let mut cargo = Command::new("cargo");
    cargo.arg("test").current_dir(folder).stdout(Stdio::piped());
    let mut child = cargo.spawn().context("cannot run cargo")?;
    let stdout = child.stdout.take().context("cargo has no output")?;
    // Stays `None` with a test harness that prints another summary.
    let mut passed: Option<u64> = None;
    for line in BufReader::new(stdout).split(b'\n').map_while(Result::ok) {
        let line = String::from_utf8_lossy(&line);
        // The exit code has the result, also if nobody reads these lines.
        let _ = writeln!(io::stdout(), "{line}");
        if let Some(more) = passed_in(&line) {
            *passed.get_or_insert(0) += more;
        }
    }
    let has_succeeded = child.wait()?.success();
    if has_succeeded && passed == Some(0) {
        bail!(
            "no test of {} has run: add a function with #[test]",
            folder.display()
        );
    }
    Ok(Outcome::Ended(u8::from(!has_succeeded)))
}

/// Runs the tests of a script, or `cargo test` for a folder with a crate.
pub(crate) fn test(source: &Path) -> anyhow::Result<Outcome> {
    if source.join("Cargo.toml").exists() {
        return test_crate(source);
    }
    // On a node, local time is UTC. The C library takes the zone from the environment, which a process cannot safely change.
    if env::var_os("TZ").is_none_or(|zone| zone != "UTC0") {
        let program = env::current_exe()?;
        let status = Command::new(&program)
            .args(["module", "test", "--"])
            .arg(source)
            .env("TZ", "UTC0")
            .status()
            .with_context(|| format!("cannot run {}", program.display()))?;
        return Ok(Outcome::Ended(u8::from(!status.success())));
    }
    let (mut passed, mut failed, mut lines) = (0, 0, io::stdout());
    let mut report = |name: &str, failure: Option<String>| {
        let name = shown(name.as_bytes());
        // The exit code has the result, also if nobody reads these lines.
        let _ = if let Some(reason) = failure {
            failed += 1;
            let reason = shown(reason.as_bytes());
            writeln!(lines, "FAILED  {name}\n        {reason}")
        } else {
            passed += 1;
            writeln!(lines, "ok      {name}")
        };
    };
    let mut warnings = BTreeSet::new();
    for file in test_files(source)? {
        match rkv_packer::test(&file, &mut report) {
            Ok(more) => warnings.extend(more),
            Err(reason) => report(&file.display().to_string(), Some(reason)),
        }
    }
    warnings.iter().for_each(|warning| warn(warning));
    if passed + failed == 0 {
        bail!(
            "{} has no tests: call `test` of \"rkv/test\" in a file whose name ends in .test.ts",
            source.display()
        );
    }
    eprintln!("{passed} passed, {failed} failed");
    Ok(Outcome::Ended(u8::from(failed > 0)))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Creates an empty file.
    fn touch(folder: &Path, name: &str) -> PathBuf {
        let path = folder.join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, "").unwrap();
        path
    }

    #[test]
    fn a_folder_means_its_own_name_then_an_index_and_never_a_script_in_a_crate() {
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

    #[test]
    fn tests_are_found_in_the_usual_folders_but_not_in_packages() {
        let folder = tempfile::tempdir().unwrap();
        let found = [
            "a.test.ts",
            "src/deep/b.test.ts",
            "test/c.test.js",
            "tests/d.test.ts",
        ];
        let found = found.map(|file| touch(folder.path(), file));
        for other in [
            "node_modules/e.test.ts",
            "src/node_modules/f.test.ts",
            "web/g.test.ts",
            "src/h.ts",
        ] {
            touch(folder.path(), other);
        }
        assert_eq!(test_files(folder.path()).unwrap(), found);
    }

    #[test]
    fn the_summary_of_cargo_tells_how_many_tests_have_run() {
        let summary = |passed| format!("test result: ok. {passed} passed; 0 failed; 2 ignored");
        assert_eq!(passed_in(&summary(0)), Some(0));
        assert_eq!(passed_in(&summary(12)), Some(12));
        assert_eq!(passed_in("test a ... ok"), None);
    }

    /// A reader who runs `rkv module new --ts` must get the code that the tutorial shows.
    #[test]
    fn the_code_of_the_tutorial_is_that_of_the_template() {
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
