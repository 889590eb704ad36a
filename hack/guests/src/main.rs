//! Two steps of building a state machine in C: generates the bindings, and converts the compiled
//! module to a component.
//!
//! This is equivalent to `wit-bindgen c` and `wasm-tools component new`, without an installation
//! and with the versions of `Cargo.lock`, so that the same source gives the same component.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use clap::Parser;
use wit_bindgen_core::Files;
use wit_bindgen_core::wit_parser::Resolve;
use wit_component::ComponentEncoder;

#[derive(Debug, Parser)]
enum Step {
    /// Generates C bindings for a world.
    CBindings {
        /// Folders of WIT packages, each after those that it uses. The last one has the world.
        #[arg(required = true)]
        wit: Vec<PathBuf>,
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

fn c_bindings(wit: &[PathBuf], world: Option<&str>, out: &Path) -> Result<()> {
    let mut resolve = Resolve::default();
    let mut package = None;
    for folder in wit {
        package = Some(resolve.push_path(folder)?.0);
    }
    let world = resolve.select_world(package.as_slice(), world)?;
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
    let component = ComponentEncoder::default()
        .validate(true)
        .module(&core)
        .and_then(|mut encoder| encoder.encode())
        .with_context(|| format!("cannot convert {} to a component", module.display()))?;
    write(out, &component)
}

fn write(path: &Path, bytes: &[u8]) -> Result<()> {
    fs::write(path, bytes).with_context(|| format!("cannot write {}", path.display()))
}
