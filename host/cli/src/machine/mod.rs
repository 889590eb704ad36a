//! `rkv machine`: everything that is done to a running state machine.

mod add;
pub(crate) mod advice;
mod calls;
mod client;
mod data;
mod describe;
pub(crate) mod dry_run;
mod guard;
mod inspect;
mod plan;
mod relay;
mod ship;
pub(crate) mod streams;
pub(crate) mod switch;
mod tables;
mod verify;

use rkv_client::Client;
use rkv_client::machine::Start;

use crate::Outcome;
use crate::args::{Machine, Named};
use crate::common::output::{Output, ask_on_terminal, shown, while_read};
use crate::users::end_users::note_prefix;
use advice::Advice;
use switch::Target;

#[expect(clippy::too_many_lines, reason = "one arm for each command")]
pub(crate) async fn run(
    client: &Client,
    output: Output,
    command: Machine,
) -> anyhow::Result<Outcome> {
    let client_of = |name: &str| Advice::new(name).attach(&client.machine(name));
    match command {
        Machine::Ls => inspect::list(client, output).await?,
        Machine::Status(it) => inspect::status(&client_of(&it.name), output, &it.name).await?,
        Machine::Add(Named { name, args }) => add::run(client, output, &name, &args).await?,
        Machine::Ship(Named { name, args }) => ship::run(client, output, &name, &args).await?,
        Machine::DryRun(Named { name, args }) => {
            let tried = client_of(&name).trial(&args.module, args.commands).await?;
            output.print(&tried, dry_run::report)?;
            if !tried.dry_run.accepted {
                return Ok(Outcome::NotMet);
            }
        }
        Machine::Activate(Named { name, args }) => {
            let target = Target::find(client, output, &name).await?;
            target.confirm(&args.how)?;
            let keeps_rows = args.how.start() != Start::Empty;
            let is_confirmed = keeps_rows && target.review_plan(&args.module, args.how.yes).await?;
            target
                .activate(&args.module, &args.how, is_confirmed)
                .await?;
        }
        Machine::Rollback(Named { name, args }) => {
            let target = Target::find(client, output, &name).await?;
            target.roll_back(&args).await?;
        }
        Machine::DropPrevious(Named { name, args }) => {
            let question = format!(
                "Delete the rollback state of {}? Only a backup brings it back.",
                shown(name.as_bytes())
            );
            ask_on_terminal(&question, args.yes)?;
            switch::warn(
                &client_of(&name)
                    .drop_previous_with(args.force)
                    .await?
                    .warnings,
            );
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
        Machine::Describe(it) => describe::run(&client_of(&it.name), output).await?,
        Machine::Client(Named { name, args }) => {
            client::print(&client_of(&name), &name, args.react).await?;
        }
        Machine::Origins(Named { name, args }) => {
            crate::users::end_users::origins(&client_of(&name), output, &args).await?;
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
            return data::repair(&client_of(&name), &args).await;
        }
        Machine::Verify(Named { name, args }) => {
            return verify::run(&client_of(&name), output, args.repair).await;
        }
        Machine::Retry(it) => client_of(&it.name).retry().await?,
        Machine::Counter(Named { name, args }) => {
            client_of(&name)
                .set_counter(args.table.as_deref(), args.last, args.force)
                .await?;
        }
        Machine::Stats(it) => inspect::print_calls(&client_of(&it.name), output).await?,
        Machine::History(it) => inspect::print_history(&client_of(&it.name), output).await?,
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
        Machine::Rm(Named { name, args }) => {
            let question = format!(
                "Delete the state machine {} and its state? Only a backup brings it back.",
                shown(name.as_bytes())
            );
            ask_on_terminal(&question, args.yes)?;
            switch::warn(
                &client_of(&name)
                    .remove_machine_with(&name, args.force)
                    .await?
                    .warnings,
            );
            crate::users::end_users::warn_of_issuers(client, &name).await;
        }
    }
    Ok(Outcome::Done)
}
