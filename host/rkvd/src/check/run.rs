//! The steps of `rkvd fsm check`.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::time::Instant;

use super::baseline::Baseline;
use super::compare::Scenario;
use super::history::{Entry, commands_for, history, speaks_kv};
use super::text::{BadLine, parse_lines};
use super::{last_calls, report, samples, store};
use fastrand::Rng;
use rkv_state::{Rules, Sandbox};
use rkv_types::Limits;
use rkv_wasm::{EngineError, MAX_MODULE_BYTES, Module, ModuleError, with_guest_stack};

/// Limits of a module during a check. The fuel is that of a new cluster. The memory is less,
/// because tests that fill it are repeated.
pub const LIMITS: Limits = Limits {
    memory_bytes: 256 << 20,
    ..Limits::DEFAULT
};

/// Size limit of a file with commands.
const MAX_ENTRIES_BYTES: usize = 8 << 20;

/// Options of `rkvd fsm check`.
#[derive(Debug, Clone, clap::Args)]
pub struct Options {
    /// The module, a WebAssembly component or a core module
    #[arg(value_name = "FILE")]
    pub module: PathBuf,

    /// File with commands for the module, one per line. A line `hex:00ff` has the bytes 00 and ff
    #[arg(long, value_name = "FILE")]
    pub entries: Option<PathBuf>,

    /// Number of commands to generate in addition: variations of those given, commands of rkv:kv@2
    /// if the module supports it, and random bytes
    #[arg(long, value_name = "N", default_value_t = 1000, value_parser = clap::value_parser!(u32).range(..=100_000))]
    pub count: u32,

    /// Seed for the generated commands, the batches and all other random choices
    #[arg(long, value_name = "N", default_value_t = 1)]
    pub seed: u64,

    /// Only warn of a function of a service that throws a ReferenceError and never succeeds
    #[arg(long)]
    pub allow_exceptions: bool,
}

/// Result of a check.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Verdict {
    /// No problem was found.
    Good,
    /// At least one problem was found and printed.
    Bad,
}

