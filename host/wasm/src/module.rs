use std::sync::Arc;

use sha2::{Digest, Sha256};
use wasmparser::{Parser, Payload};
use wasmtime::component::types::ComponentItem;
use wasmtime::component::{Component, InstancePre};

use super::bindings::{FsmPre, INTERFACE, StartError, StoreData};
use super::engine::Engine;
use super::instance::Instance;
use super::limits::{MEMORIES, TABLES};
use super::messages::Messages;
use super::script;
use super::stored::{Halt, STORED_INTERFACE, StoredInstance};
use super::thread::with_guest_stack;
use super::trap::{Fault, shorten};
use rkv_types::{Description, Limits, ModuleId};

/// The default maximum size of an upload, in bytes. A Python module has 18 MB.
pub const MAX_MODULE_BYTES: usize = 32 << 20;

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

/// A compiled module that implements the interface. Clones share it.
#[derive(Clone)]
pub struct Module {
    shared: Arc<Shared>,
    /// Receives the messages that the module's instances log.
    messages: Messages,
}

struct Shared {
    id: ModuleId,
    size: usize,
    description: Description,
    pre: Pre,
}

/// A component with its imports resolved. There is one variant for each kind of machine.
enum Pre {
    Memory(FsmPre<StoreData>),
    /// With its script, which is empty unless the component is an interpreter.
    Stored(InstancePre<StoreData>, Box<[u8]>),
}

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
         and precompiled modules are not accepted)"
    )]
    NotWasm,
    /// A core module instead of a component.
    #[error(
        "a core WebAssembly module, not a component: wrap it with `wasm-tools component new \
         MODULE.wasm -o COMPONENT.wasm`"
    )]
    CoreModule,
    /// Not valid, or uses a disabled feature, such as threads, GC or async.
    #[error("not a valid component, or one that needs a WebAssembly feature that is off here: {0}")]
    Invalid(String),
    /// Imports functions that the host does not provide, such as WASI.
    #[error("the module imports what rkv does not offer: {}{}", .0.join(", "), wasi_hint(.0))]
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
    /// Has too many memories or tables.
    #[error(
        "the module has {memories} memories and {tables} tables, more than {MEMORIES} and \
         {TABLES}: link it into one core module"
    )]
    TooManyResources {
        /// Number of linear memories in all core modules.
        memories: u32,
        /// Number of tables in all core modules.
        tables: u32,
    },
    /// Trapped in the start function or in `describe`.
    #[error("the module fails at its start or in `describe`, before any command: {0}")]
    Describe(Fault),
    /// The result of `describe` is invalid.
    #[error("the module's `describe` is not usable: {0}")]
    BadDescription(&'static str),
    /// An error of this node. The module may be valid.
    #[error("this node cannot check the module: {0}")]
    Node(String),
}

fn wasi_hint(imports: &[String]) -> &'static str {
    if imports.iter().any(|name| name.starts_with("wasi:")) {
        ". A replicated state machine has no clock, files or random numbers of its own, so there \
         is no WASI: build for wasm32-unknown-unknown (Rust), or use componentize-py --stub-wasi \
         (Python)"
    } else {
        ""
    }
}

impl Module {
    pub(super) fn load(
        engine: &Engine,
        wasm: &[u8],
        max_bytes: usize,
    ) -> Result<Self, ModuleError> {
        if wasm.len() > max_bytes {
            return Err(ModuleError::TooLarge {
                size: wasm.len(),
                limit: max_bytes,
            });
        }
        check_header(wasm)?;
        let is_stored =
            names(wasm, Side::Exports).any(|name| name.starts_with("rkv:stored/machine@"));
        check_imports(wasm, is_stored)?;
        let id = ModuleId(Sha256::digest(wasm).into());
        // Compiling an interpreter takes seconds, so all its scripts share its native code.
        let (code, script) = script::split_script(wasm);
        let component = if code.len() == wasm.len() {
            engine.compile(id, code)
        } else {
            engine.compile_interpreter(ModuleId(Sha256::digest(code).into()), code)
        };
        let component = component.map_err(|error| ModuleError::Invalid(explain(&error)))?;
        check_resources(&component)?;
        let pre = engine.linker().instantiate_pre(&component);
        let pre = if is_stored {
            let pre = pre.map_err(|error| ModuleError::WrongStoredTypes(explain(&error)))?;
            Pre::Stored(pre, script.into())
        } else {
            check_exports(engine, &component)?;
            let pre = pre.and_then(FsmPre::new);
            Pre::Memory(pre.map_err(|error| ModuleError::WrongTypes(explain(&error)))?)
        };
        let messages = engine.messages().clone();
        let description = describe(&pre, id, &messages)?;
        check_description(&description)?;
        // The leader knows by the protocol that older nodes cannot run the module.
        if !script.is_empty() && !description.has_script() {
            return Err(ModuleError::BadDescription(
                "it has a script, so it must list the protocol rkv:script@1",
            ));
        }
        Ok(Self {
            shared: Arc::new(Shared {
                id,
                size: wasm.len(),
                description,
                pre,
            }),
            messages,
        })
    }

