//! `rkv module test`: files of calls, the tests of a script, and `cargo test`.

use std::collections::BTreeSet;
use std::io::{self, BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::{env, fs};

use anyhow::{Context, bail};

use super::component::Component;
use crate::Outcome;
use crate::common::daemon::daemon;
use crate::common::output::{shown, warn};

/// Runs the given files of calls, or else all tests of the source.
pub(super) fn run(source: &Path, files: Vec<PathBuf>) -> anyhow::Result<Outcome> {
    if !files.is_empty() {
        return Ok(Outcome::Ended(test_calls(source, &files)?));
    }
    let (is_crate, has_scripts) = (
        source.join("Cargo.toml").exists(),
        !test_files(source)?.is_empty(),
    );
    // On a node, local time is UTC. The C library takes the zone from the environment, which a process cannot safely change.
    if has_scripts && !is_crate && env::var_os("TZ").is_none_or(|zone| zone != "UTC0") {
        let program = env::current_exe()?;
        let mut again = Command::new(&program);
        let status = again
            .args(["module", "test", "--"])
            .arg(source)
            .env("TZ", "UTC0")
            .status();
        let status = status.with_context(|| format!("cannot run {}", program.display()))?;
        return Ok(Outcome::Ended(u8::from(!status.success())));
    }
    let mut calls = if source.is_dir() {
        files_in(source)?
    } else {
        vec![source.with_extension("calls")]
    };
    calls.retain(|file| file.extension().is_some_and(|end| end == "calls") && file.is_file());
    calls.sort();
    if calls == [source] {
        bail!(
            "name the module too: rkv module test SOURCE {}",
            source.display()
        );
    }
    let of_calls = if calls.is_empty() {
        0
    } else {
        test_calls(source, &calls)?
    };
    let of_language = if is_crate {
        test_crate(source, !calls.is_empty())?
    } else if has_scripts || calls.is_empty() {
        test_scripts(source)?
    } else {
        0
    };
    Ok(Outcome::Ended(of_calls.max(of_language)))
}

/// Has `rkvd` run files of calls. Returns the exit code.
fn test_calls(source: &Path, files: &[PathBuf]) -> anyhow::Result<u8> {
    let component = Component::of(source)?;
    let status = daemon()
        .args(["fsm", "test", "--"])
        .arg(component.path())
        .args(files)
        .status();
    let status = status
        .context("cannot run rkvd, which runs files of calls: install it beside rkv, or in PATH")?;
    Ok(u8::from(!status.success()))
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
fn test_crate(folder: &Path, has_other_tests: bool) -> anyhow::Result<u8> {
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
    if has_succeeded && passed == Some(0) && !has_other_tests {
        bail!(
            "no test of {} has run: add a function with #[test]",
            folder.display()
        );
    }
    Ok(u8::from(!has_succeeded))
}

fn test_scripts(source: &Path) -> anyhow::Result<u8> {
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
            "{} has no tests: write a file of calls whose name ends in .calls (see `rkv module test --help`). For a service, you can also \
             call `test` of \"rkv/test\" in a file whose name ends in .test.ts",
            source.display()
        );
    }
    eprintln!("{passed} passed, {failed} failed");
    Ok(u8::from(failed > 0))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::module::typescript::tests::touch;

    #[test]
    fn tests_are_found_in_the_usual_folders_but_not_in_node_modules() {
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
    fn the_number_of_passed_tests_is_parsed_from_the_cargo_summary() {
        let summary = |passed| format!("test result: ok. {passed} passed; 0 failed; 2 ignored");
        assert_eq!(passed_in(&summary(0)), Some(0));
        assert_eq!(passed_in(&summary(12)), Some(12));
        assert_eq!(passed_in("test a ... ok"), None);
    }
}
