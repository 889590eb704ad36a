//! `rkv`: works with the keys, the members and the state machine of a cluster.

mod args;
mod author;
mod bench;
mod cluster;
mod component;
mod context;
mod daemon;
mod dev;
mod dry_run;
mod held;
mod keys;
mod lease;
mod machine;
mod machines;
mod modules;
mod output;
mod sdk;
mod shell;
mod ship;
mod stats;
mod switch;
mod top;
mod transfer;
mod users;
mod wording;

use std::fs;
use std::io::{self, IsTerminal};
use std::path::Path;
use std::process::ExitCode;

use anyhow::Context as _;
use clap::{CommandFactory, Parser};
use rkv_client::{Client, Error};

use args::{Args, Command, Node, Upgrade};
use output::Output;

/// What a command has come to, beside success.
#[derive(Debug)]
pub(crate) enum Outcome {
    /// It did what it was asked to do.
    Done,
    /// There is no such key.
    Missing,
    /// The condition did not hold, so nothing was done.
    NotMet,
    /// A program that it ran has ended with this code.
    Ended(u8),
    /// No command was given.
    Misused,
}

pub(crate) fn main() -> ExitCode {
    let args = Args::parse();
    let output = Output {
        json: args.is_json(),
    };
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
    match result {
        Ok(Outcome::Done) => ExitCode::SUCCESS,
        Ok(Outcome::Missing) => ExitCode::from(3),
        Ok(Outcome::NotMet) => ExitCode::from(4),
        Ok(Outcome::Ended(code)) => ExitCode::from(code),
        Ok(Outcome::Misused) => ExitCode::from(2),
        Err(error) => {
            output.error(&error);
            ExitCode::from(match error.downcast_ref::<Error>() {
                Some(Error::Unknown { .. }) => 5,
                Some(Error::Address(_) | Error::NoNodes | Error::Request(_)) => 2,
                Some(error) if error.code() == Some("no_such_key") => 3,
                Some(error) if error.code() == Some("precondition_failed") => 4,
                _ => 1,
            })
        }
    }
}

/// A client for the nodes that a command is for.
fn connect(args: &Args) -> anyhow::Result<Client> {
    let client = Client::connect(&context::endpoints(args)?)?.with_timeout(args.timeout);
    let read =
        |path: &Path| fs::read(path).with_context(|| format!("cannot read {}", path.display()));
    let client = match &args.cacert {
        Some(path) => client.with_ca(&read(path)?)?,
        None => client,
    };
    match (&args.tls_cert, &args.tls_key) {
        (Some(cert), Some(key)) => Ok(client.with_certificate(&read(cert)?, &read(key)?)?),
        _ => Ok(client),
    }
}

async fn run(args: Args, output: Output) -> anyhow::Result<Outcome> {
    if let Some(Command::Node(Node::Invite { files })) = &args.command
        && !files.is_empty()
    {
        cluster::await_credentials(&args).await;
    }
    let client = connect(&args);
    let command = match args.command {
        Some(Command::Context(context)) => return context::run(output, context),
        Some(Command::Completion { shell }) => {
            clap_complete::generate(shell, &mut Args::command(), "rkv", &mut io::stdout());
            return Ok(Outcome::Done);
        }
        Some(Command::Man { folder }) => {
            clap_mangen::generate_to(Args::command(), folder)?;
            return Ok(Outcome::Done);
        }
        Some(command) => command,
        None => {
            eprintln!("{}", Args::command().render_help());
            return Ok(Outcome::Misused);
        }
    };
    let client = users::identify(client?, args.identity.as_deref())?;
    match command {
        Command::Get { key } => keys::get(&client, output, &key).await,
        Command::Put(put) => keys::put(&client, output, put).await,
        Command::Del { keys, prefix, yes } => {
            keys::delete(&client, output, keys, prefix, yes).await
        }
        Command::Ls { prefix, values } => keys::list(&client, output, &prefix, values).await,
        Command::Incr { key, by } => keys::add(&client, output, &key, by).await,
        Command::Watch { prefix } => keys::watch(&client, output, &prefix).await,
        Command::Txn { file } => keys::txn(&client, output, &file).await,
        Command::Lock(hold) | Command::Elect(hold) => held::run(&client, hold).await,
        Command::Lease(lease) => lease::run(&client, output, lease).await,
        Command::Export { prefix } => transfer::export(&client, &prefix).await,
        Command::Import { from: None, file } => transfer::import(&client, output, &file).await,
        Command::Import {
            from: Some(node), ..
        } => transfer::copy(&client, output, &node).await,
        Command::Status => cluster::status(&client, output).await,
        Command::Top { every, times } => top::run(&client, output, every, times).await,
        Command::Bench(bench) => bench::run(&client, output, bench).await,
        Command::Node(node) => cluster::node(&client, output, node).await,
        Command::Leader { id } => cluster::leader(&client, output, id).await,
        Command::Backup { file } => cluster::backup(&client, output, &file).await,
        Command::Upgrade(Upgrade::Finish { yes }) => {
            cluster::finish_upgrade(&client, output, yes).await
        }
        Command::Fsm(fsm) => machine::run(&client, output, fsm).await,
        Command::Machine(machine) => machines::run(&client, output, machine).await,
        Command::Auth { switch } => users::auth(&client, output, switch).await,
        Command::Login { user } => users::log_in(&client, output, user).await,
        Command::User(user) => users::user(&client, output, user).await,
        Command::Role(role) => users::role(&client, output, role).await,
        Command::Token(token) => users::token(&client, output, token).await,
        Command::Api { method, path, body } => cluster::api(&client, &method, &path, body).await,
        // They need no client.
        Command::Context(_) | Command::Completion { .. } | Command::Man { .. } => Ok(Outcome::Done),
    }
}
