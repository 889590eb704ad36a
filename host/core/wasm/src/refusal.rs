//! Checks that a file is a state machine, and tells its author why not.

use wasmparser::{Parser, Payload};
use wasmtime::component::Component;
use wasmtime::component::types::ComponentItem;

use super::bindings::INTERFACE;
use super::limits::{MEMORIES, TABLES};
use super::stored::STORED_INTERFACE;
use super::trap::{Fault, shorten};
use super::wasi::Need;
use rkv_types::{Description, Limits};

const TABLE_ENTRIES: u64 = Limits::DEFAULT.table_elements as u64;
/// The maximum length of a name, version or protocol in a description.
const MAX_NAME_BYTES: usize = 64;
/// The maximum number of schemas and of protocols in a description.
const MAX_LIST: usize = 64;
/// The maximum length of an error text from wasmtime.
const EXPLANATION_BYTES: usize = 1 << 10;
/// The maximum number of imports that an error names, and the maximum length of each name.
const NAMED_IMPORTS: usize = 16;
const IMPORT_NAME_BYTES: usize = 128;

/// The exports of `rkv:fsm/state-machine`.
const EXPORTS: [&str; 10] = [
    "describe",
    "apply",
    "query",
    "snapshot",
    "[constructor]snapshot",
    "[method]snapshot.read",
    "restore",
    "[constructor]restore",
    "[method]restore.write",
    "[static]restore.finish",
];

/// Why a module was refused. The messages tell the author how to fix it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ModuleError {
    /// The module is too large.
    #[error(
        "the module has {size} bytes, more than the {limit} allowed: build it for size, and strip \
         debug information (`wasm-tools strip`)"
    )]
    TooLarge {
        /// Size of the module in bytes.
        size: usize,
        /// The maximum.
        limit: usize,
    },
    /// Not WebAssembly.
    #[error(
        "not a WebAssembly binary: a component begins with the bytes 00 61 73 6d 0d 00 01 00 (text \
         and precompiled modules are not accepted). With curl, send the file with --data-binary @FILE: -d and -F \
         change its bytes"
    )]
    NotWasm,
    /// A core module instead of a component.
    #[error(
        "a core WebAssembly module, not a component. If it was built against rkv's WIT, wrap it with `wasm-tools \
         component new MODULE.wasm -o COMPONENT.wasm`. A plug-in for another host, such as Extism, does not run here: \
         build it against {INTERFACE}"
    )]
    CoreModule,
    /// Not valid, or uses a disabled feature, such as threads, GC or async.
    #[error("not a valid component, or one that needs a WebAssembly feature that is off here: {0}")]
    Invalid(String),
    /// The compiler did not come to an end.
    #[error(
        "the compiler {0} on this module: build it with an ordinary toolchain, without deeply nested components or types, or \
         give the node more memory"
    )]
    Overtaxes(String),
    /// Imports functions that the host does not provide.
    #[error(
        "the module imports what rkv does not offer: {}. It may import {INTERFACE}, WASI 0.2 and, if it exports \
         rkv:stored/machine, {STORED_INTERFACE}: remove the other imports, or compose the module with components that \
         export them",
        .0.join(", ")
    )]
    ForeignImports(Vec<String>),
    /// Does not implement the whole interface.
    #[error(
        "the module does not export {}: build it against the world `fsm` of {INTERFACE}",
        .0.join(", ")
    )]
    MissingExports(Vec<String>),
    /// Implements another version of the interface, or with other types.
    #[error("the module does not fit {INTERFACE}: build it against that version ({0})")]
    WrongTypes(String),
    /// The module implements another version of `rkv:stored`, lacks some of its functions, or gives them other types.
    #[error("the module does not fit {STORED_INTERFACE}: build it against that version ({0})")]
    WrongStoredTypes(String),
    /// Imports a function of WASI with other types than the standard has.
    #[error(
        "the module imports WASI with other types than WASI 0.2 has: build it for wasm32-wasip2 or wasm32-wasip1 ({0})"
    )]
    WrongWasi(String),
    /// Has too many memories or tables.
    #[error(
        "the module has {memories} memories and {tables} tables, but the limits are {MEMORIES} memories and \
         {TABLES} tables: link the code into one core module"
    )]
    TooManyResources {
        /// Number of linear memories in all core modules.
        memories: u32,
        /// Number of tables in all core modules.
        tables: u32,
    },
    /// Starts with a table that has too many entries.
    #[error(
        "the module has a table of {0} entries, more than the {TABLE_ENTRIES} allowed. Each function that is called through a \
         pointer has an entry: remove unused code, for example with link-time optimisation"
    )]
    TableTooLarge(u64),
    /// Trapped in the start function or in `describe`.
    #[error("the module fails at its start or in `describe`, before any command: {0}")]
    Describe(Fault),
    /// The result of `describe` is invalid.
    #[error("the result of the module's `describe` is not usable: {0}")]
    BadDescription(&'static str),
    /// An error of this node. The module may be valid.
    #[error("this node cannot check the module: {0}")]
    Node(String),
}

