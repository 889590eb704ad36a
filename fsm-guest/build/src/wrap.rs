//! Makes a component of a core module.

use std::borrow::Cow;

use wasi_preview1_component_adapter_provider::{
    WASI_SNAPSHOT_PREVIEW1_ADAPTER_NAME as PREVIEW_1,
    WASI_SNAPSHOT_PREVIEW1_REACTOR_ADAPTER as ADAPTER,
};
use wasmparser::{BinaryReaderError, Parser, Payload};
use wit_component::{ComponentEncoder, StringEncoding, embed_component_metadata};
use wit_parser::Resolve;

const PACKAGES: [(&str, &str); 2] = [
    ("fsm.wit", include_str!("../../../wit/fsm.wit")),
    (
        "stored.wit",
        concat!(
            include_str!("../../../wit/stored/stored.wit"),
            include_str!("../../../wit/stored/rule.wit")
        ),
    ),
];

/// The worlds, each after the beginning of the exports that identify it. The first match counts.
const WORLDS: [(&str, &str); 4] = [
    ("rkv:stored/checks@", "rkv:stored/rule"),
    ("rkv:stored/transfer@", "rkv:stored/portable"),
    ("rkv:stored/machine@", "rkv:stored/stored"),
    ("rkv:fsm/state-machine@", "rkv:fsm/fsm"),
];

/// Whether these bytes begin as a core module. A component has another version after the same magic number.
pub fn is_core_module(bytes: &[u8]) -> bool {
    bytes.starts_with(b"\0asm\x01\0\0\0")
}

/// Wraps a core module into a component, as `wasm-tools component new` does. A module for `wasm32-wasip1` gets the standard
/// adapter, and a module whose exports were written by hand gets the world that they belong to.
pub fn wrap(module: &[u8]) -> Result<Vec<u8>, String> {
    let outline = Outline::of(module).map_err(|error| error.to_string())?;
    let uses_wasi = outline.imported.contains(&PREVIEW_1);
    if uses_wasi && outline.exports.contains(&"_start") {
        return Err(
            "the module is a program that ends with its `main`. Build a library instead: with \
             `crate-type = [\"cdylib\"]` in Rust, `-buildmode=c-shared` in Go, or `-mexec-model=reactor` in C"
                .to_owned(),
        );
    }

    let mut module = Cow::Borrowed(module);
    if let Some(world) = outline.missing_world() {
        embed(module.to_mut(), world)?;
    }
    ComponentEncoder::default()
        .validate(true)
        .module(&module)
        .and_then(|encoder| match uses_wasi {
            // The adapter gets its memory from the module's `cabi_realloc`. It must not grow the memory itself: Go's
            // runtime would put its heap into the same pages.
            true => encoder.adapter(PREVIEW_1, ADAPTER),
            false => Ok(encoder),
        })
        .and_then(|mut encoder| encoder.encode())
        .map_err(|error| format!("{error:#}{}", outline.advice()))
}

fn embed(module: &mut Vec<u8>, world: &str) -> Result<(), String> {
    let mut resolve = Resolve::default();
    let packages = PACKAGES.map(|(name, text)| resolve.push_str(name, text));
    let packages: Result<Vec<_>, _> = packages.into_iter().collect();
    packages
        .and_then(|packages| resolve.select_world(&packages, Some(world)))
        .and_then(|world| embed_component_metadata(module, &resolve, world, StringEncoding::UTF8))
        .map_err(|error| format!("cannot add the world {world}: {error:#}"))
}

/// The names in a core module.
#[derive(Default)]
struct Outline<'a> {
    /// The module of each import.
    imported: Vec<&'a str>,
    exports: Vec<&'a str>,
    /// Whether generated bindings have recorded their world.
    has_world: bool,
}

impl<'a> Outline<'a> {
    fn of(module: &'a [u8]) -> Result<Self, BinaryReaderError> {
        let mut outline = Self::default();
        for payload in Parser::new(0).parse_all(module) {
            match payload? {
                Payload::ImportSection(imports) => {
                    for import in imports.into_imports() {
                        outline.imported.push(import?.module);
                    }
                }
                Payload::ExportSection(exports) => {
                    for export in exports {
                        outline.exports.push(export?.name);
                    }
                }
                Payload::CustomSection(section) => {
                    outline.has_world |= section.name().starts_with("component-type");
                }
                _ => {}
            }
        }
        Ok(outline)
    }

    fn missing_world(&self) -> Option<&'static str> {
        let is_exported = |start| self.exports.iter().any(|name| name.starts_with(start));
        let found = WORLDS.iter().find(|(start, _)| is_exported(start));
        found.filter(|_| !self.has_world).map(|(_, world)| *world)
    }

    /// Advice to append to the error about a module that cannot be wrapped.
    fn advice(&self) -> String {
        // Interfaces of WIT have a colon in their names.
        let is_foreign = |name: &&&str| **name != PREVIEW_1 && !name.contains(':');
        if let Some(foreign) = self.imported.iter().find(is_foreign) {
            format!(
                ". rkv offers no imports from `{foreign:.100}`: define those functions in the module, or build for \
                 wasm32-wasip1 (GOOS=wasip1 in Go) instead of a browser"
            )
        } else if self.has_world {
            String::new()
        } else {
            ". Exports that are written by hand need the names and the core types of the canonical ABI, `memory` and \
             `cabi_realloc`. Generate them from the files of `rkv module wit FOLDER`, or compare them with the example \
             map-go"
                .to_owned()
        }
    }
}
