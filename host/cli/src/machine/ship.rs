//! `rkv machine ship`: build, upload and activation in one command.

use anyhow::{Context, bail};
use rkv_client::machines::{Details, MAIN};
use rkv_client::{Client, Error};

use super::add::{self, add_machine, check_here};
use super::advice::restore_rollback_state;
use super::dry_run::Detail;
use super::guard::Guard;
use super::inspect::is_empty;
use super::switch::{Attempt, Target};
use super::verify::{find_faults, stuck_job};
use crate::args::Ship;
use crate::common::output::{Output, ask_on_terminal, can_ask, shown};
use crate::common::progress::during;
use crate::module::component::Component;
use crate::module::toolchain::Language;
use crate::module::uploads::{is_unknown, undo_upload, upload};

/// Further faults of rows are only counted.
const SHOWN_FAULTS: usize = 10;

/// The steps that follow an activation.
#[derive(Default)]
struct Aftercare {
    must_verify: bool,
    guard: Option<Guard>,
}

/// Makes the source the active module of a machine, which is added if necessary.
pub(super) async fn run(
    client: &Client,
    output: Output,
    name: &str,
    ship: &Ship,
) -> anyhow::Result<()> {
    let client = &client.with_extras(ship.how.setup.extras()?);
    if let Some((target, module)) = with_same_sources(client, output, name, ship).await? {
        eprintln!(
            "the active module was built from the same sources. To ship a new build of them, pass the file from `rkv module build`"
        );
        target.confirm(&ship.how)?;
        return replace(&target, name, &module, ship)
            .await?
            .finish(client, name)
            .await;
    }
    let component = Component::of(&ship.source)?;
    check_here(&component, &ship.check, &ship.how.setup)?;
    // `main` always exists.
    if name != MAIN {
        let all = client.machine_details().await?;
        let found = all.iter().find(|details| details.machine.machine == name);
        if found.is_none_or(is_empty) {
            return add(client, output, &component, name, &all, ship).await;
        }
    }
    let target = Target::find(client, output, name).await?;
    target.confirm(&ship.how)?;
    let module = upload(client, component.path()).await?;
    let replaced = replace(&target, name, &module.id, ship).await;
    if replaced.as_ref().is_err_and(|error| !is_unknown(error)) {
        undo_upload(client, &module).await;
    }
    replaced?.finish(client, name).await
}

/// The machine and the id of its active module, if that was built from the present sources. Some tools build other bytes each time.
async fn with_same_sources(
    client: &Client,
    output: Output,
    name: &str,
    ship: &Ship,
) -> anyhow::Result<Option<(Target, String)>> {
    let hash = Language::of(&ship.source)
        .map(|language| language.source_hash(&ship.source))
        .transpose()?;
    let Some(hash) = hash.flatten().map(hex::encode) else {
        return Ok(None);
    };
    let target = match Target::find(client, output, name).await {
        Err(error) if error.code() == Some("no_such_machine") => return Ok(None),
        found => found?,
    };
    let active = target
        .seen
        .active
        .as_ref()
        .filter(|active| active.source.as_ref() == Some(&hash));
    let module = active.map(|active| active.module.clone());
    Ok(module.map(|module| (target, module)))
}

impl Aftercare {
    async fn finish(self, client: &Client, name: &str) -> anyhow::Result<()> {
        let Self { must_verify, guard } = self;
        // Faults of rows do not end the guard, but a switch back ends the verification.
        let verifying = async {
            anyhow::Ok(if must_verify {
                verify(&client.machine(name), name).await
            } else {
                Ok(())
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
}

/// Reads all rows with the new types, while the rollback state still has the old rows.
async fn verify(client: &Client, name: &str) -> anyhow::Result<()> {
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
            "the new version is active, but {} rows have {} faults. To keep the new version, list the faults with `rkv machine verify \
             {name}`, and fix them with that command's --repair or with `rkv machine put`. To go back, run `rkv machine rollback \
             {name}`. {} also restores the rows, and sets aside the writes since the activation",
            found.rows,
            found.faults,
            restore_rollback_state(&name)
        );
    }
    match found.rows {
        0 => eprintln!("the tables have no rows to verify"),
        rows => eprintln!("{rows} rows checked, 0 faults"),
    }
    Ok(())
}

/// Activates an uploaded module in a machine that has one.
async fn replace(
    target: &Target,
    name: &str,
    module: &str,
    ship: &Ship,
) -> anyhow::Result<Aftercare> {
    let mut attempt = target.attempt(module, &ship.how);
    attempt.options = ship.check.add_to(attempt.options);
    if can_ask()
        && !attempt.yes
        && !ship.how.strict
        && ship.how.has_dry_run()
        && attempt.detail == Detail::All
    {
        attempt = review(target, module, attempt).await?;
    }
    let guard = match ship.guard {
        Some(period) => Some(Guard::prepare(target, name, module, period).await?),
        None => None,
    };
    let done = target.activate(module, attempt).await?;
    if !done.changed {
        warn_of_no_guard(ship);
        return Ok(Aftercare::default());
    }
    let tables = done.dry_run.and_then(|report| report.tables);
    Ok(Aftercare {
        must_verify: tables.is_some_and(|tables| tables.types_changed),
        guard,
    })
}

/// Lets a person see the differences that would not stop the leader. Returns the attempt without what was done here.
async fn review(target: &Target, module: &str, attempt: Attempt) -> anyhow::Result<Attempt> {
    let tried = during(
        "running the dry run",
        target.client.trial_with(module, attempt.options),
    )
    .await;
    let tried = tried.context("nothing was changed, because the dry run has failed (--yes leaves it to the leader, and --untried skips it)")?;
    if !tried.stops.is_empty() {
        // The leader's refusal has the same report, and the way out.
        return Ok(attempt);
    }
    Detail::All.print(&tried);
    if tried.has_differences() {
        ask_on_terminal("Activate it despite these differences?", false)?;
    }
    let options = if tried.check.is_some() {
        attempt.options.unchecked(true)
    } else {
        attempt.options
    };
    Ok(Attempt {
        options,
        detail: Detail::Nothing,
        ..attempt
    })
}

fn warn_of_no_guard(ship: &Ship) {
    if ship.guard.is_some() {
        eprintln!("warning: no version was replaced, so --guard watches nothing");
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
    let names: Vec<&str> = all
        .iter()
        .map(|details| &*details.machine.machine)
        .collect();
    let shown_name = shown(name.as_bytes());
    let question = format!(
        "The cluster has {}. Add {shown_name} as a new state machine?",
        names.join(", ")
    );
    ask_on_terminal(&question, ship.how.setup.consent.yes)?;
    let module = upload(client, component.path()).await?;
    let attempt = add::attempt(&ship.how.setup, &ship.check);
    add_machine(client, output, name, &module, attempt).await?;
    eprintln!("the state machine {shown_name} is new");
    warn_of_no_guard(ship);
    Ok(())
}
