//! Two steps of building a state machine in C: generates the bindings, and converts the compiled
//! module to a component.
//!
//! This is equivalent to `wit-bindgen c` and `wasm-tools component new`, without an installation
//! and with the versions of `Cargo.lock`, so that the same source gives the same component.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Error, Result};
use clap::Parser;
use wit_bindgen_core::Files;
use wit_bindgen_core::wit_parser::Resolve;

#[derive(Debug, Parser)]
enum Step {
    /// Generates C bindings for a world.
    CBindings {
        /// The folder of the WIT package.
        wit: PathBuf,
        /// Folder for the header, the source and the object file with the component type.
        out: PathBuf,
        /// The world, if the package has several.
        #[arg(long)]
        world: Option<String>,
    },
    /// Converts a core module that was linked with the bindings to a component.
    Component {
        /// The core module.
        module: PathBuf,
        /// The file to write.
        out: PathBuf,
    },
}

fn main() -> Result<()> {
    match Step::parse() {
        Step::CBindings { wit, out, world } => c_bindings(&wit, world.as_deref(), &out),
        Step::Component { module, out } => component(&module, &out),
    }
}

fn c_bindings(wit: &Path, world: Option<&str>, out: &Path) -> Result<()> {
    let mut resolve = Resolve::default();
    let (package, _) = resolve.push_path(wit)?;
    let world = resolve.select_world(&[package], world)?;
    let mut files = Files::default();
    wit_bindgen_c::Opts::default()
        .build()
        .generate(&mut resolve, world, &mut files)?;
    fs::create_dir_all(out).with_context(|| format!("cannot create {}", out.display()))?;
    for (name, contents) in files.iter() {
        write(&out.join(name), contents)?;
    }
    Ok(())
}

fn component(module: &Path, out: &Path) -> Result<()> {
    let core = fs::read(module).with_context(|| format!("cannot read {}", module.display()))?;
    let component = rkv_guest_build::wrap(&core)
        .map_err(Error::msg)
        .with_context(|| format!("cannot convert {} to a component", module.display()))?;
    write(out, &component)
}

fn write(path: &Path, bytes: &[u8]) -> Result<()> {
    fs::write(path, bytes).with_context(|| format!("cannot write {}", path.display()))
}
