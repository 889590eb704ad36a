//! Compiles an uploaded module in a process of its own first.
//!
//! A few hundred bytes can overflow the stack of the compiler, or make it take all memory. Neither can be caught within a
//! process. The child leaves the native code in the cache, so the node does not compile the module again.

use std::io::{self, Write};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::OnceLock;
use std::time::{Duration, Instant};
use std::{env, fs, thread};

use super::precompiled::PROGRAM;
use super::refusal::ModuleError;

const MAX_TIME: Duration = Duration::from_mins(10);
const POLL: Duration = Duration::from_millis(10);

/// The compiler may use this much memory, and [`MEMORY_PER_BYTE`] more for each byte of the module.
const MEMORY_BYTES: usize = 1 << 30;
const MEMORY_PER_BYTE: usize = 100;

/// Half of what the threads of a node have, so that a module that passes here passes on every node.
pub(super) const STACK_BYTES: usize = 1 << 20;

static ARGUMENTS: OnceLock<&[&str]> = OnceLock::new();

/// Declares that this program calls [`crate::compile_input`] when it is started with `arguments` and, optionally, a
/// folder.
pub fn offer_compiler(arguments: &'static [&'static str]) {
    ARGUMENTS.get_or_init(|| arguments);
}

/// Fails unless the compiler comes to an end on `wasm`, with or without a result.
pub(super) fn pass(wasm: &[u8], cache_dir: Option<&Path>) -> Result<(), ModuleError> {
    let Some(arguments) = ARGUMENTS.get().filter(|_| cfg!(target_os = "linux")) else {
        return Ok(());
    };
    let of_node = |error| ModuleError::Node(format!("cannot run the compiler: {error}"));
    // A chroot may lack `/proc` and `/dev/null`.
    let has_proc = Path::new(PROGRAM).exists();
    let name = env::args_os().next().filter(|_| !has_proc);
    let mut command = Command::new(name.unwrap_or_else(|| PROGRAM.into()));
    command.args(*arguments).args(cache_dir).env_clear();
    // The child prints a few lines at most, so nobody has to read these pipes.
    command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let mut child = command.spawn().map_err(of_node)?;
    let excess = supervise(&mut child, wasm);
    let ended = child.kill().and_then(|()| child.wait());
    match (excess.map_err(of_node)?, ended.map_err(of_node)?) {
        (Some(excess), _) => Err(ModuleError::Overtaxes(excess)),
        (None, status) if status.success() => Ok(()),
        (None, status) if status.code().is_some() => {
            Err(of_node(io::Error::other(status.to_string())))
        }
        (None, status) => Err(ModuleError::Overtaxes(format!(
            "ran out of stack or memory ({status})"
        ))),
    }
}

/// Waits until `child` ends, or returns the limit that it has passed.
fn supervise(child: &mut Child, wasm: &[u8]) -> io::Result<Option<String>> {
    let max_bytes = MEMORY_BYTES + MEMORY_PER_BYTE * wasm.len();
    let started = Instant::now();
    if let Some(mut input) = child.stdin.take() {
        input.write_all(wasm)?;
    }
    while child.try_wait()?.is_none() {
        if resident_bytes(child).is_some_and(|bytes| bytes > max_bytes) {
            return Ok(Some(format!("needed more than {} MiB", max_bytes >> 20)));
        }
        if started.elapsed() > MAX_TIME {
            return Ok(Some(format!("took longer than {MAX_TIME:?}")));
        }
        thread::sleep(POLL);
    }
    Ok(None)
}

fn resident_bytes(child: &Child) -> Option<usize> {
    let status = fs::read_to_string(format!("/proc/{}/status", child.id())).ok()?;
    let (_, rest) = status.split_once("VmRSS:")?;
    let kibibytes: usize = rest.split_whitespace().next()?.parse().ok()?;
    Some(kibibytes << 10)
}
