//! Runs `docker` commands.

use std::path::Path;
use std::process::{Command, Output};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use serde_json::Value;

/// Timeout for the start of three nodes in debug builds, while other tests do the same. Takes one to two
/// minutes on two processors.
pub(crate) const STARTUP_TIMEOUT: Duration = Duration::from_secs(300);

/// Pauses between two looks at a container that starts. Each call of `docker` takes a tenth of a second of
/// the processor, which the nodes need to compile the module.
pub(crate) async fn pause() {
    tokio::time::sleep(Duration::from_secs(1)).await;
}

/// The operating system in `docker info` if containers run in a virtual machine. Their addresses
/// cannot be reached then.
const DESKTOP: &str = "Docker Desktop";

/// Panics unless there is a Docker engine whose containers can be reached.
pub(crate) fn require_engine() {
    let asked = Command::new("docker")
        .args(["info", "--format", "{{.OperatingSystem}}"])
        .output();
    let why_not = match asked {
        Err(error) => format!("docker cannot be run: {error}"),
        Ok(output) if !output.status.success() => text_of(&output),
        Ok(output) if text_of(&output) == DESKTOP => {
            format!("{DESKTOP} does not let the containers' addresses be reached")
        }
        Ok(_) => return,
    };
    panic!("no Docker engine to test with: {why_not}");
}

/// A name that is unique on this machine.
pub(crate) fn unique_name() -> String {
    static NEXT: AtomicU32 = AtomicU32::new(1);
    let number = NEXT.fetch_add(1, Ordering::Relaxed);
    format!("rkv-test-{}-{number}", std::process::id())
}

/// Runs `docker` with these arguments and returns its output.
///
/// # Panics
///
/// If it fails.
pub(crate) fn docker(words: &[&str]) -> String {
    try_docker(words).unwrap_or_else(|failed| panic!("{failed}"))
}

/// Like [`docker`], but returns errors.
pub(crate) fn try_docker(words: &[&str]) -> Result<String, String> {
    let mut command = Command::new("docker");
    command.args(words);
    run(command)
}

/// Runs a command. Returns its output, or the error output if it fails.
pub(crate) fn run(mut command: Command) -> Result<String, String> {
    let output = command
        .output()
        .map_err(|error| format!("{command:?}: {error}"))?;
    if output.status.success() {
        Ok(text_of(&output))
    } else {
        let errors = String::from_utf8_lossy(&output.stderr).into_owned();
        Err(format!("{command:?}: {}: {errors}", output.status))
    }
}

/// The output of `docker inspect` for a container.
pub(crate) fn inspect(container: &str) -> Value {
    let text = docker(&["container", "inspect", container]);
    let mut all: Vec<Value> = serde_json::from_str(&text).expect("docker prints JSON");
    all.pop().expect("one container")
}

/// The health of a container: `healthy`, `unhealthy` or `starting`.
pub(crate) fn health(container: &str) -> String {
    docker(&["inspect", "--format", "{{.State.Health.Status}}", container])
}

/// Checks that a container is sandboxed: not root, no capabilities, and a read-only file system.
///
/// # Panics
///
/// If it is not.
pub(crate) fn assert_confined(container: &str) {
    let seen = inspect(container);
    assert_eq!(seen["Config"]["User"], "10001:10001");
    assert_eq!(seen["HostConfig"]["ReadonlyRootfs"], true);
    let status = format!("/proc/{}/status", seen["State"]["Pid"]);
    let status = std::fs::read_to_string(Path::new(&status));
    let status = status.expect("the engine runs on this machine");
    let field = |name: &str| {
        let line = status.lines().find_map(|line| line.strip_prefix(name));
        line.unwrap_or_else(|| panic!("no {name} in\n{status}"))
            .split_whitespace()
            .collect::<Vec<_>>()
    };
    assert_eq!(field("CapEff:"), ["0000000000000000"]);
    assert_eq!(field("CapBnd:"), ["0000000000000000"]);
    assert_eq!(field("NoNewPrivs:"), ["1"]);
    // The engine may map it to another id, but never to 0.
    assert!(!field("Uid:").contains(&"0"), "{status}");
}

fn text_of(output: &Output) -> String {
    let text = if output.status.success() {
        &output.stdout
    } else {
        &output.stderr
    };
    String::from_utf8_lossy(text).trim().to_owned()
}
