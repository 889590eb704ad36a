//! `rkvd fsm check`: reads a module and its commands, and prints the check of `rkv-trial`.

pub(crate) mod cache;
pub(crate) mod calls;

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use rkv_trial::check::{self, BadLine, Check, Style, Subject, parse_lines};
use rkv_types::Limits;
use rkv_wasm::{EngineError, MAX_MODULE_BYTES, Module, ModuleError, with_guest_stack};

/// The limits of a new cluster, with less memory.
const LIMITS: Limits = Limits {
    memory_bytes: check::MAX_BYTES,
    ..Limits::DEFAULT
};

/// Size limit of a file with commands.
const MAX_ENTRIES_BYTES: usize = 8 << 20;

/// Options of `rkvd fsm check`.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Options {
    /// The module, a WebAssembly component or a core module
    #[arg(value_name = "FILE")]
    pub(crate) module: PathBuf,

    /// File with commands for the module, one per line. A line `hex:00ff` has the bytes 00 and ff
    #[arg(long, value_name = "FILE")]
    pub(crate) entries: Option<PathBuf>,

    /// Number of commands to generate in addition: variations of those given, commands of rkv:kv@2
    /// if the module supports it, and random bytes
    #[arg(long, value_name = "N", default_value_t = 1000, value_parser = clap::value_parser!(u32).range(..=100_000))]
    pub(crate) count: u32,

    /// Seed for the generated commands, the batches and all other random choices
    #[arg(long, value_name = "N", default_value_t = 1)]
    pub(crate) seed: u64,

    /// Only warn of a function of a service that throws a ReferenceError and never succeeds
    #[arg(long)]
    pub(crate) allow_exceptions: bool,
}

/// Why the module could not be checked. It may be valid.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CheckError {
    /// A file cannot be read.
    #[error("cannot read {path}: {source}")]
    Read { path: PathBuf, source: io::Error },
    /// A line of the file with commands is invalid.
    #[error("{path}: {source}")]
    Line { path: PathBuf, source: BadLine },
    /// The file with commands is too large.
    #[error("{path} is larger than {MAX_ENTRIES_BYTES} bytes")]
    TooManyEntries { path: PathBuf },
    /// A file of calls has another encoding.
    #[error("{path} is not UTF-8: save it as UTF-8, and write other bytes as `hex:` and digits")]
    NotText { path: PathBuf },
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

/// Checks a module and prints the results. The exit code tells whether a problem was found.
///
/// # Errors
/// If the module could not be checked.
pub(crate) fn run(
    options: &Options,
    out: &mut (impl Write + Send),
) -> Result<ExitCode, CheckError> {
    let examples = match &options.entries {
        Some(path) => read_entries(path)?,
        None => Vec::new(),
    };
    let started = Instant::now();
    let module = match load(&options.module)? {
        Ok(module) => module,
        Err(error) => {
            writeln!(out, "FAILED  accepted as a module\n        {error}")?;
            return Ok(ExitCode::FAILURE);
        }
    };
    describe(&module, started.elapsed(), out)?;
    let (subject, mut printed) = (Subject::new(&module, &LIMITS), Ok(()));
    let check = Check {
        examples,
        count: options.count,
        seed: options.seed,
    };
    let source = options.entries.as_deref().map(Path::to_string_lossy);
    let style = Style {
        source: source.as_deref(),
        allows_exceptions: options.allow_exceptions,
        tries_store: true,
    };
    let mut print = |line: &str| {
        if printed.is_ok() {
            printed = out.write_all(line.as_bytes()).and_then(|()| out.flush());
        }
    };
    let checked = with_guest_stack(|| check::run(&subject, &check, style, &mut print))
        .map_err(CheckError::Thread)?;
    printed?;
    Ok(if checked.failures.is_empty() {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}

fn describe(module: &Module, took: Duration, out: &mut impl Write) -> io::Result<()> {
    let description = module.description();
    let list = |items: &[String]| match items {
        [] => "nothing".to_owned(),
        items => items.join(", "),
    };
    let reads: Vec<String> = (description.reads_schemas.iter())
        .map(u32::to_string)
        .collect();
    writeln!(out, "module  {} {}", description.name, description.version)?;
    writeln!(
        out,
        "schema  {}, reads {}",
        description.schema,
        list(&reads)
    )?;
    writeln!(out, "speaks  {}", list(&description.protocols))?;
    writeln!(out, "sha256  {}", module.id())?;
    let (size, seconds) = (module.size(), took.as_secs_f64());
    writeln!(out, "size    {size} bytes, compiled in {seconds:.2} s")?;
    out.flush()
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
    let loaded = cache::engine()?.load_upload(&wasm, MAX_MODULE_BYTES);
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
