//! A compiled module.

use std::sync::Arc;

use sha2::{Digest, Sha256};
use wasmtime::component::{Component, InstancePre, Linker};

use super::bindings::{FsmPre, StartError, StoreData, Surroundings};
use super::engine::Engine;
use super::instance::Instance;
use super::output::{Output, WARN};
use super::refusal::{
    self, Kind, ModuleError, check_description, check_exports, check_header, check_imports,
    check_resources, explain,
};
use super::rule::RuleInstance;
use super::script;
use super::stack::DebugInfo;
use super::stored::{Halt, StoredInstance};
use super::thread::with_guest_stack;
use super::trap::Fault;
use super::wasi::{self, Need};
use rkv_types::{Description, Limits, ModuleId, Secret, Settings};

/// The default maximum size of an upload, in bytes. A Python module has 18 MB.
pub const MAX_MODULE_BYTES: usize = 32 << 20;

/// A compiled module that implements the interface. Clones share it.
#[derive(Clone)]
pub struct Module {
    shared: Arc<Shared>,
    around: Surroundings,
}

struct Shared {
    size: usize,
    description: Description,
    reports_changes: bool,
    source_hash: Option<[u8; 32]>,
    pre: Pre,
}

/// A component with its imports resolved. There is one variant for each kind of module.
enum Pre {
    Memory(FsmPre<StoreData>),
    /// With its script, which is empty unless the component is an interpreter.
    Stored(InstancePre<StoreData>, Box<[u8]>),
    Rule(InstancePre<StoreData>, Box<[u8]>),
}

impl Engine {
    /// Checks and compiles `wasm`, or reads the compiled module from the cache. Modules with more
    /// than `max_bytes` are refused.
    pub fn load(&self, wasm: &[u8], max_bytes: usize) -> Result<Module, ModuleError> {
        if wasm.len() > max_bytes {
            return Err(ModuleError::TooLarge {
                size: wasm.len(),
                limit: max_bytes,
            });
        }
        check_header(wasm)?;
        let kind = Kind::of(wasm);
        let wasi = check_imports(wasm, kind)?;
        let id = ModuleId(Sha256::digest(wasm).into());
        // Compiling an interpreter takes seconds, so all its scripts share its native code.
        let (code, script) = script::split_script(wasm);
        let component = if code.len() == wasm.len() {
            self.compile(id, code)
        } else {
            self.compile_interpreter(ModuleId(Sha256::digest(code).into()), code)
        }?;
        check_resources(&component)?;
        let pre = link(self.linker(kind), &component, wasi)?;
        let wrong_types = |error| ModuleError::WrongStoredTypes(explain(&error));
        let pre = match kind {
            Kind::Stored => Pre::Stored(pre.map_err(wrong_types)?, script.into()),
            Kind::Rule => Pre::Rule(pre.map_err(wrong_types)?, script.into()),
            Kind::Memory => {
                check_exports(&component)?;
                let pre = pre.and_then(FsmPre::new);
                Pre::Memory(pre.map_err(|error| ModuleError::WrongTypes(explain(&error)))?)
            }
        };
        let around = Surroundings {
            module: id,
            messages: self.messages().clone(),
            debug_info: Arc::new(DebugInfo::of(code)),
            wasi,
            ..Surroundings::default()
        };
        let description = describe(&pre, &around)?;
        if kind != Kind::Rule {
            check_description(&description)?;
            if !script.is_empty() && !description.has_script() {
                return Err(ModuleError::BadDescription(
                    "it has a script, so it must list the protocol rkv:script@1",
                ));
            }
        }
        let shared = Arc::new(Shared {
            size: wasm.len(),
            description,
            reports_changes: refusal::reports_changes(wasm),
            source_hash: script::source_hash(wasm),
            pre,
        });
        Ok(Module { shared, around })
    }

    /// Like [`Self::load`], for a module that no node has compiled yet. Such a module cannot end this process.
    pub fn load_upload(&self, wasm: &[u8], max_bytes: usize) -> Result<Module, ModuleError> {
        let mut wary = self.clone();
        wary.is_wary = true;
        wary.load(wasm, max_bytes)
    }
}

impl Module {
    /// The same module, logging to `messages`.
    #[must_use]
    pub fn logging_to(&self, messages: &crate::Messages) -> Self {
        let mut module = self.clone();
        module.around.messages = messages.clone();
        module
    }

    /// The hash of the sources, if `rkv` has recorded one in the module.
    pub fn source_hash(&self) -> Option<[u8; 32]> {
        self.shared.source_hash
    }

    /// The log that the module's instances write to.
    pub fn messages(&self) -> &crate::Messages {
        &self.around.messages
    }

