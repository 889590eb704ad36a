//! From a folder or a file to an active module.

use std::path::Path;

use anyhow::bail;
use rkv_client::Client;
use rkv_client::machine::Start;
use rkv_client::machines::{Details, MAIN};

use crate::args::Ship;
use crate::component::Component;
use crate::dry_run::summary;
use crate::keys::read;
use crate::modules::upload;
use crate::output::{Output, ask_on_terminal, shown};
use crate::switch::Target;
use crate::wording::with_flags;
use crate::{context, daemon, machines};

pub(crate) async fn run(client: &Client, output: Output, ship: Ship) -> anyhow::Result<()> {
    let component = Component::of(&ship.file)?;
    if !ship.unchecked {
        daemon::check_before_shipping(component.path(), &ship.options)?;
    }
    let name = match context::named_machine(ship.on.clone()) {
        Some(name) => name,
        None => own_machine(client, component.path(), &ship).await?,
    };
    // Every node has the main one, and an older one knows no others.
    if name != MAIN {
        let all = client.machine_details().await?;
        let found = all.iter().find(|it| it.machine.machine == name);
        if found.is_none_or(machines::is_empty) {
            return add(client, output, component.path(), &name, &all, &ship).await;
        }
    }
    let target = Target::find(client, &name).await?;
    target.agree(&ship.how)?;
    let module = upload(client, component.path()).await?.module;
    // A reset has no state to take over, and a start from a snapshot must not call the old module.
    if ship.how.start() == Start::State {
        try_out(&target, &module, &ship).await?;
    }
    target.activate(output, &module, &ship.how).await
}

/// The state machine for a module if the user names none. A service has its own, unless it runs in the main one, or is to
/// replace that one's state.
async fn own_machine(client: &Client, file: &Path, ship: &Ship) -> anyhow::Result<String> {
    let Some(name) = client.upload_service(read(file)?).await? else {
        return Ok(MAIN.to_owned());
    };
    let exists = client.machines().await?.iter().any(|it| it.machine == name);
    let is_main = client.service().await?.as_ref() == Some(&name);
    Ok(match !exists && (is_main || ship.how.reset) {
        true => MAIN.to_owned(),
        false => name,
    })
}

async fn add(
    client: &Client,
    output: Output,
    file: &Path,
    name: &str,
    all: &[Details],
    ship: &Ship,
) -> anyhow::Result<()> {
    let names: Vec<&str> = all.iter().map(|it| &*it.machine.machine).collect();
    let shown_name = shown(name.as_bytes());
    let question = format!(
        "The cluster has {}. Add {shown_name} as a new state machine?",
        names.join(", ")
    );
    ask_on_terminal(&question, ship.how.yes)?;
    let module = upload(client, file).await?.module;
    machines::add(client, output, name, &module, &ship.how.room).await?;
    eprintln!("the state machine {shown_name} is new");
    Ok(())
}

/// Runs the module on a copy of the state, and with the newest commands of the log.
async fn try_out(target: &Target, module: &str, ship: &Ship) -> anyhow::Result<()> {
    let tried = target.client.trial(module, ship.commands).await?;
    if let Some(reason) = &tried.dry_run.reason {
        let is_limit = ["fuel", "memory", "quota"]
            .iter()
            .any(|it| reason.contains(it));
        let reason = shown(with_flags(reason).as_bytes());
        let room = &ship.how.room;
        if is_limit && room.memory_mb.or(room.fuel).or(room.quota_mb).is_some() {
            // A dry run has the limits of the active module. The activation has the new ones, and fails without harm.
            eprintln!("warning: it cannot be tried within the present limits: {reason}");
            return ask_on_terminal("Activate it untried?", ship.how.yes);
        }
        let advice = match is_limit {
            true if reason.contains("quota") => "--quota-mb raises its quota".to_owned(),
            true => "--memory-mb and --fuel raise its limits".to_owned(),
            false => format!(
                "--machine with a new name adds it beside the old one. --reset begins with an empty state and keeps the \
                 present one for {}",
                target.way_back()
            ),
        };
        bail!("the module cannot take over the state, and the old one stays: {reason}. {advice}");
    }
    eprintln!("{}", summary(&tried));
    let replay = tried.dry_run.replay.as_ref();
    if replay.is_none_or(|replay| replay.commands == 0) {
        eprintln!(
            "warning: no command of the log was run again, so a changed meaning of the state would not show"
        );
    }
    match tried.has_differences() {
        true => ask_on_terminal("Activate it despite these differences?", ship.how.yes),
        false => Ok(()),
    }
}
