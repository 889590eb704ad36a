//! The rkv daemon: runs a node until a signal, or one of the offline tools.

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
use rkvd::check::{self, Verdict};
use rkvd::cli::{self, FsmTool, Invocation, Settings, Tool, UsageError};
use rkvd::node::{self, Node};
use rkvd::probe::Probe;
use rkvd::recovery::{self, Outcome, RecoveryError, for_owner};
use rkvd::supervisor;
use rkvd::telemetry::{self, LogFormat};
use rustix::fs::Mode;
use tokio::signal::unix::{SignalKind, signal};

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
    let (result, failure) = carry_out(invocation);
    result.unwrap_or_else(|error| failed(&*error, failure))
}

/// Returns the result, and the exit code for an error.
fn carry_out(invocation: Invocation) -> (anyhow::Result<ExitCode>, u8) {
    match invocation {
        Invocation::Node(settings) => match settings.config() {
            Ok(config) => (run(config, &settings), 1),
            Err(error) => (Err(error.into()), NOT_DONE),
        },
        Invocation::Config(settings) => (describe(&settings), NOT_DONE),
        Invocation::Version(text) => {
            let written = io::stdout().write_all(text.as_bytes());
            (
                written.map(|()| ExitCode::SUCCESS).map_err(Into::into),
                NOT_DONE,
            )
        }
        Invocation::Manual(folder) => {
            let written = cli::write_manual(&folder).map(|()| ExitCode::SUCCESS);
            (written.map_err(Into::into), NOT_DONE)
        }
        Invocation::Tool(Tool::Health(probe)) => (health(&probe), 1),
        Invocation::Tool(Tool::Fsm(FsmTool::Check { options, log })) => {
            (check(&options, &log), NOT_DONE)
        }
        Invocation::Tool(Tool::Fsm(FsmTool::Precompile { folder, module })) => {
            (precompile(&folder, &module), NOT_DONE)
        }
        Invocation::Tool(Tool::Fsm(FsmTool::Compile { cache })) => {
            let compiled = rkv_wasm::compile_input(cache).map(|()| ExitCode::SUCCESS);
            (compiled.map_err(Into::into), NOT_DONE)
        }
        Invocation::Tool(Tool::Restore(options)) => {
            recovered(for_owner(&options.data_dir, |out| {
                recovery::restore(&options, out)
            }))
        }
        Invocation::Tool(Tool::Recover(options)) => {
            recovered(for_owner(&options.data_dir, |out| {
                recovery::recover(&options, out)
            }))
        }
        Invocation::Tool(Tool::Migrate(options)) => {
            recovered(for_owner(&options.data_dir, |out| {
                recovery::migrate(&options, out)
            }))
        }
        Invocation::Tool(Tool::Skip(options)) => recovered(for_owner(&options.data_dir, |out| {
            recovery::skip(&options, out)
        })),
        Invocation::Tool(Tool::ResetRoot(options)) => {
            recovered(for_owner(&options.data_dir, |out| {
                recovery::reset_root(&options, out)
            }))
        }
        Invocation::Tool(Tool::Dump(options)) => {
            recovered(recovery::dump(&options, &mut io::stdout()))
        }
        Invocation::Tool(Tool::Export(options)) => {
            recovered(recovery::export(&options, &mut io::stdout()))
        }
        Invocation::Tool(Tool::Keys(options)) => recovered(recovery::past::keys(&options)),
        Invocation::Tool(Tool::Replay(options)) => recovered(recovery::past::replay(&options)),
        Invocation::Tool(Tool::Verify(options)) => {
            recovered(recovery::verify(&options, &mut io::stdout()))
        }
    }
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

fn recovered(result: Result<Outcome, RecoveryError>) -> (anyhow::Result<ExitCode>, u8) {
    let code = result.map(|outcome| match outcome {
        Outcome::Good => ExitCode::SUCCESS,
        Outcome::Damaged => ExitCode::FAILURE,
        Outcome::Open => ExitCode::from(NOT_DONE),
    });
    (code.map_err(Into::into), NOT_DONE)
}

fn check(options: &check::Options, log: &str) -> anyhow::Result<ExitCode> {
    telemetry::start(log, LogFormat::Auto)?;
    telemetry::warn(telemetry::doubt(log).as_slice());
    match check::run(options, &mut io::stdout())? {
        Verdict::Good => Ok(ExitCode::SUCCESS),
        Verdict::Bad => Ok(ExitCode::FAILURE),
    }
}

fn precompile(folder: &Path, module: &Path) -> anyhow::Result<ExitCode> {
    let module = fs::read(module)?;
    for wasm in [rkv_bundled::KV, &module[..]] {
        let native = rkv_wasm::Precompiled::of(wasm)?;
        fs::write(folder.join(native.section), native.code)?;
    }
    Ok(ExitCode::SUCCESS)
}

fn health(probe: &Probe) -> anyhow::Result<ExitCode> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(no_runtime)?;
    println!("{}", runtime.block_on(probe.run())?);
    Ok(ExitCode::SUCCESS)
}

fn no_runtime(error: io::Error) -> anyhow::Error {
    anyhow!("cannot start the async runtime: {error}")
}

fn describe(settings: &Settings) -> anyhow::Result<ExitCode> {
    let config = settings.config()?;
    if config.has_certificate() {
        Certificate::open(config.tls.clone(), config.certificate_names())?;
    }
    node::Secrets::read(&config)?;
    for warning in &settings.warnings {
        eprintln!("rkvd: warning: {warning}");
    }
    io::stdout().write_all(settings.describe()?.as_bytes())?;
    Ok(ExitCode::SUCCESS)
}

fn run(config: Config, settings: &Settings) -> anyhow::Result<ExitCode> {
    let (log, format) = settings.logging();
    telemetry::start(log, format)?;
    let no_thread = |error| anyhow!("cannot start a thread: {error}");
    telemetry::write_in_background().map_err(no_thread)?;
    telemetry::warn(&settings.warnings);
    if !settings.ignored.is_empty() {
        let flags = settings.ignored.join(", ");
        tracing::warn!(flags, "these flags of etcd have no effect in rkv");
    }
    rkvd::allocator::return_freed_memory().map_err(no_thread)?;
    let runtime = node::runtime().map_err(no_runtime)?;
    // On a thread of the runtime, because only those have enough stack for calls into the module.
    let ended = runtime.block_on(runtime.spawn(serve(config)));
    drop(runtime);
    telemetry::last_words("");
    ended?
}

/// Runs a node until SIGTERM or SIGINT, until the cluster refuses it, or until it cannot go on.
async fn serve(config: Config) -> anyhow::Result<ExitCode> {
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
        return Ok(ExitCode::SUCCESS);
    };
    supervisor::ready();
    let status = Arc::clone(node.status());
    let is_alive = move || Check::LIVE.iter().all(|check| status.check(*check).is_ok());
    let ended = tokio::select! {
        () = signalled => Ok(ExitCode::SUCCESS),
        reason = node.failed() => Err(reason),
        () = supervisor::feed_watchdog(is_alive) => Ok(ExitCode::SUCCESS),
    };
    supervisor::stopping();
    let closed = node.shutdown().await;
    let code = ended?;
    closed.map_err(|error| anyhow!("the log was not closed cleanly: {error}"))?;
    Ok(code)
}
