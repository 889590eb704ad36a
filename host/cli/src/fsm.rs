//! `rkv fsm`: translates the older command lines into those of `rkv machine` and `rkv module`.
//!
//! The only logic here picks a machine when the user names none.

use std::path::Path;
use std::time::Duration;

use rkv_client::Client;
use rkv_client::machines::MAIN;
use rkv_client::switch::Overview;

use crate::args::{Call, Fsm, Machine, Named, RawMessage, Request, WithMachine};
use crate::common::context::variable;
use crate::common::output::{Output, ask_on_terminal, shown};
use crate::keys::read;
use crate::machine::ship;
use crate::machine::switch::Target;
use crate::{Outcome, machine, module};

/// Timeout for requests whose answers can only lead to a warning.
const WARNING_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) async fn run(client: &Client, output: Output, fsm: Fsm) -> anyhow::Result<Outcome> {
    let command = match fsm {
        Fsm::Module(verb) => return module::run_shared(client, output, verb).await,
        Fsm::Ship(old) if given_name(&old).is_none() => {
            let component = ship::checked_component(&old.args)?;
            let name = guess_machine(client, component.path(), old.args.how.reset).await?;
            ship::deploy(client, output, &name, &component, &old.args).await?;
            return Ok(Outcome::Done);
        }
        Fsm::Rollback(old) if given_name(&old).is_none() => {
            let main = Target::find(client, output, MAIN).await?;
            confirm_main_is_meant(client, &main.seen, old.args.yes).await?;
            main.roll_back(&old.args).await?;
            return Ok(Outcome::Done);
        }
        Fsm::Ship(old) => Machine::Ship(named(old)),
        Fsm::Rollback(old) => Machine::Rollback(named(old)),
        Fsm::DryRun(old) => Machine::DryRun(named(old)),
        Fsm::Activate(old) => Machine::Activate(named(old)),
        Fsm::Log(old) => Machine::Logs(named(old)),
        Fsm::Events(old) => Machine::Events(named(old)),
        Fsm::Call(old) => {
            let Named { name, args } = raw_request(old);
            let args = Call {
                request: args,
                deletes: false,
            };
            Machine::Call(Named { name, args })
        }
        Fsm::Query(old) => Machine::Query(raw_request(old)),
    };
    machine::run(client, output, command).await
}

fn given_name<T: clap::Args>(old: &WithMachine<T>) -> Option<String> {
    old.machine.clone().or_else(|| variable("RKV_MACHINE"))
}

fn named<T: clap::Args>(old: WithMachine<T>) -> Named<T> {
    Named {
        name: given_name(&old).unwrap_or_else(|| MAIN.to_owned()),
        args: old.args,
    }
}

fn raw_request(old: WithMachine<RawMessage>) -> Named<Request> {
    let Named { name, args } = named(old);
    let args = Request {
        function: None,
        arguments: String::new(),
        raw: args.message,
        file: args.file,
        watch: false,
        subject: None,
    };
    Named { name, args }
}

/// A service goes to the machine named after its module. It goes to `main` instead if that machine does not exist and
/// either `main` runs the service already or the user asks for a reset. Any other module goes to `main`.
async fn guess_machine(
    client: &Client,
    component: &Path,
    is_reset: bool,
) -> anyhow::Result<String> {
    let Some(name) = client.upload_service(read(component)?).await? else {
        return Ok(MAIN.to_owned());
    };
    let exists = client.machines().await?.iter().any(|it| it.machine == name);
    let runs_in_main = client.service().await?.as_ref() == Some(&name);
    Ok(match !exists && (runs_in_main || is_reset) {
        true => MAIN.to_owned(),
        false => name,
    })
}

/// Warns if another machine had a later activation than `main`. `rkv fsm ship` may have guessed that machine, so a user
/// who names none for the rollback may mean it, too.
async fn confirm_main_is_meant(client: &Client, main: &Overview, yes: bool) -> anyhow::Result<()> {
    let switched_at = |it: &Overview| it.history.last().and(it.active.as_ref()).map(|it| it.since);
    // Errors are ignored: the rollback may be needed to repair a cluster that cannot answer these requests.
    let brief = client.with_timeout(WARNING_TIMEOUT).single_round();
    let mut latest = (switched_at(main), None);
    for other in brief.machines().await.unwrap_or_default() {
        if let Ok(seen) = brief.machine(&other.machine).overview().await
            && switched_at(&seen) > latest.0
        {
            latest = (switched_at(&seen), Some(shown(other.machine.as_bytes())));
        }
    }
    let (_, Some(other)) = latest else {
        return Ok(());
    };
    eprintln!(
        "warning: this is about {MAIN}, but the last switch was in {other}: --machine {other} rolls that one back"
    );
    match switched_at(main) {
        Some(_) => ask_on_terminal(&format!("Roll back {MAIN}?"), yes),
        None => Ok(()),
    }
}
