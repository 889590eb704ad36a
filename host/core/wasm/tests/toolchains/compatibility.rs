//! The interfaces `rkv:fsm` and `rkv:stored` must stay compatible: components that were built against a published
//! version must still run.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use wit_component::{WitPrinter, semver_check};
use wit_parser::{PackageId, Resolve};

fn parse(resolve: &mut Resolve, text: &str) -> Result<PackageId> {
    resolve.push_str("fsm.wit", text)
}

/// The version of a package, and its text without comments.
fn canonical(text: &str) -> Result<(String, String)> {
    let mut resolve = Resolve::default();
    let package = parse(&mut resolve, text)?;
    let version = resolve.packages[package].name.version.as_ref();
    let version = version.context("the package has no version")?;
    Ok((version.to_string(), without_comments(&resolve, package)?))
}

fn without_comments(resolve: &Resolve, package: PackageId) -> Result<String> {
    let mut printer = WitPrinter::default();
    printer.emit_docs(false);
    printer.print(resolve, package, &[])?;
    Ok(printer.output.to_string())
}

/// Checks that a component for the interface `published` runs on a host with `present`.
fn check(published: &str, present: &str) -> Result<()> {
    let (old_version, old_text) = canonical(published)?;
    let (version, text) = canonical(present)?;
    if version == old_version {
        ensure!(
            text == old_text,
            "a published version was changed: raise it, and add instead"
        );
        return Ok(());
    }
    let mut resolve = Resolve::default();
    let published = parse(&mut resolve, published)?;
    let present = parse(&mut resolve, present)?;
    let world = |package| resolve.select_world(&[package], Some("fsm"));
    let (published, present) = (world(published)?, world(present)?);
    semver_check(resolve, published, present)
}

fn present() -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../wit/fsm.wit");
    fs::read_to_string(path).expect("the interface")
}

#[test]
fn every_published_version_is_supported() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/published");
    let mut checked = 0;
    for file in fs::read_dir(folder).expect("the published versions") {
        let path = file.expect("a file").path();
        let published = fs::read_to_string(&path).expect("an interface");
        if !published.contains("package rkv:fsm@") {
            continue;
        }
        check(&published, &present())
            .unwrap_or_else(|error| panic!("{}: {error:#}", path.display()));
        checked += 1;
    }
    assert!(checked > 0);
}

#[test]
fn adding_a_field_to_a_published_wit_record_is_incompatible_even_with_a_version_bump() {
    let published = present();
    let grown = published.replace("seed: u64,", "seed: u64,\n    node: u64,");
    assert_ne!(published, grown);
    check(&published, &grown).expect_err("the version is the same");
    let raised = grown.replace("rkv:fsm@0.2.0", "rkv:fsm@0.2.1");
    check(&published, &raised).expect_err("components of 0.2.0 have other records");
}

#[test]
fn a_new_import_in_a_point_release_is_accepted() {
    let published = present();
    let grown = published.replace("rkv:fsm@0.2.0", "rkv:fsm@0.2.1").replace(
        "write: func(level: u32, message: string);",
        "write: func(level: u32, message: string);\n  flush: func();",
    );
    check(&published, &grown).expect("older components do not call it");
}

#[test]
fn the_stored_machine_interface_matches_its_published_wit_file() {
    let read = |path| {
        let mut resolve = Resolve::default();
        parse(&mut resolve, &present())?;
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(path);
        let package = resolve.push_file(path)?;
        without_comments(&resolve, package)
    };
    assert_eq!(
        read("../../../wit/stored/stored.wit").expect("the interface"),
        read("tests/published/stored-0.1.0.wit").expect("the published one"),
    );
}
