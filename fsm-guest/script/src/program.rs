//! The script of a module: JavaScript modules as bytecode of QuickJS.

use std::collections::BTreeMap;

use rquickjs::loader::{ImportAttributes, Loader, Resolver};
use rquickjs::{Ctx, Error, Module};
use serde::{Deserialize, Serialize};

/// The start of the names of the SDK's modules.
pub const SDK_PREFIX: &str = "rkv:";

/// The start of the names of the modules with npm packages. `sdk/freeze.ts` has it too.
pub const PACKAGE_PREFIX: &str = "npm:";

/// The module of the SDK that runs before any other.
pub const RUNTIME: &str = "rkv:runtime.ts";

/// A compiled script. Only the build of `rkv` that has written a program reads it, so the format needs no version.
#[derive(Debug, Serialize, Deserialize)]
pub struct Program<'a> {
    /// The name of the author's first module.
    pub entry: String,
    /// The bytecode of each module, by its name.
    #[serde(borrow)]
    pub modules: BTreeMap<String, &'a [u8]>,
    /// The module that an import means, by the importing module and the specifier.
    pub imports: BTreeMap<(String, String), String>,
}

impl Program<'_> {
    /// The content of the module's custom section.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        postcard::to_stdvec(self).expect("a program has only strings, bytes and maps")
    }
}

impl Resolver for &'static Program<'static> {
    fn resolve<'js>(
        &mut self,
        _: &Ctx<'js>,
        base: &str,
        name: &str,
        _: Option<ImportAttributes<'js>>,
    ) -> rquickjs::Result<String> {
        let found = self.imports.get(&(base.to_owned(), name.to_owned()));
        let advice = "use an `import` statement at the top of the file";
        found
            .cloned()
            .ok_or_else(|| Error::new_resolving_message(base, name, advice))
    }
}

impl Loader for &'static Program<'static> {
    fn load<'js>(
        &mut self,
        context: &Ctx<'js>,
        name: &str,
        _: Option<ImportAttributes<'js>>,
    ) -> rquickjs::Result<Module<'js>> {
        let bytecode = self
            .modules
            .get(name)
            .ok_or_else(|| Error::new_loading(name))?;
        #[expect(unsafe_code, reason = "QuickJS does not validate bytecode")]
        // SAFETY: Natively, the bytecode was written by this process, and it is never freed. In a module it was written by the
        // `rkv` that embeds this engine, and other bytes can only damage the module's own sandbox.
        unsafe {
            Module::load(context.clone(), bytecode)
        }
    }
}
