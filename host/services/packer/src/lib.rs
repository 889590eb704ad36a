//! Makes a module of a service in TypeScript, and runs its tests. Needs no Rust compiler, and Node only for npm packages.
//!
//! ```text
//! files --strip--> JavaScript --QuickJS--> bytecode, whose top level is tried
//! npm packages --esbuild--> one more JavaScript module
//! interpreter + bytecode = module
//! ```

mod compile;
mod globals;
mod npm;
mod scan;
mod source;
mod strip;

use std::cell::Cell;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::{Duration, Instant};

use rkv_script::{Export, Program};
use rquickjs::Runtime;

use compile::Compiled;

/// The declarations of the SDK, for editors and `tsc`.
pub const DECLARATIONS: &str = include_str!("../../../../fsm-guest/script/sdk/rkv.d.ts");

/// The component that each module of a script begins with. Empty if clang was missing.
pub const INTERPRETER: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/interpreter.wasm"));

const SERVICE_SECTION: &str = "rkv:script";
const RULE_SECTION: &str = "rkv:rule";

/// Each instance of the module loads all bytecode.
const MAX_PROGRAM_BYTES: usize = 8 << 20;

/// The limits for the top level of a script, and for each test. On a node, fuel and memory are the limits.
const TIME_LIMIT: Duration = Duration::from_secs(30);
const MEMORY_BYTES: usize = 1 << 30;

/// The parser recurses for each level of nesting.
const STACK_BYTES: usize = 256 << 20;

/// Whether a file is TypeScript or JavaScript, by its name.
pub fn is_script(path: &Path) -> bool {
    path.extension().is_some_and(|extension| {
        ["ts", "mts", "js", "mjs"]
            .iter()
            .any(|own| extension == *own)
    })
}

/// Builds the module for a script and the files that it imports.
///
/// # Errors
/// A message that begins with the author's file and line, if the error has any.
pub fn pack(entry: &Path) -> Result<Vec<u8>, String> {
    pack_with_warnings(entry).map(|it| it.0)
}

/// Like [`pack`], and also returns a warning for each global that the script uses and a service lacks.
///
/// # Errors
/// As [`pack`].
pub fn pack_with_warnings(entry: &Path) -> Result<(Vec<u8>, Vec<String>), String> {
    if INTERPRETER.is_empty() {
        return Err("this rkv was built without clang, so it cannot build services in TypeScript: use a released rkv, or install \
                    clang and build rkv again"
            .to_owned());
    }
    let (section, script, warnings) = on_own_thread(|| {
        let mut compiled = Compiled::of(entry).add_packages()?;
        let program = compiled.take_program()?;
        let export = rkv_script::load_module(program, limits(Rc::new(Cell::new(Instant::now()))))
            .map_err(|error| compiled.bundle.explain(name_limit(error)))?;
        let section = match export {
            Export::Service(_) => SERVICE_SECTION,
            Export::Rule => RULE_SECTION,
        };
        Ok((section, program.encode(), compiled.warnings()))
    })?;
    if script.len() > MAX_PROGRAM_BYTES {
        let bytes = script.len();
        return Err(format!(
            "the compiled script has {bytes} bytes, more than {MAX_PROGRAM_BYTES}: import less, or move data into a table"
        ));
    }
    let content = sized(&[&sized(section.as_bytes())[..], &script].concat());
    Ok(([INTERPRETER, &[0], &content].concat(), warnings))
}

/// Runs the tests in a file. Calls `report` with the name of each test, and the reason if the test has failed. Returns the
/// warnings of [`pack_with_warnings`].
///
/// # Errors
/// If the file cannot be loaded.
pub fn test(
    file: &Path,
    mut report: impl FnMut(&str, Option<String>) + Send,
) -> Result<Vec<String>, String> {
    on_own_thread(|| {
        let started = Rc::new(Cell::new(Instant::now()));
        let mut compiled = Compiled::of(file).add_packages()?;
        let done = rkv_script::run_tests(
            compiled.take_program()?,
            limits(Rc::clone(&started)),
            |name, failure| {
                report(name, failure.map(name_limit));
                started.set(Instant::now());
            },
        );
        done.map_err(|error| compiled.bundle.explain(name_limit(error)))?;
        Ok(compiled.warnings())
    })
}

/// Compiles a script for [`rkv_script::load_service`]. The program is never freed.
///
/// # Errors
/// As [`pack`].
pub fn program_of(entry: &Path) -> Result<&'static Program<'static>, String> {
    Compiled::of(entry).add_packages()?.take_program()
}

/// The files on which a script depends, including the missing ones that its imports could mean.
pub fn files_of(entry: &Path) -> Vec<PathBuf> {
    on_own_thread(|| Ok(Compiled::of(entry).files)).unwrap_or_else(|_| vec![entry.to_owned()])
}

fn limits(started: Rc<Cell<Instant>>) -> impl FnOnce(&Runtime) {
    |runtime| {
        runtime.set_memory_limit(MEMORY_BYTES);
        runtime.set_interrupt_handler(Some(Box::new(move || started.get().elapsed() > TIME_LIMIT)));
    }
}

fn name_limit(message: String) -> String {
    message.replace(
        "InternalError: interrupted",
        &format!(
            "stopped after {} s: is there an endless loop?",
            TIME_LIMIT.as_secs()
        ),
    )
}

/// A thread can load only one program.
fn on_own_thread<T: Send>(work: impl FnOnce() -> Result<T, String> + Send) -> Result<T, String> {
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new()
            .stack_size(STACK_BYTES)
            .spawn_scoped(scope, work);
        let thread = thread.map_err(|error| format!("cannot start a thread: {error}"))?;
        thread
            .join()
            .unwrap_or_else(|_| Err("the script has caused the panic above".to_owned()))
    })
}

/// The bytes after their number in LEB128, as in a section of WebAssembly.
fn sized(bytes: &[u8]) -> Vec<u8> {
    let (mut result, mut rest) = (Vec::new(), bytes.len());
    while rest >= 0x80 {
        result.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    result.push(rest as u8);
    [&result, bytes].concat()
}
