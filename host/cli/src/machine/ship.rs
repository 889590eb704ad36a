//! `rkv machine ship`: build, check, upload, dry run and activation in one command.

use anyhow::{Context, bail};
use rkv_client::machine::{Start, Trial};
use rkv_client::machines::{Details, MAIN};
use rkv_client::remedy::Action;
use rkv_client::switch::Options;
use rkv_client::{Client, Error};

use super::add::add_machine;
use super::advice::with_flags;
use super::dry_run::{objections, summary};
use super::guard::Guard;
use super::inspect::is_empty;
use super::switch::Target;
use super::verify::{find_faults, stuck_job};
use crate::args::Ship;
use crate::common::daemon;
use crate::common::output::{Output, ask_on_terminal, shown};
use crate::common::progress::during;
use crate::module::component::Component;
use crate::module::uploads::{undo_upload, upload};

/// Further faults of rows are only counted.
const SHOWN_FAULTS: usize = 10;

/// The option of `rkvd fsm check` that `--yes` implies.
const ALLOW_EXCEPTIONS: &str = "--allow-exceptions";

/// The steps that follow an activation.
#[derive(Default)]
struct Aftercare {
    must_verify: bool,
    guard: Option<Guard>,
}

fn checked_component(ship: &Ship) -> anyhow::Result<Component> {
    let component = Component::of(&ship.source)?;
    if !ship.check.unchecked {
        let mut options = ship.check.options.clone();
        if ship.how.yes && !options.iter().any(|option| option == ALLOW_EXCEPTIONS) {
            options.push(ALLOW_EXCEPTIONS.to_owned());
        }
        daemon::require_check(component.path(), &options)?;
    }
    Ok(component)
}

/// Makes the source the active module of a machine, which is added if necessary.
pub(super) async fn run(
    client: &Client,
    output: Output,
    name: &str,
    ship: &Ship,
) -> anyhow::Result<()> {
    let component = checked_component(ship)?;
    // `main` always exists.
    if name != MAIN {
        let all = client.machine_details().await?;
        let found = all.iter().find(|it| it.machine.machine == name);
        if found.is_none_or(is_empty) {
            return add(client, output, &component, name, &all, ship).await;
        }
    }
    let target = Target::find(client, output, name).await?;
    target.confirm(&ship.how)?;
    let module = upload(client, component.path()).await?;
    let replaced = replace(&target, name, &module.id, ship).await;
    let is_unknown =
        |error: &anyhow::Error| matches!(error.downcast_ref(), Some(Error::Unknown { .. }));
    if replaced.as_ref().is_err_and(|error| !is_unknown(error)) {
        undo_upload(client, &module).await;
    }
    let Aftercare { must_verify, guard } = replaced?;
    // Faults of rows do not end the guard, but a switch back ends the verification.
    let verifying = async {
        anyhow::Ok(match must_verify {
            true => verify(&client.machine(name), &target, name).await,
            false => Ok(()),
        })
    };
    let guarding = async {
        match guard {
            Some(guard) => guard.watch().await,
            None => Ok(()),
        }
    };
    let (verified, ()) = tokio::try_join!(verifying, guarding)?;
    verified
}

/// Reads all rows with the new types, while the rollback state still has the old rows.
async fn verify(client: &Client, target: &Target, name: &str) -> anyhow::Result<()> {
    let name = shown(name.as_bytes());
    eprintln!("types have changed, so all rows are verified. Ctrl-C leaves the new version active");
    let mut left = SHOWN_FAULTS;
    let found = async {
        // `find_faults` warns of a job that is stuck.
        stuck_job(client, |job| job.kind != "delete").await?;
        find_faults(client, |fault| {
            if left > 0 {
                left -= 1;
                eprintln!("{}", shown(fault.message.as_bytes()));
            }
            Ok(())
        })
        .await
    }
    .await;
    let is_forbidden = |error: &anyhow::Error| matches!(error.downcast_ref::<Error>(), Some(Error::Refused { problem, .. }) if problem.status == 403);
    if found.as_ref().is_err_and(is_forbidden) {
        eprintln!(
            "warning: the rows were not verified, because that needs the role root: have root run `rkv machine verify {name}`"
        );
        return Ok(());
    }
    let found = found.with_context(|| {
        format!("the new version is active, but its rows were not verified: run `rkv machine verify {name}`")
    })?;
    if found.faults > 0 {
        bail!(
            "the new version is active, but {} rows have {} faults. To go on, list them with `rkv machine verify {name}`, \
             and fix them with its --repair or with `rkv machine put`. To go back, run `rkv machine rollback {name}`. {} \
             also restores the rows, and drops the writes since the activation",
            found.rows,
            found.faults,
            target.way_back()
        );
    }
    match found.rows {
        0 => eprintln!("the tables have no rows to verify"),
        rows => eprintln!("{rows} rows checked, 0 faults"),
    }
    Ok(())
}

