//! `rkvd fsm test`: runs files of calls and expected answers against a module.

use std::io::Write;
use std::path::PathBuf;
use std::process::ExitCode;

use rkv_trial::calls_file::{self, Subject};
use rkv_wasm::{MAX_MODULE_BYTES, with_guest_stack};

use super::{CheckError, MAX_ENTRIES_BYTES, cache, load, read};

/// Options of `rkvd fsm test`.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct TestOptions {
    /// The module or rule, a WebAssembly component or a core module
    #[arg(value_name = "MODULE")]
    module: PathBuf,
    /// Files of calls. Each begins with an empty state
    #[arg(value_name = "FILE", required = true)]
    files: Vec<PathBuf>,
}

/// Prints a line for each file, and the cause of each failure.
///
/// # Errors
/// If the module or a file cannot be read.
pub(crate) fn test(options: &TestOptions, out: &mut impl Write) -> Result<ExitCode, CheckError> {
    let mut texts = Vec::new();
    for path in options.files.iter().cloned() {
        let bytes = read(&path, MAX_ENTRIES_BYTES)?;
        if bytes.len() > MAX_ENTRIES_BYTES {
            return Err(CheckError::TooManyEntries { path });
        }
        texts.push(String::from_utf8(bytes).map_err(|_| CheckError::NotText { path })?);
    }
    let module = match load(&options.module)? {
        Ok(module) => module,
        Err(error) => {
            writeln!(out, "FAILED  accepted as a module\n        {error}")?;
            return Ok(ExitCode::FAILURE);
        }
    };
    let engine = cache::engine()?;
    let store = module
        .description()
        .is_rule()
        .then(|| engine.load(rkv_bundled::KV, MAX_MODULE_BYTES));
    let store = store.transpose().map_err(CheckError::Node)?;
    let (subject, mut code) = (
        Subject {
            module: &module,
            store: store.as_ref(),
        },
        ExitCode::SUCCESS,
    );
    for (path, text) in options.files.iter().zip(&texts) {
        match with_guest_stack(|| calls_file::run(subject, text)).map_err(CheckError::Thread)? {
            Ok(1) => writeln!(out, "ok      {}: 1 call", path.display())?,
            Ok(calls) => writeln!(out, "ok      {}: {calls} calls", path.display())?,
            Err(miss) => {
                code = ExitCode::FAILURE;
                writeln!(
                    out,
                    "FAILED  {}, {}",
                    path.display(),
                    miss.to_string().replace('\n', "\n        ")
                )?;
            }
        }
    }
    Ok(code)
}
