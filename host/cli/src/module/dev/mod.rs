//! `rkv module dev`: runs a module on a temporary node, and reloads it whenever a file is saved.

mod access;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, SystemTime};

use anyhow::{Context, bail};
use rkv_client::Client;
use rkv_client::machine::Start;
use rkv_client::machines::MAIN;
use rkv_client::switch::Options;
use rustix::process::Signal;
use serde::Deserialize;
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, BufReader, Lines};
use tokio::process::{Child, ChildStderr, Command};
use tokio::signal::unix::{SignalKind, signal};

use crate::Outcome;
use crate::common::daemon::daemon;
use crate::common::input::read_module;
use crate::common::output::{Output, shown};
use crate::common::progress::Step;
use crate::lock::signals::is_ignored;
use crate::machine::{self, dry_run, streams};
use crate::module::component::Component;
use crate::module::toolchain::Language;
use crate::module::typescript;
use access::Access;

/// How often the files are polled for changes.
const INTERVAL: Duration = Duration::from_millis(300);

/// The node's standard error.
type Log = Lines<BufReader<ChildStderr>>;

/// The size and modification time of each file. `None` for a missing file that an import could mean.
type Files = BTreeMap<PathBuf, Option<(u64, SystemTime)>>;

pub(crate) async fn run(output: Output, source: &Path) -> anyhow::Result<Outcome> {
    fs::metadata(source).with_context(|| format!("cannot read {}", source.display()))?;
    let folder = tempfile::Builder::new().prefix("rkv-dev-").tempdir()?;
    let mut node = None;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    // `nohup` starts a program with SIGHUP ignored.
    let hangup = (!is_ignored(Signal::HUP)).then(|| signal(SignalKind::hangup()));
    let mut hangup = hangup.transpose()?;
    let result = tokio::select! {
        result = develop(output, source, folder.path(), &mut node) => result,
        _ = terminate.recv() => Ok(()),
        _ = interrupt.recv() => Ok(()),
        Some(()) = async { hangup.as_mut()?.recv().await } => Ok(()),
    };
    if let Some(mut node) = node {
        // Fails only if the node has exited already.
        let _ = node.kill().await;
    }
    result.map(|()| Outcome::Done)
}

async fn develop(
    output: Output,
    source: &Path,
    folder: &Path,
    node: &mut Option<Child>,
) -> anyhow::Result<()> {
    let mut seen = Files::new();
    let (addr, machine, log) = loop {
        changed(source, &mut seen).await;
        match place(source, &folder.join("data"), node).await {
            Ok(started) => break started,
            Err(error) => output.error(&error),
        }
    };
    let source_name = source.display();
    if machine != MAIN {
        let machine = shown(machine.as_bytes());
        eprintln!("it is the state machine {machine}, beside the keys");
    }
    let mut access = Access::new(addr, machine)?;
    if let Err(error) = access.update().await {
        output.error(&error);
    }
    eprintln!("{source_name} runs. For other shells: {}", access.export());
    let client = access.client.clone();
    tokio::select! {
        result = follow(log) => result,
        result = streams::events(&client, output, "", None) => result,
        () = renew(&mut access, output, source, &mut seen) => Ok(()),
    }
}

/// Starts a node with the module. Returns the node's address, the name of the machine, and the node's log.
async fn place(
    source: &Path,
    data: &Path,
    node: &mut Option<Child>,
) -> anyhow::Result<(String, String, Log)> {
    let component = built(source).await?;
    // Only a running node can tell whether the module is a service, so start it in `main` first.
    let (addr, log) = start(Some(component.path()), data, node).await?;
    let Some(name) = Client::connect(&addr)?.service().await? else {
        return Ok((addr, MAIN.to_owned(), log));
    };
    let (addr, log) = start(None, data, node).await?;
    let client = Client::connect(&addr)?;
    let module = client.upload(read_module(component.path())?).await?.module;
    (client.add_machine_as(&name, &module, Options::default().check(false))).await?;
    Ok((addr, name, log))
}

/// Starts a fresh node with `module` in `main`, or with the store, and waits until the node is ready. Returns its
/// address and its log.
async fn start(
    module: Option<&Path>,
    data: &Path,
    node: &mut Option<Child>,
) -> anyhow::Result<(String, Log)> {
    if let Some(mut earlier) = node.take() {
        // Fails only if the node has exited already.
        let _ = earlier.kill().await;
    }
    remove_all_but_cache(data)?;
    let mut daemon = Command::from(daemon());
    if let Some(module) = module {
        daemon.arg("--fsm").arg(module);
    }
    daemon
        .args(["--id", "1", "--log-format", "json"])
        .args(["--raft-addr", "127.0.0.1:0", "--server-addr", "127.0.0.1:0"])
        .arg("--data-dir")
        .arg(data)
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .kill_on_drop(true);
    let mut child = daemon.spawn().context("cannot run rkvd")?;
    let stderr = child.stderr.take().context("rkvd has no stderr")?;
    *node = Some(child);
    let _step = Step::begin("starting a node");
    let mut log = BufReader::new(stderr).lines();
    while let Some(line) = log.next_line().await? {
        match serde_json::from_str::<Line>(&line) {
            Ok(ready) if ready.message == "ready" && ready.server_addr.is_some() => {
                return Ok((ready.server_addr.unwrap_or_default(), log));
            }
            _ => report(&line),
        }
    }
    bail!("the node did not start. Save a source file to try again")
}

/// Empties a data directory, but keeps its compiled modules, because compiling takes most of a start.
fn remove_all_but_cache(data: &Path) -> anyhow::Result<()> {
    if !data.exists() {
        return Ok(());
    }
    for entry in fs::read_dir(data)? {
        let entry = entry?;
        if !entry.file_type()?.is_dir() {
            fs::remove_file(entry.path())?;
        } else if entry.file_name() != "cache" {
            fs::remove_dir_all(entry.path())?;
        }
    }
    Ok(())
}