/// Bytes 6 and 7 tell a component from a core module.
pub(super) fn check_header(wasm: &[u8]) -> Result<(), ModuleError> {
    match wasm {
        [b'\0', b'a', b's', b'm', _, _, 1, 0, ..] => Ok(()),
        [b'\0', b'a', b's', b'm', _, _, 0, 0, ..] => Err(ModuleError::CoreModule),
        _ => Err(ModuleError::NotWasm),
    }
}

/// The kinds of modules.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Memory,
    Stored,
    Rule,
}

impl Kind {
    pub(super) fn of(wasm: &[u8]) -> Self {
        let exports =
            |interface| names(wasm, Side::Exports).any(|name| name.starts_with(interface));
        // An interpreter has the exports of both kinds.
        if exports("rkv:stored/machine@") && !super::script::has_rule(wasm) {
            Self::Stored
        } else if exports("rkv:stored/checks@") {
            Self::Rule
        } else {
            Self::Memory
        }
    }
}

/// Whether a component tells the host about its changes of keys.
pub(super) fn reports_changes(wasm: &[u8]) -> bool {
    names(wasm, Side::Imports).any(|name| name.starts_with("rkv:stored/changes@"))
}

/// Checks the imports before the component is compiled, which can take a minute. Returns how much of WASI they need.
///
/// Other problems are reported later: the linker refuses `rkv:fsm` imports of a wrong version, and
/// the compiler refuses sections that cannot be parsed.
pub(super) fn check_imports(wasm: &[u8], kind: Kind) -> Result<Need, ModuleError> {
    let is_ours = |name: &str| match name.split_once('@') {
        Some(("rkv:fsm/types" | "rkv:fsm/log", _)) => true,
        Some(("rkv:stored/state", _)) => kind != Kind::Memory,
        Some(("rkv:stored/changes", _)) => kind == Kind::Stored,
        _ => Need::of(name).is_some(),
    };
    let foreign = names(wasm, Side::Imports).filter(|name| !is_ours(name));
    let mut foreign: Vec<String> = foreign
        .map(|name| shorten(name, IMPORT_NAME_BYTES).to_owned())
        .collect();
    if foreign.is_empty() {
        let needs = names(wasm, Side::Imports).filter_map(Need::of);
        return Ok(needs.max().unwrap_or(Need::Nothing));
    }
    let more = foreign.len().saturating_sub(NAMED_IMPORTS);
    foreign.truncate(NAMED_IMPORTS);
    if more > 0 {
        foreign.push(format!("and {more} more"));
    }
    Err(ModuleError::ForeignImports(foreign))
}

#[derive(Clone, Copy)]
enum Side {
    Imports,
    Exports,
}

