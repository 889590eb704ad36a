//! The rkv daemon: runs a node until a signal, or one of the offline tools.

mod allocator;
mod check;
mod cli;
mod etcd_folder;
mod memory;
mod node;
mod probe;
mod progress;
mod recovery;
mod supervisor;
mod telemetry;

use std::fs;
use std::io::{self, Write};
use std::path::Path;
use std::pin::pin;
use std::process::ExitCode;
use std::sync::Arc;

use anyhow::anyhow;
use rkv_net::tls::Certificate;
use rkv_status::Check;
use rkv_types::config::Config;
use rustix::fs::Mode;
use tokio::signal::unix::{SignalKind, signal};

use cli::{FsmTool, Invocation, Settings, Tool, UsageError};
use node::Node;
use probe::Probe;
use recovery::{Outcome, for_owner, migrate, recover, reset_root, restore, skip};
use telemetry::LogFormat;

/// Exit code if the request was invalid or was not carried out. Also clap's for a wrong command
/// line.
const NOT_DONE: u8 = 2;

fn main() -> ExitCode {
    #[cfg(feature = "failpoints")]
    let _armed = fail::FailScenario::setup();
    let invocation = match Invocation::read() {
        Ok(invocation) => invocation,
        // Prints help to standard output, and errors to standard error.
        Err(UsageError::CommandLine(error)) => error.exit(),
        Err(error) => return failed(&error, NOT_DONE),
    };
    if !matches!(invocation, Invocation::Manual(_)) {
        // Keep new files private: except for manual pages, they contain data, and most contain
        // keys.
        rustix::process::umask(Mode::RWXG | Mode::RWXO);
    }
    if matches!(invocation, Invocation::Tool(_)) {
        hide_panics_of_redb();
    }
    rkv_wasm::offer_compiler(&["fsm", "compile", "--"]);
    carry_out(invocation).unwrap_or_else(|error| failed(&*error, NOT_DONE))
}

fn carry_out(invocation: Invocation) -> anyhow::Result<ExitCode> {
    match invocation {
        Invocation::Node(settings) => return Ok(exit_code(run(settings.config()?, &settings))),
        Invocation::Tool(tool) => return run_tool(tool),
        Invocation::Config(settings) => describe(&settings)?,
        Invocation::Version(text) => io::stdout().write_all(text.as_bytes())?,
        Invocation::Manual(folder) => cli::write_manual(&folder)?,
    }
    Ok(ExitCode::SUCCESS)
}

fn run_tool(tool: Tool) -> anyhow::Result<ExitCode> {
    let outcome = match tool {
        Tool::Health(probe) => return Ok(exit_code(health(&probe))),
        Tool::Fsm(tool) => return run_fsm_tool(tool),
        Tool::Restore(options) => for_owner(&options.data_dir, |out| restore(&options, out)),
        Tool::Recover(options) => for_owner(&options.data_dir, |out| recover(&options, out)),
        Tool::Migrate(options) => for_owner(&options.data_dir, |out| migrate(&options, out)),
        Tool::Skip(options) => for_owner(&options.data_dir, |out| skip(&options, out)),
        Tool::ResetRoot(options) => for_owner(&options.data_dir, |out| reset_root(&options, out)),
        Tool::Verify(options) => recovery::verify(&options, &mut io::stdout()),
        Tool::Dump(options) => recovery::dump(&options, &mut io::stdout()),
        Tool::Export(options) => recovery::export(&options, &mut io::stdout()),
        Tool::Keys(options) => recovery::past::keys(&options),
        Tool::Replay(options) => recovery::past::replay(&options),
    };
    Ok(match outcome? {
        Outcome::Good => ExitCode::SUCCESS,
        Outcome::Damaged => ExitCode::FAILURE,
        Outcome::Open => ExitCode::from(NOT_DONE),
    })
}

