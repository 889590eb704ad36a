//! `rkv machine`: everything that is done to a running state machine.

mod add;
pub(crate) mod advice;
mod calls;
mod client;
mod data;
mod debugging;
mod describe;
pub(crate) mod dry_run;
mod guard;
mod inspect;
mod lines;
mod relay;
pub(crate) mod report;
mod ship;
pub(crate) mod streams;
pub(crate) mod switch;
mod tables;
mod verify;

use anyhow::bail;
use rkv_client::{Client, Error};

use crate::Outcome;
use crate::args::{Machine, Named};
use crate::common::output::{Output, while_read};
use crate::users::end_users::{self, note_prefix};
use advice::Advice;
pub(crate) use data::print_export;
use switch::Target;

pub(crate) async fn run(
    client: &Client,
    output: Output,
    command: Machine,
) -> anyhow::Result<Outcome> {
    let inspected = match &command {
        Machine::Status(machine) => Some(machine.name.clone()),
        Machine::Logs(Named { name, .. })
        | Machine::Failures(Named { name, .. })
        | Machine::Replay(Named { name, .. }) => Some(name.clone()),
        _ => None,
    };
    let result = dispatch(client, output, command).await;
    if let (Err(error), Some(name)) = (&result, inspected)
        && error.downcast_ref().and_then(Error::code) == Some("no_such_machine")
        && client.rule(&name).await.is_ok()
    {
        bail!(
            "`{name}` is a rule, not a state machine. `rkv rule show {name}` describes the rule. Rules run in the machine `main`: \
             use that name for `rkv machine failures`, `logs` and `replay`"
        );
    }
    result
}

async fn dispatch(client: &Client, output: Output, command: Machine) -> anyhow::Result<Outcome> {
    let client_of = |name: &str| Advice::new(name).attach(&client.machine(name));
    match command {
        Machine::Ls => inspect::list(client, output).await?,
        Machine::Status(machine) => {
            inspect::status(&client_of(&machine.name), output, &machine.name).await?
        }
        Machine::Add(Named { name, args }) => add::run(client, output, &name, &args).await?,
        Machine::Ship(Named { name, args }) => ship::run(client, output, &name, &args).await?,
        Machine::DryRun(Named { name, args }) => {
            return dry_run::run(client, output, &name, &args).await;
        }
        Machine::Activate(Named { name, args }) => {
            switch::activate(client, output, &name, &args).await?
        }
        Machine::Set(Named { name, args }) => {
            switch::configure(client, output, &name, &args).await?
        }
        Machine::Rollback(Named { name, args }) => {
            Target::find(client, output, &name)
                .await?
                .roll_back(&args)
                .await?
        }
        Machine::DropPrevious(Named { name, args }) => {
            switch::drop_previous(&client_of(&name), output, &name, &args).await?;
        }
        Machine::Call(Named { name, args }) => {
            note_prefix(client, &name, args.request.subject.as_deref()).await;
            calls::call(&client_of(&name), output, args).await?
        }
        Machine::Query(Named { name, args }) => {
            note_prefix(client, &name, args.subject.as_deref()).await;
            calls::query(&client_of(&name), output, args).await?
        }
        Machine::Relay(Named { name, args }) => relay::run(&client_of(&name), &args).await?,
        Machine::Describe(machine) => describe::run(&client_of(&machine.name), output).await?,
        Machine::Client(Named { name, args }) => {
            client::print(&client_of(&name), &name, args.react).await?;
        }
        Machine::Origins(Named { name, args }) => {
            end_users::origins(&client_of(&name), output, &args).await?;
        }
        Machine::Rows(Named { name, args }) => data::print_rows(&client_of(&name), &args).await?,
        Machine::Put(Named { name, args }) => return data::put(&client_of(&name), args).await,
        Machine::Delete(Named { name, args }) => {
            return data::delete(&client_of(&name), &args).await;
        }
        Machine::Export(Named { name, args }) => {
            data::export(&client_of(&name), &name, &args).await?
        }
        Machine::Import(Named { name, args }) => {
            data::import(&client_of(&name), output, &args).await?
        }
        Machine::Repair(Named { name, args }) => {
            return data::repair(&client_of(&name), &name, &args).await;
        }
        Machine::Verify(Named { name, args }) => {
            return verify::run(&client_of(&name), output, args.repair).await;
        }
        Machine::Retry(machine) => client_of(&machine.name).retry().await?,
        Machine::Counter(Named { name, args }) => {
            client_of(&name)
                .set_counter(args.table.as_deref(), args.last, args.force)
                .await?;
        }
        Machine::Stats(machine) => inspect::print_calls(&client_of(&machine.name), output).await?,
        Machine::History(machine) => {
            inspect::print_history(&client_of(&machine.name), output).await?
        }
        Machine::State(Named { name, args }) => {
            let prefix = args.prefix.as_encoded_bytes();
            inspect::print_pairs(&client_of(&name), output, &name, prefix, args.limit).await?;
        }
        Machine::Events(Named { name, args }) => {
            let (client, after) = (client_of(&name), args.after.as_deref());
            while_read(streams::events(&client, output, &args.prefix, after)).await?;
        }
        Machine::Logs(Named { name, args }) => {
            let client = client_of(&name);
            while_read(streams::logs(&client, output, args.node, args.follow)).await?;
        }
        Machine::Failures(Named { name, args }) => {
            debugging::failures(&client_of(&name), output, &name, &args).await?
        }
        Machine::Replay(Named { name, args }) => {
            return debugging::replay(&client_of(&name), output, &name, args).await;
        }
        Machine::Rm(Named { name, args }) => {
            switch::remove(&client_of(&name), output, &name, &args).await?;
            end_users::warn_of_issuers(client, &name).await;
        }
    }
    Ok(Outcome::Done)
}
