//! npm packages. One bundle has the parts of all packages that the script uses, and a small module for each specifier exports
//! them again. The author's files are not in the bundle, so they keep their lines and their guards.

mod esbuild;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::path::Path;

use rkv_script::{PACKAGE_PREFIX, SDK_PREFIX};

use crate::globals::{self, Assumed};
use crate::scan::{Global, Import, Scan, Wanted};

/// The module with the bundle. No specifier of a package begins with a slash.
pub(crate) const BUNDLE: &str = "npm:/packages.js";

/// A comment with the names of packages whose code for Node or the network the service never runs.
const ALLOW_PACKAGE: &str = "@rkv-allow-package";

/// The imports of packages in the author's files.
#[derive(Debug, Default)]
pub(crate) struct Packages {
    /// By specifier, with the place of its first import.
    imports: BTreeMap<String, (String, Wanted)>,
    allowed: BTreeSet<String>,
}

#[derive(Debug, Default)]
pub(crate) struct Bundle {
    /// The JavaScript of each module, by its name.
    pub(crate) modules: BTreeMap<String, String>,
    pub(crate) assumed: Vec<Assumed>,
    /// Where the code of each file begins in [`BUNDLE`].
    files: Vec<File>,
    /// The package and the place of each import.
    places: Vec<(String, String)>,
}

#[derive(Debug)]
struct File {
    line: usize,
    offset: u32,
    package: String,
}

pub(crate) fn is_package(specifier: &str) -> bool {
    let is_sdks = ["rkv", "rkv/test"].contains(&specifier) || specifier.starts_with(SDK_PREFIX);
    let has_scheme = specifier.contains(':') && !specifier.starts_with("node:");
    !is_sdks && !has_scheme && specifier.starts_with(|it: char| it == '@' || it.is_alphanumeric())
}

pub(crate) fn module_of(specifier: &str) -> String {
    format!("{PACKAGE_PREFIX}{specifier}")
}

impl Packages {
    pub(crate) fn add(&mut self, place: String, import: Import) {
        let (_, wanted) = self
            .imports
            .entry(import.specifier)
            .or_insert((place, Wanted::default()));
        wanted.names.extend(import.wanted.names);
        wanted.all |= import.wanted.all;
    }

    pub(crate) fn read_comments(&mut self, source: &str) {
        let lists = source.lines().filter_map(|it| it.split_once(ALLOW_PACKAGE));
        let names = lists.flat_map(|it| it.1.split([' ', ',']));
        self.allowed.extend(names.map(str::to_owned));
    }

    /// Runs no program if there are no packages.
    pub(crate) fn bundle(&self, folder: &Path) -> Result<Bundle, String> {
        let all = Vec::from_iter(self.imports.keys());
        if all.is_empty() {
            return Ok(Bundle::default());
        }
        self.bundle_of(folder, &all).map_err(|reason| {
            // Only a bundle of one import tells which line of the author has brought a package in.
            let alone = self.imports.iter().find_map(|(specifier, (place, _))| {
                let reason = self.bundle_of(folder, &[specifier]).err()?;
                Some(format!("{place}: cannot import {specifier:?}: {reason}"))
            });
            alone.unwrap_or(reason)
        })
    }

    fn bundle_of(&self, folder: &Path, specifiers: &[&String]) -> Result<Bundle, String> {
        let (mut bundle, mut entry, mut numbers) = (Bundle::default(), String::new(), 0..);
        for &specifier in specifiers {
            let (place, Wanted { mut names, all }) = self.imports[specifier].clone();
            bundle
                .places
                .push((esbuild::name_of(specifier).to_owned(), place));
            if all {
                names.extend(
                    Scan::of(&esbuild::bundle(
                        folder,
                        &format!("export * from {specifier:?};"),
                    )?)
                    .exports,
                );
            }
            let (mut inner, mut outer) = (String::new(), String::new());
            for (name, number) in names.iter().zip(&mut numbers) {
                _ = write!(inner, "{name:?} as e{number}, ");
                _ = write!(outer, "e{number} as {name:?}, ");
            }
            _ = writeln!(entry, "export {{ {inner} }} from {specifier:?};");
            bundle.modules.insert(
                module_of(specifier),
                format!("export {{ {outer} }} from {BUNDLE:?};"),
            );
        }
        let code = esbuild::bundle(folder, &entry)?;
        let code = format!(
            "import * as rkv$packages from \"{SDK_PREFIX}packages.ts\"; rkv$packages.begin();\n{code}\n;rkv$packages.end();{}",
            globals::imports_for(&code)
        );
        bundle.files = files_in(&code);
        self.check(&mut bundle, &Scan::of(&code).globals)?;
        bundle.modules.insert(BUNDLE.to_owned(), code);
        Ok(bundle)
    }

    fn check(&self, bundle: &mut Bundle, globals: &[Global]) -> Result<(), String> {
        let mut by_package = BTreeMap::<&str, Vec<&Global>>::new();
        for global in globals {
            // The helpers of esbuild come before the first file.
            if let Some(file) = bundle.files[..bundle
                .files
                .partition_point(|file| file.offset <= global.offset)]
                .last()
            {
                by_package.entry(&file.package).or_default().push(global);
            }
        }
        for (package, globals) in by_package.iter().filter(|it| !self.allowed.contains(*it.0)) {
            if let Some(need) = globals::need(globals) {
                return Err(format!(
                    "the package {package} needs {need}. Use it in a consumer of an outbox. If the service never runs that code, \
                     write `// {ALLOW_PACKAGE} {package}`"
                ));
            }
            bundle
                .assumed
                .extend(globals::assumed(globals).into_iter().map(|it| Assumed {
                    user: format!("the package {package}"),
                    name: it.name.clone(),
                }));
        }
        Ok(())
    }
}

/// esbuild writes the path of each file as a comment after an empty line.
fn files_in(code: &str) -> Vec<File> {
    let (mut files, mut offset, mut follows_gap) = (Vec::new(), 0, false);
    for (text, line) in code.split('\n').zip(1..) {
        let is_path = |it: &&str| it.contains('/') && it.contains('.');
        if let Some(path) = text
            .strip_prefix("// ")
            .filter(|comment| follows_gap && is_path(comment))
        {
            let package = esbuild::package_of(path).to_owned();
            files.push(File {
                line,
                offset,
                package,
            });
        }
        offset += text.len() as u32 + 1;
        follows_gap = text.is_empty() || line == 1;
    }
    files
}

impl Bundle {
    /// Names the package instead of the place in the bundle with which a message begins.
    pub(crate) fn explain(&self, message: String) -> String {
        let explained = || {
            let (place, reason) = message.strip_prefix(BUNDLE)?.split_once(": ")?;
            let line: usize = place.split(':').nth(1)?.parse().ok()?;
            let package = &self.files.iter().rfind(|file| file.line <= line)?.package;
            let import = self.places.iter().find(|it| it.0 == *package);
            // No line of the author is certain to have brought in a package that another package needs.
            let place = import.map(|it| format!("{}: ", it.1)).unwrap_or_default();
            Some(format!(
                "{place}the package {package} does not load in a service: {reason}. Choose another package"
            ))
        };
        explained().unwrap_or(message)
    }
}
