//! Compiles a script to bytecode. QuickJS asks for each import while it compiles a module.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use rkv_script::{Program, RUNTIME, SDK_PREFIX, explain};
use rquickjs::loader::{ImportAttributes, Loader, Resolver};
use rquickjs::{Context, Ctx, Error, Module, Runtime, WriteOptions};

use crate::{source, strip};

/// Also ends a chain of imports through a link to a parent folder.
const MAX_MODULES: usize = 1_000;

const STACK_BYTES: usize = 8 << 20;

#[derive(Debug, Default)]
pub(crate) struct Compiled {
    folder: PathBuf,
    entry: String,
    modules: BTreeMap<String, Vec<u8>>,
    imports: BTreeMap<(String, String), String>,
    /// The number of modules that were begun.
    count: usize,
    /// The files that were read or looked for.
    pub(crate) files: Vec<PathBuf>,
    /// The first error. QuickJS would wrap its message once for each importing module.
    error: Option<String>,
}

#[derive(Clone)]
struct Compiler(Rc<RefCell<Compiled>>);

impl Compiled {
    pub(crate) fn of(path: &Path) -> Self {
        let entry = path
            .file_name()
            .unwrap_or_default()
            .to_string_lossy()
            .into_owned();
        let compiler = Compiler(Rc::new(RefCell::new(Self {
            folder: path.parent().unwrap_or(path).to_owned(),
            entry: entry.clone(),
            files: vec![path.to_owned()],
            ..Self::default()
        })));
        let run = || {
            let runtime = Runtime::new()?;
            runtime.set_max_stack_size(STACK_BYTES);
            runtime.set_loader(compiler.clone(), compiler.clone());
            Context::full(&runtime)?.with(|context| {
                [RUNTIME, &entry]
                    .iter()
                    .try_for_each(|name| compiler.clone().load(&context, name, None).map(drop))
            })
        };
        if let Err(error) = run() {
            compiler.fail(error.to_string());
        }
        compiler.0.take()
    }

    pub(crate) fn into_program(self) -> Result<Program<'static>, String> {
        let modules = self
            .modules
            .into_iter()
            .map(|(name, bytecode)| (name, &*bytecode.leak()));
        let program = Program {
            entry: self.entry,
            modules: modules.collect(),
            imports: self.imports,
        };
        self.error.map_or(Ok(program), Err)
    }
}

impl Compiler {
    fn fail(&self, message: String) -> Error {
        self.0.borrow_mut().error.get_or_insert(message);
        Error::new_loading("")
    }

    fn javascript(&self, name: &str) -> Result<String, String> {
        let mut compiled = self.0.borrow_mut();
        compiled.count += 1;
        if compiled.count > MAX_MODULES {
            return Err(format!(
                "the script imports more than {MAX_MODULES} files: pass a bundle"
            ));
        }
        let text = source::read(&compiled.folder, name)?;
        match name.ends_with(".json") {
            true => Ok(strip::json_module(&text)),
            false => strip::to_javascript(name, &text),
        }
    }

    fn find(&self, base: &str, specifier: &str) -> Result<String, String> {
        let mut compiled = self.0.borrow_mut();
        for name in source::candidates(base, specifier)? {
            let path = compiled.folder.join(&name);
            let is_own = name.starts_with(SDK_PREFIX);
            compiled.files.extend((!is_own).then(|| path.clone()));
            if is_own || path.is_file() {
                compiled
                    .imports
                    .insert((base.to_owned(), specifier.to_owned()), name.clone());
                return Ok(name);
            }
        }
        Err(format!(
            "cannot import {specifier:?}: there is no such file"
        ))
    }
}

impl Resolver for Compiler {
    fn resolve<'js>(
        &mut self,
        _: &Ctx<'js>,
        base: &str,
        name: &str,
        _: Option<ImportAttributes<'js>>,
    ) -> rquickjs::Result<String> {
        self.find(base, name)
            .map_err(|reason| self.fail(format!("{base}: {reason}")))
    }
}

impl Loader for Compiler {
    fn load<'js>(
        &mut self,
        context: &Ctx<'js>,
        name: &str,
        _: Option<ImportAttributes<'js>>,
    ) -> rquickjs::Result<Module<'js>> {
        let text = self
            .javascript(name)
            .map_err(|message| self.fail(message))?;
        let module = Module::declare(context.clone(), name, text)
            .map_err(|error| self.fail(explain(context, &error)))?;
        let bytecode = module.write(WriteOptions {
            strip_source: true,
            ..WriteOptions::default()
        })?;
        self.0
            .borrow_mut()
            .modules
            .insert(name.to_owned(), bytecode);
        Ok(module)
    }
}