    /// The same module, logging to the messages of `engine`.
    #[must_use]
    pub fn logging_with(&self, engine: &Engine) -> Self {
        Self {
            shared: Arc::clone(&self.shared),
            messages: engine.messages().clone(),
        }
    }

    /// The sha256 of the module's bytes.
    pub fn id(&self) -> ModuleId {
        self.shared.id
    }

    /// The size of the module in bytes.
    pub fn size(&self) -> usize {
        self.shared.size
    }

    /// The result of `describe`.
    pub fn description(&self) -> &Description {
        &self.shared.description
    }

    /// Creates an instance of a memory machine, with an empty state. The calling thread needs a stack of
    /// [`THREAD_STACK_BYTES`](super::THREAD_STACK_BYTES).
    pub fn instantiate(&self, limits: &Limits) -> Result<Instance, Fault> {
        match &self.shared.pre {
            Pre::Memory(pre) => Ok(Instance::new(pre, self.id(), &self.messages, limits)?),
            Pre::Stored(..) => Err(Fault::Node("it is a stored machine".to_owned())),
        }
    }

    /// Creates an instance of a stored machine. Needs the same stack as `instantiate`.
    pub fn instantiate_stored(&self, limits: &Limits) -> Result<StoredInstance, Halt> {
        let Pre::Stored(pre, script) = &self.shared.pre else {
            return Err(Halt::Node("it is a memory machine".to_owned()));
        };
        let instance = StoredInstance::new((pre, script), self.id(), &self.messages, limits);
        Ok(instance.map_err(Fault::from)?)
    }
}

impl From<StartError> for Fault {
    /// Only for modules whose types were checked at load time, so wrong types are an error of this
    /// node.
    fn from(error: StartError) -> Self {
        match error {
            StartError::Fault(fault) => fault,
            StartError::WrongTypes(error) => Self::Node(format!("types changed: {error:#}")),
        }
    }
}

impl std::fmt::Debug for Module {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Module")
            .field("id", &self.shared.id)
            .field("description", &self.shared.description)
            .finish_non_exhaustive()
    }
}

/// Bytes 6 and 7 tell a component from a core module.
fn check_header(wasm: &[u8]) -> Result<(), ModuleError> {
    match wasm {
        [b'\0', b'a', b's', b'm', _, _, 1, 0, ..] => Ok(()),
        [b'\0', b'a', b's', b'm', _, _, 0, 0, ..] => Err(ModuleError::CoreModule),
        _ => Err(ModuleError::NotWasm),
    }
}

/// Checks the imports before the component is compiled, which can take a minute.
///
/// Other problems are reported later: the linker refuses `rkv:fsm` imports of a wrong version, and
/// the compiler refuses sections that cannot be parsed.
fn check_imports(wasm: &[u8], is_stored: bool) -> Result<(), ModuleError> {
    let is_ours = |name: &str| match name.split_once('@') {
        Some(("rkv:fsm/types" | "rkv:fsm/log", _)) => true,
        Some(("rkv:stored/state", _)) => is_stored,
        _ => false,
    };
    let foreign = names(wasm, Side::Imports).filter(|name| !is_ours(name));
    let mut foreign: Vec<String> = foreign
        .map(|name| shorten(name, IMPORT_NAME_BYTES).to_owned())
        .collect();
    if foreign.is_empty() {
        return Ok(());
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
                return all
                    .into_iter()
                    .map_while(|it| Some(it.ok()?.name.name))
                    .collect();
            }
            (Payload::ComponentExportSection(all), Side::Exports) if depth == 1 => {
                return all
                    .into_iter()
                    .map_while(|it| Some(it.ok()?.name.name))
                    .collect();
            }
            _ => {}
        }
        Vec::new()
    })
}