/// Tries an uploaded module on the state of a machine, and activates it.
async fn replace(
    target: &Target,
    name: &str,
    module: &str,
    ship: &Ship,
) -> anyhow::Result<Aftercare> {
    let mut aftercare = Aftercare::default();
    // Another activation would replace the rollback state.
    let is_active = target
        .seen
        .active
        .as_ref()
        .is_some_and(|it| it.module == module);
    let is_plain =
        ship.how.start() == Start::State && ship.how.limits.options() == Options::default();
    if is_active && is_plain {
        eprintln!("{module} is active already, so nothing was changed");
        warn_of_no_guard(ship);
        return Ok(aftercare);
    }
    // A reset has no state to take over, and a start from a snapshot must not call the old module.
    let is_confirmed = match ship.how.start() {
        Start::State => {
            let tried = during(
                "running the dry run",
                target.client.trial(module, ship.commands),
            )
            .await
            .map_err(in_dry_run)?;
            match &tried.dry_run.reason {
                None => confirm_findings(&tried, ship)?,
                Some(reason) => handle_rejection(target, &tried, reason, ship)?,
            }
            aftercare.must_verify = tried.tables.as_ref().is_some_and(|it| it.types_changed);
            target.confirm_plan(&tried, ship.how.yes).await?
        }
        Start::Snapshot => target.review_plan(module, ship.how.yes).await?,
        Start::Empty => false,
    };
    if let Some(period) = ship.guard {
        aftercare.guard = Some(Guard::prepare(target, name, module, period).await?);
    }
    target.activate(module, &ship.how, is_confirmed).await?;
    Ok(aftercare)
}

fn warn_of_no_guard(ship: &Ship) {
    if ship.guard.is_some() {
        eprintln!("warning: no version was replaced, so --guard watches nothing");
    }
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
    warn_of_no_guard(ship);
    Ok(())
}

/// Prints the result of a successful dry run, and stops or asks if the new module behaves differently.
fn confirm_findings(tried: &Trial, ship: &Ship) -> anyhow::Result<()> {
    eprintln!("{}", summary(tried));
    let (yes, replay) = (ship.how.yes, tried.dry_run.replay.as_ref());
    let objections = objections(tried);
    if ship.strict {
        let doubts = [
            (
                !objections.is_empty() || tried.has_differences(),
                "found differences",
            ),
            (!tried.has_looked(), "replayed no command"),
            (
                replay.is_some_and(|it| it.reason.is_some())
                    || tried.store.as_ref().is_some_and(|it| it.reason.is_some()),
                "ended early",
            ),
        ];
        if let Some((_, doubt)) = doubts.iter().find(|(applies, _)| *applies) {
            bail!(
                "nothing was changed, because the dry run has {doubt}: ship without --strict to accept that"
            );
        }
    }
    if !objections.is_empty() && !yes {
        let limits = &ship.how.limits;
        let hint = match limits.fuel.or(limits.memory_mb) {
            Some(_) => ". The dry run had the present limits, not those of --fuel and --memory-mb",
            None => "",
        };
        bail!(
            "nothing was changed, because {}: --yes ships it all the same{hint}",
            objections.join(", and ")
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
    tried: &Trial,
    reason: &str,
    ship: &Ship,
) -> anyhow::Result<()> {
    let reason = shown(with_flags(reason).as_bytes());
    let action = tried.remedy.as_ref().and_then(|it| it.actions.first());
    let limits = &ship.how.limits;
    // A dry run uses the limits of the active module. The activation uses the new limits, and changes nothing if it
    // fails.
    let may_be_limit = matches!(
        action,
        Some(Action::RaiseQuota | Action::RaiseFuel | Action::RaiseMemory)
    );
    if may_be_limit
        && limits
            .memory_mb
            .or(limits.fuel)
            .or(limits.quota_mb)
            .is_some()
    {
        if ship.strict {
            bail!(
                "nothing was changed, because it cannot be tried within the present limits: {reason}. Ship without \
                 --strict to activate it untried"
            );
        }
        eprintln!("warning: it cannot be tried within the present limits: {reason}");
        return ask_on_terminal("Activate it untried?", ship.how.yes);
    }
    let advice = match action {
        Some(Action::RaiseQuota) => ". --quota-mb raises its quota".to_owned(),
        Some(Action::RaiseFuel | Action::RaiseMemory) => {
            ". --memory-mb and --fuel raise its limits".to_owned()
        }
        Some(Action::ResetState) => format!(
            ". `rkv machine ship` with a new name adds it beside the old one. --reset begins with an empty state and keeps \
             the present one for {}",
            target.way_back()
        ),
        _ => String::new(),
    };
    bail!("the module cannot take over the state, and the old one stays: {reason}{advice}")
}