/// The top-level imports or exports of a component, without those of nested components.
fn names(wasm: &[u8], side: Side) -> impl Iterator<Item = &str> {
    let mut depth = 0;
    let payloads = Parser::new(0).parse_all(wasm).map_while(Result::ok);
    payloads.flat_map(move |payload| {
        match (payload, side) {
            (Payload::Version { .. }, _) => depth += 1,
            (Payload::End(_), _) => depth -= 1,
            (Payload::ComponentImportSection(all), Side::Imports) if depth == 1 => {
                let imports = all.into_iter().map_while(Result::ok);
                return imports.map(|import| import.name.name).collect();
            }
            (Payload::ComponentExportSection(all), Side::Exports) if depth == 1 => {
                let exports = all.into_iter().map_while(Result::ok);
                return exports.map(|export| export.name.name).collect();
            }
            _ => {}
        }
        Vec::new()
    })
}

pub(super) fn check_exports(component: &Component) -> Result<(), ModuleError> {
    let wasmtime = component.engine();
    let ty = component.component_type();
    let is_machine = |name: &str| name.starts_with("rkv:fsm/state-machine@");
    let machine = ty
        .exports(wasmtime)
        .find_map(|(name, export)| match export.ty {
            ComponentItem::ComponentInstance(machine) if is_machine(name) => Some(machine),
            _ => None,
        });
    let Some(machine) = machine else {
        let interface = "the interface rkv:fsm/state-machine".to_owned();
        return Err(ModuleError::MissingExports(vec![interface]));
    };
    let missing: Vec<String> = EXPORTS
        .into_iter()
        .filter(|name| machine.get_export(wasmtime, name).is_none())
        .map(str::to_owned)
        .collect();
    if missing.is_empty() {
        Ok(())
    } else {
        Err(ModuleError::MissingExports(missing))
    }
}

pub(super) fn check_resources(component: &Component) -> Result<(), ModuleError> {
    // `None` if a core module is imported, which `check_imports` refuses.
    let Some(required) = component.resources_required() else {
        return Ok(());
    };
    if required.num_memories > MEMORIES || required.num_tables > TABLES {
        return Err(ModuleError::TooManyResources {
            memories: required.num_memories,
            tables: required.num_tables,
        });
    }
    match required.max_initial_table_size {
        Some(entries) if entries > TABLE_ENTRIES => Err(ModuleError::TableTooLarge(entries)),
        _ => Ok(()),
    }
}

impl From<Fault> for ModuleError {
    fn from(fault: Fault) -> Self {
        match fault {
            Fault::Node(reason) => Self::Node(reason),
            Fault::Trap(_) | Fault::Memory | Fault::Poisoned => Self::Describe(fault),
        }
    }
}

pub(super) fn check_description(description: &Description) -> Result<(), ModuleError> {
    let has_control = |text: &String| text.contains(char::is_control);
    let has_wrong_size = |text: &String| text.is_empty() || text.len() > MAX_NAME_BYTES;
    let Description {
        name,
        version,
        schema: _,
        reads_schemas,
        protocols,
        stored: _,
    } = description;
    let reason = if has_wrong_size(name) {
        "the name must have 1 to 64 bytes"
    } else if version.len() > MAX_NAME_BYTES {
        "the version may have 64 bytes at most"
    } else if reads_schemas.len() > MAX_LIST || protocols.len() > MAX_LIST {
        "there may be 64 schemas to read and 64 protocols at most"
    } else if protocols.iter().any(has_wrong_size) {
        "a protocol must have 1 to 64 bytes"
    } else if has_control(name) || has_control(version) || protocols.iter().any(has_control) {
        "names, versions and protocols may not contain control characters"
    } else if description.is_rule() {
        "a state machine cannot list the protocol of rules"
    } else {
        return Ok(());
    };
    Err(ModuleError::BadDescription(reason))
}

/// The error text of wasmtime on one line.
pub(super) fn explain(error: &wasmtime::Error) -> String {
    let text = format!("{error:#}")
        .split_whitespace()
        .collect::<Vec<_>>()
        .join(" ");
    shorten(&text, EXPLANATION_BYTES).to_owned()
}
