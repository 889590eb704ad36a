//! Runs the esbuild of the author's project.

use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

const FLAGS: [&str; 16] = [
    "--bundle",
    "--format=esm",
    "--target=es2022",
    // The builds for browsers need no Node, and those for workers also need no DOM.
    "--platform=browser",
    "--conditions=worker,module",
    "--define:process.env.NODE_ENV=\"production\"",
    "--define:global=globalThis",
    "--define:self=globalThis",
    "--external:rkv",
    // With the `paths` of a tsconfig.json, files of the author would count as packages.
    "--tsconfig-raw={}",
    "--charset=utf8",
    "--legal-comments=none",
    "--log-level=error",
    "--log-limit=1",
    "--color=false",
    "--loader=js",
];

const OUTBOX: &str = "Choose a package that also runs in a browser and needs no network, or use this one in a consumer of an outbox";

/// `folder` must be absolute.
fn program(folder: &Path) -> PathBuf {
    let mut own = folder
        .ancestors()
        .map(|folder| folder.join("node_modules/.bin/esbuild"));
    own.find(|path| path.is_file())
        .unwrap_or_else(|| "esbuild".into())
}

/// Bundles a module whose imports are resolved from `folder`.
pub(super) fn bundle(folder: &Path, entry: &str) -> Result<String, String> {
    let program = program(folder);
    let mut command = Command::new(&program);
    command.args(FLAGS).current_dir(folder);
    let run = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn();
    // esbuild reads all of its input before it writes.
    let output = run.and_then(|mut child| {
        // If it has ended early, its output has the reason.
        _ = child
            .stdin
            .take()
            .map(|mut it| it.write_all(entry.as_bytes()));
        child.wait_with_output()
    });
    let output = output.map_err(|error| match error.kind() {
        ErrorKind::NotFound => {
            "packages need esbuild: run `npm install --save-dev esbuild`".to_owned()
        }
        _ => format!("cannot run {}: {error}", program.display()),
    })?;
    match output.status.success() {
        true => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
        false => Err(explain(&String::from_utf8_lossy(&output.stderr))),
    }
}

/// The package of a file such as `node_modules/@a/b/c.js`. The file itself if it is in none, as in a linked package.
pub(super) fn package_of(file: &str) -> &str {
    file.rsplit_once("node_modules/")
        .map_or(file, |it| name_of(it.1))
}

/// The package of a specifier such as `@a/b/c`.
pub(super) fn name_of(specifier: &str) -> &str {
    let end = specifier
        .match_indices('/')
        .nth(specifier.starts_with('@').into());
    end.map_or(specifier, |it| &specifier[..it.0])
}

/// Rewrites the first error, whose advice would be about flags of esbuild.
fn explain(log: &str) -> String {
    let mut lines = log.lines().map(str::trim).filter(|line| !line.is_empty());
    let first = lines.next().unwrap_or("no message");
    let Some((_, message)) = first.split_once("[ERROR] ") else {
        return format!("esbuild has failed ({first}): run `npm install` again");
    };
    let place = lines.next().unwrap_or_default().trim_end_matches(':');
    let package = place
        .split(':')
        .next()
        .filter(|file| *file != "<stdin>")
        .map(package_of);
    let missing = message
        .strip_prefix("Could not resolve ")
        .map(|specifier| specifier.trim_matches('"'));
    let is_nodes = log.contains("built into node")
        || missing.is_some_and(|missing| missing.starts_with("node:"));
    match (missing, package) {
        (Some(_), None) if is_nodes => "a service has no modules of Node".to_owned(),
        (Some(module), Some(package)) if is_nodes => {
            format!("the package {package} needs Node ({module:?}). {OUTBOX}")
        }
        (Some(specifier), None) => format!(
            "there is no such package or file in it: run `npm install {}`. The path of your own file begins with ./ or ../",
            name_of(specifier)
        ),
        (Some(specifier), Some(package)) => {
            format!("the package {package} cannot find {specifier:?}: run `npm install`")
        }
        (None, Some(_)) => format!("{place}: {message}"),
        (None, None) => message.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_in_nested_node_modules_is_attributed_to_the_innermost_package() {
        assert_eq!(
            package_of("../node_modules/a/node_modules/@b/c/d/e.js"),
            "@b/c"
        );
        assert_eq!(
            package_of("node_modules/.pnpm/a@1/node_modules/a/b.js"),
            "a"
        );
        assert_eq!(package_of("../shared/a.ts"), "../shared/a.ts");
    }
}
