//! Native code in the program's own file, so that no node of a release compiles the store or the interpreter of scripts.
//!
//! `hack/release/precompile.sh` adds one ELF section for each module to the linked program. A build script could embed the
//! code, too, but every build would then compile wasmtime twice.

use std::fs::File;

use object::read::elf::ElfFile64;
use object::{Endianness, Object, ObjectSection, ReadCache};
use sha2::{Digest, Sha256};
use wasmtime::component::Component;

use super::refusal::ModuleError;
use super::script::split_script;
use super::settings::{WASMTIME_VERSION, config};
use rkv_types::ModuleId;

/// The file of the running program, even if another file has taken its name.
pub(super) const PROGRAM: &str = "/proc/self/exe";

/// Native code for most processors of this architecture.
#[derive(Debug)]
pub struct Precompiled {
    /// The name of the section of the program in which an engine looks for the code.
    pub section: String,
    /// The content of the section.
    pub code: Vec<u8>,
}

impl Precompiled {
    /// Compiles a module, without its script.
    pub fn of(wasm: &[u8]) -> Result<Self, ModuleError> {
        let (wasm, _) = split_script(wasm);
        let code = portable_engine().and_then(|engine| engine.precompile_component(wasm));
        Ok(Self {
            section: section_of(ModuleId(Sha256::digest(wasm).into())),
            code: code.map_err(|error| ModuleError::Invalid(format!("{error:#}")))?,
        })
    }
}

/// An engine that ignores the features of this machine's processor.
#[allow(unsafe_code, reason = "wasmtime has no safe way to name features")]
fn portable_engine() -> wasmtime::Result<wasmtime::Engine> {
    let mut config = config();
    config.target(&format!("{}-unknown-linux-gnu", std::env::consts::ARCH))?;
    if cfg!(target_arch = "x86_64") {
        for features in ["x86-64-v3", "has_avx"] {
            // SAFETY: this engine runs no code, and wasmtime refuses to load code whose features the processor lacks.
            unsafe { config.cranelift_flag_enable(features) };
        }
    }
    wasmtime::Engine::new(&config)
}

fn section_of(id: ModuleId) -> String {
    format!(".rkv.native.{id}-{WASMTIME_VERSION}")
}

/// Loads the module `id`, if the program has native code for the module and this processor.
#[allow(
    unsafe_code,
    reason = "compiled code can only be loaded by an unsafe function"
)]
pub(super) fn load(engine: &wasmtime::Engine, id: ModuleId) -> Option<Component> {
    let file = ReadCache::new(File::open(PROGRAM).ok()?);
    let program = ElfFile64::<Endianness, _>::parse(&file).ok()?;
    let code = program.section_by_name(&section_of(id))?.data().ok()?;
    // SAFETY: the section has the output of `Precompiled::of`. A user who can change the section can also change the code of
    // the program itself.
    match unsafe { Component::deserialize(engine, code) } {
        Ok(component) => Some(component),
        Err(error) => {
            let error = format!("{error:#}");
            tracing::info!(module = %id, %error, "the program's native code does not fit this machine");
            None
        }
    }
}