    /// Adds a warning of the host to that log.
    pub fn warn(&self, message: &str) {
        Output::new(self.id(), self.messages().clone()).log(WARN, message);
    }

    /// The same module, whose random bytes come from this secret of its machine.
    #[must_use]
    pub fn with_secret(mut self, secret: Secret) -> Self {
        self.around.secret = secret;
        self
    }

    /// The same module, whose instances get these settings as their environment.
    #[must_use]
    pub fn with_settings(mut self, settings: &Settings) -> Self {
        self.around.settings = Arc::new(settings.clone());
        self
    }

    /// The settings of the instances.
    pub fn settings(&self) -> &Settings {
        &self.around.settings
    }

    /// Whether the module is a store beside which rules can run.
    pub fn takes_rules(&self) -> bool {
        self.shared.reports_changes && self.description().speaks(rkv_kv_api::PROTOCOL)
    }

    /// Whether a node of 0.4.0 cannot load the module.
    pub fn needs_log_version_13(&self) -> bool {
        self.shared.reports_changes || self.description().is_rule()
    }

    /// Whether the module imports anything of WASI.
    pub fn uses_wasi(&self) -> bool {
        self.around.wasi != Need::Nothing
    }

    /// The sha256 of the module's bytes.
    pub fn id(&self) -> ModuleId {
        self.around.module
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
            Pre::Memory(pre) => Ok(Instance::new(pre, &self.around, limits)?),
            Pre::Stored(..) => Err(Fault::Node("it is a stored machine".to_owned())),
            Pre::Rule(..) => Err(Fault::Node(
                "it is a rule: add it with `rkv rule add`".to_owned(),
            )),
        }
    }

    /// Creates an instance of a stored machine. Needs the same stack as `instantiate`.
    pub fn instantiate_stored(&self, limits: &Limits) -> Result<StoredInstance, Halt> {
        let Pre::Stored(pre, script) = &self.shared.pre else {
            return Err(Halt::Node("it is a memory machine".to_owned()));
        };
        let instance = StoredInstance::new(pre, script, &self.around, limits);
        Ok(instance.map_err(Fault::from)?)
    }

    /// Creates an instance of a rule, which has yet to be started. Needs the same stack as `instantiate`.
    pub fn instantiate_rule(&self) -> Result<RuleInstance, Halt> {
        let Pre::Rule(pre, script) = &self.shared.pre else {
            return Err(Halt::Node("it is a state machine".to_owned()));
        };
        Ok(RuleInstance::new(pre, script, &self.around).map_err(Fault::from)?)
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
            .field("id", &self.around.module)
            .field("description", &self.shared.description)
            .finish_non_exhaustive()
    }
}

/// Resolves the imports. The inner error is about an import of rkv's own interfaces.
fn link(
    linker: &Linker<StoreData>,
    component: &Component,
    wasi: Need,
) -> Result<wasmtime::Result<InstancePre<StoreData>>, ModuleError> {
    if wasi == Need::Nothing {
        return Ok(linker.instantiate_pre(component));
    }
    let wrong = |error| ModuleError::WrongWasi(explain(&error));
    let mut linker = linker.clone();
    wasi::add_imports(&mut linker, component).map_err(wrong)?;
    match linker.instantiate_pre(component) {
        Err(error) if error.to_string().contains("`wasi:") => Err(wrong(error)),
        linked => Ok(linked),
    }
}

/// Calls `describe` on a temporary instance with the default limits.
fn describe(pre: &Pre, around: &Surroundings) -> Result<Description, ModuleError> {
    let failed = |error, wrong_types: fn(String) -> ModuleError| match error {
        StartError::Fault(fault) => fault.into(),
        StartError::WrongTypes(error) => wrong_types(explain(&error)),
    };
    let described = with_guest_stack(|| match pre {
        Pre::Memory(pre) => {
            let instance = Instance::new(pre, around, &Limits::DEFAULT);
            let mut instance = instance.map_err(|error| failed(error, ModuleError::WrongTypes))?;
            Ok(instance.describe()?)
        }
        Pre::Rule(pre, script) => {
            let instance = RuleInstance::new(pre, script, around);
            instance.map_err(|error| failed(error, ModuleError::WrongStoredTypes))?;
            Ok(Description {
                name: "rule".to_owned(),
                version: String::new(),
                schema: 0,
                reads_schemas: Vec::new(),
                protocols: vec![Description::RULE.to_owned()],
                stored: false,
            })
        }
        Pre::Stored(pre, script) => {
            let instance = StoredInstance::new(pre, script, around, &Limits::DEFAULT);
            let mut instance =
                instance.map_err(|error| failed(error, ModuleError::WrongStoredTypes))?;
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
