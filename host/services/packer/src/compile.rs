//! Compiles a script to bytecode. QuickJS asks for each import while it compiles a module.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use rkv_script::{PACKAGE_PREFIX, Program, RUNTIME, SDK_PREFIX, explain};
use rquickjs::loader::{ImportAttributes, Loader, Resolver};
use rquickjs::{Context, Ctx, Error, Module, Runtime, WriteOptions};

use crate::globals::{self, Assumed};
use crate::npm::{self, BUNDLE, Bundle, Packages};
use crate::scan::{Scan, place};
use crate::{source, strip};

/// Also ends a chain of imports through a link to a parent folder.
const MAX_MODULES: usize = 1_000;

/// An installation of packages changes one of these files.
const MANIFESTS: [&str; 2] = ["package.json", "node_modules/.package-lock.json"];

const MAX_WARNINGS: usize = 20;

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
    packages: Packages,
    /// Empty until all files of the author were read.
    pub(crate) bundle: Bundle,
    pub(crate) assumed: Vec<Assumed>,
    /// The first error. QuickJS would wrap its message once for each importing module.
    error: Option<String>,
}

#[derive(Clone)]
struct Compiler(Rc<RefCell<Compiled>>);

impl Compiled {
    /// Compiles the files of the author. [`Self::add_packages`] completes the script.
    pub(crate) fn of(path: &Path) -> Self {
        let entry = path
            .file_name()
            .unwrap_or_default()
            .to_string_lossy()
            .into_owned();
        let compiled = Self {
            folder: path.parent().unwrap_or(path).to_owned(),
            entry: entry.clone(),
            files: vec![path.to_owned()],
            ..Self::default()
        };
        compiled.compile(&[RUNTIME.to_owned(), entry])
    }

    pub(crate) fn add_packages(mut self) -> Result<Self, String> {
        self.error.take().map_or(Ok(()), Err)?;
        self.bundle = self.packages.bundle(&self.absolute_folder())?;
        self.assumed.append(&mut self.bundle.assumed);
        let names = Vec::from_iter(
            self.bundle
                .modules
                .keys()
                .filter(|key| *key != BUNDLE)
                .cloned(),
        );
        Ok(if names.is_empty() {
            self
        } else {
            self.compile(&names)
        })
    }

    /// The warnings about the globals that the engine lacks. The program must be loaded.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let missing = self
            .assumed
            .iter()
            .filter(|global| !rkv_script::has_global(&global.name));
        missing.take(MAX_WARNINGS).map(Assumed::warning).collect()
    }

    fn absolute_folder(&self) -> PathBuf {
        let folder = self.folder.join(".");
        folder.canonicalize().unwrap_or(folder)
    }

    /// Notes the packages and the globals that a file of the author uses.
    fn scan(&mut self, name: &str, javascript: &str) {
        let Scan {
            imports, globals, ..
        } = Scan::of(javascript);
        for import in imports
            .into_iter()
            .filter(|import| npm::is_package(&import.specifier))
        {
            self.packages
                .add(place(name, javascript, import.offset), import);
        }
        let assumed = globals::assumed(&Vec::from_iter(&globals));
        self.assumed.extend(assumed.into_iter().map(|it| Assumed {
            user: place(name, javascript, it.offset),
            name: it.name.clone(),
        }));
    }

    fn compile(self, names: &[String]) -> Self {
        let compiler = Compiler(Rc::new(RefCell::new(self)));
        let run = || {
            let runtime = Runtime::new()?;
            runtime.set_max_stack_size(STACK_BYTES);
            runtime.set_loader(compiler.clone(), compiler.clone());
            Context::full(&runtime)?.with(|context| {
                names
                    .iter()
                    .try_for_each(|name| compiler.clone().load(&context, name, None).map(drop))
            })
        };
        if let Err(error) = run() {
            compiler.fail(error.to_string());
        }
        compiler.0.take()
    }

    /// The program is never freed.
    pub(crate) fn take_program(&mut self) -> Result<&'static Program<'static>, String> {
        if let Some(error) = self.error.take() {
            return Err(self.bundle.explain(error));
        }
        let modules = std::mem::take(&mut self.modules).into_iter();
        Ok(Box::leak(Box::new(Program {
            entry: self.entry.clone(),
            modules: modules
                .map(|(name, bytecode)| (name, &*bytecode.leak()))
                .collect(),
            imports: std::mem::take(&mut self.imports),
        })))
    }
}

impl Compiler {
    fn fail(&self, message: String) -> Error {
        self.0.borrow_mut().error.get_or_insert(message);
        Error::new_loading("")
    }

    fn javascript(&self, name: &str) -> Result<String, String> {
        let mut compiled = self.0.borrow_mut();
        if name.starts_with(PACKAGE_PREFIX) {
            // QuickJS does not look at the exports before it runs a module, so an empty one can stand in.
            return Ok(compiled
                .bundle
                .modules
                .get(name)
                .cloned()
                .unwrap_or_default());
        }
        compiled.count += 1;
        if compiled.count > MAX_MODULES {
            return Err(format!(
                "the script imports more than {MAX_MODULES} files: join some of them, or make them an npm package"
            ));
        }
        let text = source::read(&compiled.folder, name)?;
        if name.ends_with(".json") {
            return Ok(strip::json_module(&text));
        }
        let mut javascript = strip::to_javascript(name, &text)?;
        if !name.starts_with(SDK_PREFIX) {
            compiled.packages.read_comments(&text);
            compiled.scan(name, &javascript);
            javascript += &globals::imports_for(&javascript);
        }
        Ok(javascript)
    }

    fn find(&self, base: &str, specifier: &str) -> Result<String, String> {
        let mut compiled = self.0.borrow_mut();
        let candidates = match specifier {
            BUNDLE if base.starts_with(PACKAGE_PREFIX) => vec![BUNDLE.to_owned()],
            _ if npm::is_package(specifier) && !base.starts_with(PACKAGE_PREFIX) => {
                let folder = compiled.absolute_folder();
                compiled.files.extend(
                    folder
                        .ancestors()
                        .flat_map(|ancestor| MANIFESTS.map(|name| ancestor.join(name))),
                );
                vec![npm::module_of(specifier)]
            }
            _ => source::candidates(base, specifier)?,
        };
        for name in candidates {
            let path = compiled.folder.join(&name);
            let is_own = name.starts_with(SDK_PREFIX) || name.starts_with(PACKAGE_PREFIX);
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
