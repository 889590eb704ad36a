//! `rkv machine ship`: build, check, upload, dry run and activation in one command.

use anyhow::bail;
use rkv_client::machine::{Start, Trial};
use rkv_client::machines::{Details, MAIN};
use rkv_client::remedy::Action;
use rkv_client::switch::Options;
use rkv_client::{Client, Error};

use super::add::add_machine;
use super::advice::with_flags;
use super::dry_run::summary;
use super::inspect::is_empty;
use super::switch::Target;
use crate::args::Ship;
use crate::component::Component;
use crate::daemon;
use crate::output::{Output, ask_on_terminal, shown};
use crate::syntax::Syntax;
use crate::uploads::{noting_delay, undo_upload, upload};

/// The local steps: builds the component and checks it.
pub(crate) fn checked_component(ship: &Ship) -> anyhow::Result<Component> {
    let component = Component::of(&ship.source)?;
    if !ship.check.unchecked {
        daemon::require_check(component.path(), &ship.check.options)?;
    }
    Ok(component)
}

/// The steps in the cluster: makes the component the active module of a machine, which is added if necessary.
pub(crate) async fn deploy(
    client: &Client,
    output: Output,
    name: &str,
    component: &Component,
    ship: &Ship,
) -> anyhow::Result<()> {
    // `main` always exists, and older nodes cannot list machines.
    if name != MAIN {
        let all = client.machine_details().await?;
        let found = all.iter().find(|it| it.machine.machine == name);
        if found.is_none_or(is_empty) {
            return add(client, output, component, name, &all, ship).await;
        }
    }
    let target = Target::find(client, output, name).await?;
    target.confirm(&ship.how)?;
    let module = upload(client, component.path()).await?;
    let replaced = replace(&target, output, &module.id, ship).await;
    let is_unknown =
        |error: &anyhow::Error| matches!(error.downcast_ref(), Some(Error::Unknown { .. }));
    if replaced.as_ref().is_err_and(|error| !is_unknown(error)) {
        undo_upload(client, output, &module).await;
    }
    replaced
}

/// Tries an uploaded module on the state of a machine, and activates it.
async fn replace(target: &Target, output: Output, module: &str, ship: &Ship) -> anyhow::Result<()> {
    // Another activation would replace the rollback state. `rkv fsm ship` keeps its released behaviour.
    let is_active = target
        .seen
        .active
        .as_ref()
        .is_some_and(|it| it.module == module);
    let is_plain =
        ship.how.start() == Start::State && ship.how.limits.options() == Options::default();
    if is_active && is_plain && output.syntax == Syntax::Current {
        eprintln!("{module} is active already, so nothing was changed");
        return Ok(());
    }
    // A reset has no state to take over, and a start from a snapshot must not call the old module.
    let is_confirmed = match ship.how.start() {
        Start::State => {
            let tried = noting_delay(target.client.trial(module, ship.commands))
                .await
                .map_err(in_dry_run)?;
            match &tried.dry_run.reason {
                None => confirm_findings(&tried, ship.how.yes)?,
                Some(reason) => handle_rejection(target, output, &tried, reason, ship)?,
            }
            target.confirm_plan(&tried, module, ship.how.yes).await?
        }
        Start::Snapshot => target.review_plan(module, ship.how.yes).await?,
        Start::Empty => false,
    };
    target.activate(module, &ship.how, is_confirmed).await
}

/// Names the step in which no node has answered.
fn in_dry_run(error: Error) -> anyhow::Error {
    match error {
        Error::Unavailable { .. } => anyhow::Error::from(error)
            .context("the dry run has not ended, and nothing was changed (a large state may need a longer --timeout, such as 10m)"),
        error => error.into(),
    }
}

/// Asks first, because the name may be a typo for an existing machine.
async fn add(
    client: &Client,
    output: Output,
    component: &Component,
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
    let module = upload(client, component.path()).await?;
    add_machine(client, output, name, &module, &ship.how.limits).await?;
    eprintln!("the state machine {shown_name} is new");
    Ok(())
}

/// Prints the result of a successful dry run, and asks for confirmation if the new module behaves differently.
fn confirm_findings(tried: &Trial, yes: bool) -> anyhow::Result<()> {
    eprintln!("{}", summary(tried));
    let replay = tried.dry_run.replay.as_ref();
    if replay.is_none_or(|replay| replay.commands == 0) {
        eprintln!(
            "warning: no command of the log was run again, so a changed meaning of the state would not show"
        );
    }
    match tried.has_differences() {
        true => ask_on_terminal("Activate it despite these differences?", yes),
        false => Ok(()),
    }
}

/// Fails with advice, unless the dry run may have failed only because of limits that the user is raising.
fn handle_rejection(
    target: &Target,
    output: Output,
    tried: &Trial,
    reason: &str,
    ship: &Ship,
) -> anyhow::Result<()> {
    let reason = shown(with_flags(reason).as_bytes());
    let action = tried.remedy.as_ref().and_then(|it| it.actions.first());
    let limits = &ship.how.limits;
    // A dry run uses the limits of the active module. The activation uses the new limits, and changes nothing if it
    // fails. Older nodes send no remedy, so there any rejection may be due to a limit.
    let may_be_limit = matches!(
        action,
        None | Some(Action::RaiseQuota | Action::RaiseFuel | Action::RaiseMemory)
    );
    if may_be_limit
        && limits
            .memory_mb
            .or(limits.fuel)
            .or(limits.quota_mb)
            .is_some()
    {
        eprintln!("warning: it cannot be tried within the present limits: {reason}");
        return ask_on_terminal("Activate it untried?", ship.how.yes);
    }
    let advice = match action {
        Some(Action::RaiseQuota) => ". --quota-mb raises its quota".to_owned(),
        Some(Action::RaiseFuel | Action::RaiseMemory) => {
            ". --memory-mb and --fuel raise its limits".to_owned()
        }
        Some(Action::ResetState) => format!(
            ". {} adds it beside the old one. --reset begins with an empty state and keeps the present one for {}",
            output.syntax.new_machine(),
            target.way_back()
        ),
        _ => String::new(),
    };
    bail!("the module cannot take over the state, and the old one stays: {reason}{advice}")
}
