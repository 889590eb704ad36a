//! `rkv`: the command line for the keys, state machines and nodes of a cluster.

/// Replaces the standard `eprintln!`, which panics if the pipe is closed, as after `2>&1 | head`.
macro_rules! eprintln {
    ($($text:tt)*) => {{
        use std::io::Write as _;
        let _ = writeln!(std::io::stderr(), $($text)*);
    }};
}

mod archive;
mod args;
mod cluster;
mod common;
mod kept;
mod keys;
mod lock;
mod machine;
mod module;
mod rule;
mod shell;
mod users;

use std::env;
use std::io::{self, IsTerminal, Write};
use std::process::ExitCode;

use rkv_client::Error;

use args::{Args, Command, Node, Upgrade};
use cluster::{backup, ca, checks, status, top};
use common::connection::Connection;
use common::context;
use common::output::{self, Output, while_read};
use keys::{bench, browse, lease, sizes, transfer};
use users::{end_users, roles};

/// The exit code when the reader of the output has closed the pipe. Shells report the same code for SIGPIPE.
const UNREAD: u8 = 141;

/// The result of a command that did not fail with an error. It determines the exit code.
#[derive(Debug)]
pub(crate) enum Outcome {
    /// Success.
    Done,
    /// There is no such key.
    Missing,
    /// The condition did not hold, so nothing was done.
    NotMet,
    /// A child process has exited with this code.
    Ended(u8),
    /// No command was given.
    Misused,
}

/// A usage error that clap cannot detect.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Misuse(pub(crate) &'static str);

pub(crate) fn main() -> ExitCode {
    if let Some(code) = lock::guard::main() {
        return code;
    }
    let args = Args::of(env::args_os()).unwrap_or_else(|error| error.exit());
    let output = args.output();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    let result = match runtime {
        Ok(runtime) if args.command.is_none() && io::stdin().is_terminal() => {
            shell::run(&runtime, &args).map(|()| Outcome::Done)
        }
        Ok(runtime) => runtime.block_on(run(args, output)),
        Err(error) => Err(error.into()),
    };
    // Output without a final line break is still buffered.
    let result = result.and_then(|outcome| Ok(io::stdout().flush().map(|()| outcome)?));
    match result {
        Ok(Outcome::Done) => ExitCode::SUCCESS,
        Ok(Outcome::Missing) => ExitCode::from(3),
        Ok(Outcome::NotMet) => ExitCode::from(4),
        Ok(Outcome::Ended(code)) => ExitCode::from(code),
        Ok(Outcome::Misused) => ExitCode::from(2),
        Err(error) if output::is_unread(&error) => ExitCode::from(UNREAD),
        Err(error) => {
            output.error(&error);
            ExitCode::from(match error.downcast_ref::<Error>() {
                Some(Error::Unknown { .. }) => 5,
                Some(Error::Address(_) | Error::NoNodes | Error::Request(_)) => 2,
                Some(error) if error.code() == Some("no_such_key") => 3,
                Some(error) if error.code() == Some("precondition_failed") => 4,
                _ if error.is::<Misuse>() => 2,
                _ => 1,
            })
        }
    }
}

async fn run(args: Args, output: Output) -> anyhow::Result<Outcome> {
    let command = match args.command {
        Some(Command::Context(context)) => return context::run(output, context, &args.connect),
        Some(Command::Completion { shell }) => {
            // Generate into a buffer, because `generate` panics on a write error.
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut Args::visible_definition(), "rkv", &mut script);
            io::stdout().write_all(&script)?;
            return Ok(Outcome::Done);
        }
        Some(Command::Man { folder }) => {
            clap_mangen::generate_to(Args::definition(), folder)?;
            return Ok(Outcome::Done);
        }
        Some(Command::Login { user }) => {
            return users::log_in(&Connection::of(&args.connect)?, output, user).await;
        }
        Some(command) => command,
        None => {
            eprintln!("{}", Args::definition().render_help());
            return Ok(Outcome::Misused);
        }
    };
    let connection = Connection::of(&args.connect)?;
    if matches!(&command, Command::Node(Node::Invite { files }) if !files.is_empty()) {
        connection.await_files().await;
    }
    let client = connection.client()?;
    match command {
        Command::Get { key } => keys::get(&client, output, &key).await,
        Command::Put(put) => keys::put(&client, output, put).await,
        Command::Del { keys, prefix, yes } => {
            keys::delete(&client, output, keys, prefix, yes).await
        }
        Command::Ls(list) => browse::list(&client, output, list).await,
        Command::Du(du) => sizes::run(&client, output, &du).await,
        Command::Find(find) => browse::find(&client, output, find).await,
        Command::History { key } => browse::history(&client, output, &key).await,
        Command::Compact { revision } => keys::compact(&client, output, revision).await,
        Command::Cp { from, to } => browse::copy(&client, output, &from, &to).await,
        Command::Incr { key, by } => keys::add(&client, output, &key, by).await,
        Command::Watch { prefix, names } => {
            while_read(keys::watch(&client, output, &prefix, !names)).await
        }
        Command::Txn { file } => keys::txn(&client, output, &file).await,
        Command::Lock(hold) | Command::Elect(hold) => lock::run(&client, hold).await,
        Command::Lease(lease) => lease::run(&client, output, lease).await,
        Command::Export(export) => transfer::export(&client, &export).await,
        Command::Import(import) => transfer::import(&client, output, &connection, &import).await,
        Command::Archive(command) => archive::run(&client, output, command).await,
        Command::Status { checks: false } => status::run(&client, output).await,
        Command::Status { checks: true } => checks::run(&client, output).await,
        Command::Whoami => users::whoami(&client, output).await,
        Command::Top { every, times } => while_read(top::run(&client, output, every, times)).await,
        Command::Bench(bench) => bench::run(&client, output, bench).await,
        Command::Node(node) => cluster::node(&client, output, node).await,
        Command::Leader { id } => cluster::leader(&client, output, id).await,
        Command::Backup {
            file,
            keep: None,
            force,
        } => backup::write(&client, output, backup::Destination::open(&file, force)?).await,
        Command::Backup {
            file,
            keep: Some(keep),
            ..
        } => backup::rotate(&client, output, &file, keep).await,
        Command::Upgrade(Upgrade::Finish { yes }) => {
            cluster::finish_upgrade(&client, output, yes).await
        }
        Command::Upgrade(Upgrade::Store {
            limits,
            settings,
            consent,
        }) => {
            let client = client.with_extras(settings.extras(consent.message.as_ref())?);
            cluster::upgrade_store(&client, output, &limits, &consent).await
        }
        Command::Module(module) => module::run(&client, output, module).await,
        Command::Machine(machine) => machine::run(&client, output, machine).await,
        Command::Kept(kept) => kept::run(&client, output, kept).await,
        Command::Rule(rule) => rule::run(&client, output, rule).await,
        Command::Auth { switch } => users::auth(&client, output, switch).await,
        Command::User(user) => users::user(&client, output, user).await,
        Command::Role(role) => roles::run(&client, output, role).await,
        Command::Ca { step } => {
            ca::run(&client, output, step, connection.settings.cert.as_deref()).await
        }
        Command::Token(token) => users::token(&client, output, token).await,
        Command::Issuer(issuer) => end_users::issuer(&client, output, issuer).await,
        Command::Api { method, path, body } => cluster::api(&client, &method, &path, body).await,
        // Handled above.
        Command::Context(_)
        | Command::Completion { .. }
        | Command::Man { .. }
        | Command::Login { .. } => Ok(Outcome::Done),
    }
}