/// Why the module could not be checked. It may be valid.
#[derive(Debug, thiserror::Error)]
pub enum CheckError {
    /// A file cannot be read.
    #[error("cannot read {path}: {source}")]
    Read {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// A line of the file with commands is invalid.
    #[error("{path}: {source}")]
    Line {
        /// The file.
        path: PathBuf,
        /// The line.
        source: BadLine,
    },
    /// The file with commands is too large.
    #[error("{path} is larger than {MAX_ENTRIES_BYTES} bytes")]
    TooManyEntries {
        /// The file.
        path: PathBuf,
    },
    /// The WebAssembly engine does not work on this machine.
    #[error(transparent)]
    Engine(#[from] EngineError),
    /// This machine cannot load the module.
    #[error(transparent)]
    Node(ModuleError),
    /// No thread with a large enough stack can be started.
    #[error("cannot run the module: {0}")]
    Thread(io::Error),
    /// The output cannot be written.
    #[error("cannot print the results: {0}")]
    Print(#[from] io::Error),
}

/// Checks a module and prints the results.
///
/// # Errors
/// If the module could not be checked.
pub fn run(options: &Options, out: &mut (impl Write + Send)) -> Result<Verdict, CheckError> {
    let mut examples = match &options.entries {
        Some(path) => read_entries(path)?,
        None => Vec::new(),
    };
    let started = Instant::now();
    let module = match load(&options.module)? {
        Ok(module) => module,
        Err(error) => {
            report::refused(&error, out)?;
            return Ok(Verdict::Bad);
        }
    };
    report::module(&module, started.elapsed(), out)?;

    let mut rng = Rng::with_seed(options.seed);
    let given = examples.len();
    // Only valid calls reach the functions of a service.
    let schema = match module.description().speaks(rkv_schema::PROTOCOL) {
        true => {
            with_guest_stack(|| super::stored::schema_of(&module)).map_err(CheckError::Thread)?
        }
        false => None,
    };
    if let Some(schema) = &schema {
        examples.extend(samples::calls(schema, &mut rng));
    }
    let generated = commands_for(
        module.description(),
        &examples,
        options.count as usize,
        &mut rng,
    );
    report::sources(options, &module, (given, examples.len() - given), out)?;
    let commands = examples.into_iter().chain(generated).collect();
    let entries = history(commands, &mut rng);
    let steps = || {
        let verdict = compare(&module, &entries, schema.as_ref(), options, out)?;
        if !speaks_kv(module.description()) {
            return Ok(verdict);
        }
        let now = entries.first().map(|it| it.context).unwrap_or_default();
        Ok(verdict.max(store::check(&super::stored::setup_of(&module), now, out)?))
    };
    let verdict = with_guest_stack(steps).map_err(CheckError::Thread)?;
    report::cause_of_trap(&module, out)?;
    verdict
}

fn compare(
    module: &Module,
    entries: &[Entry],
    schema: Option<&serde_json::Value>,
    options: &Options,
    out: &mut impl Write,
) -> Result<Verdict, CheckError> {
    if module.description().stored {
        return Ok(super::stored::check(module, entries, schema, options, out)?);
    }
    let baseline = match Baseline::run(module, &LIMITS, entries) {
        Ok(baseline) => baseline,
        Err(finding) => {
            report::step("applied one at a time", &Err(finding), out)?;
            return Ok(Verdict::Bad);
        }
    };
    report::baseline(&baseline, entries, out)?;
    let mut verdict = Verdict::Good;
    for scenario in Scenario::ALL {
        let compared = baseline.compare(scenario, options.seed);
        report::step(scenario, &compared, out)?;
        if compared.is_err() {
            if scenario == Scenario::Restarts {
                report::advise_on_generators(module, out)?;
            }
            verdict = Verdict::Bad;
        }
    }
    // A failed scenario has already reported a snapshot that cannot be restored.
    if !speaks_kv(module.description())
        && let Ok(replica) = baseline.restored()
    {
        let now = baseline.entries.last().map(|it| it.context);
        let state = Box::new(replica.into_state());
        let sandbox = Sandbox::new(state, Rules::NEWEST, now.unwrap_or_default());
        verdict = verdict.max(last_calls::check(sandbox, entries, out)?);
    }
    Ok(verdict)
}

fn read_entries(path: &Path) -> Result<Vec<Vec<u8>>, CheckError> {
    let bytes = read(path, MAX_ENTRIES_BYTES)?;
    let path = || path.to_owned();
    if bytes.len() > MAX_ENTRIES_BYTES {
        return Err(CheckError::TooManyEntries { path: path() });
    }
    parse_lines(&bytes).map_err(|source| CheckError::Line {
        path: path(),
        source,
    })
}

/// Loads the module as an upload would. The inner error is the reason why an upload would be refused.
fn load(path: &Path) -> Result<Result<Module, String>, CheckError> {
    let mut wasm = read(path, MAX_MODULE_BYTES)?;
    if wasm.len() <= MAX_MODULE_BYTES && rkv_guest_build::is_core_module(&wasm) {
        wasm = match rkv_guest_build::wrap(&wasm) {
            Ok(component) => component,
            Err(reason) => {
                let reason = format!("a core module that cannot be made a component: {reason}");
                return Ok(Err(reason));
            }
        };
    }
    let loaded = super::cache::engine()?.load(&wasm, MAX_MODULE_BYTES);
    let refusal = match (loaded, fs::metadata(path)) {
        (Ok(module), _) => return Ok(Ok(module)),
        (Err(error @ ModuleError::Node(_)), _) => return Err(CheckError::Node(error)),
        // The size in the error is that of the part that was read.
        (Err(ModuleError::TooLarge { limit, size }), Ok(file)) => {
            let in_file = usize::try_from(file.len()).unwrap_or(usize::MAX);
            ModuleError::TooLarge {
                limit,
                size: size.max(in_file),
            }
        }
        (Err(error), _) => error,
    };
    Ok(Err(refusal.to_string()))
}

/// Reads a file up to one byte more than `max_bytes`, which shows that it is too large.
fn read(path: &Path, max_bytes: usize) -> Result<Vec<u8>, CheckError> {
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|file| file.take(max_bytes as u64 + 1).read_to_end(&mut bytes))
        .map_err(|source| CheckError::Read {
            path: path.to_owned(),
            source,
        })?;
    Ok(bytes)
}