/// A line of the node's log.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Line {
    level: String,
    message: String,
    target: String,
    server_addr: Option<String>,
    request_id: Value,
    detail: Value,
    span: Value,
}

impl Line {
    /// The details of a failure, if the node has hidden them from an end user or a visitor.
    fn masked(&self) -> Option<String> {
        let (id, quoted) = (self.request_id.as_str()?, self.detail.as_str()?);
        // The node logs the detail in Rust's debug format, which is usually JSON too.
        let detail = serde_json::from_str::<String>(quoted).unwrap_or_else(|_| quoted.to_owned());
        Some(format!("{} (request id {id}): {detail}", self.message))
    }
}

/// Prints the module's messages, masked failures, and the node's warnings and errors, and drops other lines.
fn report(line: &str) {
    match serde_json::from_str::<Line>(line) {
        // The messages of past commands were printed when the commands ran.
        Ok(line) if line.target == "rkv::module" && line.span["name"] == "replay" => {}
        Ok(line) if line.target == "rkv::module" || ["WARN", "ERROR"].contains(&&*line.level) => {
            eprintln!("{}: {}", line.level, shown(line.message.as_bytes()));
        }
        Ok(line) => {
            if let Some(text) = line.masked() {
                eprintln!("{}: {}", line.level, shown(text.as_bytes()));
            }
        }
        Err(_) => eprintln!("{}", shown(line.as_bytes())),
    }
}

async fn follow(mut log: Log) -> anyhow::Result<()> {
    while let Some(line) = log.next_line().await? {
        report(&line);
    }
    bail!("the node has ended, so `rkv module dev` cannot continue")
}

/// Reloads the module whenever a file changes.
async fn renew(access: &mut Access, output: Output, source: &Path, seen: &mut Files) {
    loop {
        changed(source, seen).await;
        if let Err(error) = take(&access.client, output, source).await {
            output.error(&error);
        }
        match access.update().await {
            Ok(true) => eprintln!("other shells now need: {}", access.export()),
            Ok(false) => {}
            Err(error) => output.error(&error),
        }
    }
}

/// Activates the current source. Unlike `ship`, resets the state without asking if necessary, because the state is
/// disposable.
async fn take(client: &Client, output: Output, source: &Path) -> anyhow::Result<()> {
    let module = client
        .upload(read_module(built(source).await?.path())?)
        .await?;
    let tried = client
        .trial_with(&module.module, Options::default().unchecked(true))
        .await?;
    let start = match &tried.dry_run.reason {
        None => {
            let bytes = tried.dry_run.state_bytes;
            eprintln!("it takes over the state of {bytes} bytes");
            if !tried.stops.is_empty() || tried.has_differences() || tried.tables.is_some() {
                eprintln!("{}", dry_run::findings(&tried).join("\n"));
            }
            Start::State
        }
        Some(reason) => {
            let reason = shown(reason.as_bytes());
            eprintln!("it cannot take over the state, and begins with an empty one: {reason}");
            Start::Empty
        }
    };
    let options = Options::default().start(start).check(false);
    let active = client.activate_with(&module.module, options).await?;
    Ok(machine::report::activated(output, &active)?)
}

/// Builds the component on another thread, so that logs and events are still printed.
async fn built(source: &Path) -> anyhow::Result<Component> {
    let source = source.to_owned();
    tokio::task::spawn_blocking(move || Component::of(&source)).await?
}

/// Waits until the files differ from `seen`, and updates `seen`.
async fn changed(source: &Path, seen: &mut Files) {
    if let Some(entry) = typescript::entry_of(source).filter(|_| Language::of(source).is_none()) {
        // An editor may remove the file briefly while it saves.
        while !entry.exists()
            || !seen.is_empty() && seen.iter().all(|(path, old)| stamp(path) == *old)
        {
            tokio::time::sleep(INTERVAL).await;
        }
        let files = rkv_packer::files_of(&entry).into_iter();
        *seen = files.map(|path| (path.clone(), stamp(&path))).collect();
        return;
    }
    loop {
        let mut files = Files::new();
        find(source, &mut files);
        if files != *seen && !files.is_empty() {
            *seen = files;
            return;
        }
        tokio::time::sleep(INTERVAL).await;
    }
}

fn stamp(file: &Path) -> Option<(u64, SystemTime)> {
    let metadata = fs::metadata(file).ok().filter(fs::Metadata::is_file)?;
    Some((metadata.len(), metadata.modified().ok()?))
}

/// Collects the source files below `path`. Ignores errors, because a file can be missing briefly while an editor saves
/// it.
fn find(path: &Path, files: &mut Files) {
    files.extend(stamp(path).map(|stamp| (path.to_owned(), Some(stamp))));
    for entry in fs::read_dir(path).into_iter().flatten().flatten() {
        let name = entry.file_name();
        let name = name.to_string_lossy();
        let is_product = ["target", "Cargo.lock", "node_modules", "__pycache__"].contains(&&*name)
            || name.ends_with(".wasm");
        if !is_product && !name.starts_with('.') {
            find(&entry.path(), files);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_line_with_error_details_is_shown_with_the_details_and_its_request_id() {
        let masked = |line: &str| serde_json::from_str::<Line>(line).unwrap().masked();
        let line = r#"{"message":"failed","request_id":"a1","detail":"\"no `txt`\""}"#;
        assert_eq!(masked(line).unwrap(), "failed (request id a1): no `txt`");
        assert_eq!(masked(r#"{"message":"answered","request_id":"a1"}"#), None);
    }
}