fn check_exports(engine: &Engine, component: &Component) -> Result<(), ModuleError> {
    let wasmtime = engine.wasmtime();
    let ty = component.component_type();
    let machine = ty
        .exports(wasmtime)
        .find_map(|(name, export)| match export.ty {
            ComponentItem::ComponentInstance(machine)
                if name.starts_with("rkv:fsm/state-machine@") =>
            {
                Some(machine)
            }
            _ => None,
        });
    let Some(machine) = machine else {
        return Err(ModuleError::MissingExports(vec![
            "the interface rkv:fsm/state-machine".into(),
        ]));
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

fn check_resources(component: &Component) -> Result<(), ModuleError> {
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
    Ok(())
}

/// Calls `describe` on a temporary instance with the default limits.
fn describe(pre: &Pre, id: ModuleId, messages: &Messages) -> Result<Description, ModuleError> {
    let failed = |error, wrong_types: fn(String) -> ModuleError| match error {
        StartError::Fault(fault) => fault.into(),
        StartError::WrongTypes(error) => wrong_types(explain(&error)),
    };
    let described = with_guest_stack(|| match pre {
        Pre::Memory(pre) => {
            let instance = Instance::new(pre, id, messages, &Limits::DEFAULT);
            let mut instance = instance.map_err(|it| failed(it, ModuleError::WrongTypes))?;
            Ok(instance.describe()?)
        }
        Pre::Stored(pre, script) => {
            let instance = StoredInstance::new((pre, script), id, messages, &Limits::DEFAULT);
            let mut instance = instance.map_err(|it| failed(it, ModuleError::WrongStoredTypes))?;
            instance.describe().map_err(|halt| match halt {
                Halt::Trap(kind) => ModuleError::Describe(Fault::Trap(kind)),
                Halt::Map(error) => ModuleError::Node(error.to_string()),
                Halt::Node(reason) => ModuleError::Node(reason),
            })
        }
    });
    described
        .unwrap_or_else(|error| Err(ModuleError::Node(format!("cannot start a thread: {error}"))))
}

impl From<Fault> for ModuleError {
    fn from(fault: Fault) -> Self {
        match fault {
            Fault::Node(reason) => Self::Node(reason),
            Fault::Trap(_) | Fault::Memory | Fault::Poisoned => Self::Describe(fault),
        }
    }
}

fn check_description(description: &Description) -> Result<(), ModuleError> {
    let printable = |text: &str| !text.contains(char::is_control);
    let Description {
        name,
        version,
        schema: _,
        reads_schemas,
        protocols,
        stored: _,
    } = description;
    let reason = if name.is_empty() || name.len() > MAX_NAME_BYTES {
        "the name must have 1 to 64 bytes"
    } else if version.len() > MAX_NAME_BYTES {
        "the version may have 64 bytes at most"
    } else if reads_schemas.len() > MAX_LIST || protocols.len() > MAX_LIST {
        "there may be 64 schemas to read and 64 protocols at most"
    } else if protocols
        .iter()
        .any(|protocol| protocol.is_empty() || protocol.len() > MAX_NAME_BYTES)
    {
        "a protocol must have 1 to 64 bytes"
    } else if ![name, version]
        .into_iter()
        .chain(protocols)
        .all(|text| printable(text))
    {
        "names, versions and protocols may not contain control characters"
    } else {
        return Ok(());
    };
    Err(ModuleError::BadDescription(reason))
}

/// The error text of wasmtime on one line.
fn explain(error: &wasmtime::Error) -> String {
    let text = format!("{error:#}")
        .split_whitespace()
        .collect::<Vec<_>>()
        .join(" ");
    shorten(&text, EXPLANATION_BYTES).to_owned()
}