fn run_fsm_tool(tool: FsmTool) -> anyhow::Result<ExitCode> {
    match tool {
        FsmTool::Check { options, log } => {
            telemetry::start(&log, LogFormat::Auto)?;
            telemetry::warn(telemetry::doubt(&log).as_slice());
            return Ok(check::run(&options, &mut io::stdout())?);
        }
        FsmTool::Test(options) => return Ok(check::calls::test(&options, &mut io::stdout())?),
        FsmTool::Precompile { folder, module } => precompile(&folder, &module)?,
        FsmTool::Compile { cache } => rkv_wasm::compile_input(cache)?,
    }
    Ok(ExitCode::SUCCESS)
}

/// redb panics on some damaged files. A map catches that, and reports the damage as an error.
fn hide_panics_of_redb() {
    let print = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        if !rkv_map::is_catching_panics() {
            print(panic);
        }
    }));
}

/// Prints an error, which contains its causes.
fn failed(error: &dyn std::error::Error, code: u8) -> ExitCode {
    telemetry::last_words(&format!("rkvd: error: {error}\n"));
    ExitCode::from(code)
}

/// For a node and for its health check, whose errors mean that the node has failed.
fn exit_code(result: anyhow::Result<()>) -> ExitCode {
    result.map_or_else(|error| failed(&*error, 1), |()| ExitCode::SUCCESS)
}

fn precompile(folder: &Path, module: &Path) -> anyhow::Result<()> {
    let module = fs::read(module)?;
    let rules = rkv_bundled::RULES.map(|(_, wasm)| wasm);
    for wasm in [rkv_bundled::KV, &module[..]].into_iter().chain(rules) {
        let native = rkv_wasm::Precompiled::of(wasm)?;
        fs::write(folder.join(native.section), native.code)?;
    }
    Ok(())
}

fn health(probe: &Probe) -> anyhow::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(no_runtime)?;
    println!("{}", runtime.block_on(probe.run())?);
    Ok(())
}

fn no_runtime(error: io::Error) -> anyhow::Error {
    anyhow!("cannot start the async runtime: {error}")
}

fn describe(settings: &Settings) -> anyhow::Result<()> {
    let config = settings.config()?;
    if config.has_certificate() {
        Certificate::open(config.tls.clone(), config.certificate_names())?;
    }
    node::Secrets::read(&config)?;
    for warning in &settings.warnings {
        eprintln!("rkvd: warning: {warning}");
    }
    io::stdout().write_all(settings.describe()?.as_bytes())?;
    Ok(())
}

fn run(config: Config, settings: &Settings) -> anyhow::Result<()> {
    let (log, format) = settings.logging();
    telemetry::start(log, format)?;
    let no_thread = |error| anyhow!("cannot start a thread: {error}");
    telemetry::write_in_background().map_err(no_thread)?;
    telemetry::warn(&settings.warnings);
    if !settings.ignored.is_empty() {
        let flags = settings.ignored.join(", ");
        tracing::warn!(flags, "these flags of etcd have no effect in rkv");
    }
    allocator::return_freed_memory().map_err(no_thread)?;
    let runtime = node::runtime().map_err(no_runtime)?;
    // On a thread of the runtime, because only those have enough stack for calls into the module.
    let ended = runtime.block_on(runtime.spawn(serve(config)));
    drop(runtime);
    telemetry::last_words("");
    ended?
}

/// Runs a node until SIGTERM or SIGINT, until the cluster refuses it, or until it cannot go on.
async fn serve(config: Config) -> anyhow::Result<()> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    // Ignore SIGHUP: by default it would end the process, which systemd would count as a clean
    // exit. There is nothing to reload.
    let _hangups = signal(SignalKind::hangup())?;
    let mut signalled = pin!(async {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
    });
    let Some(mut node) = Node::start(config, &mut signalled).await? else {
        return Ok(());
    };
    supervisor::ready();
    let status = Arc::clone(node.status());
    let is_alive = move || Check::LIVE.iter().all(|check| status.check(*check).is_ok());
    let ended = tokio::select! {
        () = signalled => Ok(()),
        reason = node.failed() => Err(reason),
        () = supervisor::feed_watchdog(is_alive) => Ok(()),
    };
    supervisor::stopping();
    let closed = node.shutdown().await;
    ended?;
    closed.map_err(|error| anyhow!("the log was not closed cleanly: {error}"))
}
