//! `rkv machine add`, and the part of `ship` that adds a machine.

use rkv_client::machines::Details;
use rkv_client::switch::Options;
use rkv_client::tables::Schema;
use rkv_client::{Client, Error};

use super::advice::Advice;
use super::dry_run::Detail;
use super::inspect::is_empty;
use super::report;
use super::switch::Attempt;
use crate::args::{Add, LocalCheck, Setup};
use crate::common::daemon::require_check;
use crate::common::output::{Output, shown};
use crate::module::component::Component;
use crate::module::uploads::{Uploaded, advise_repeating, id_in, undo_upload, upload};

pub(super) async fn run(
    client: &Client,
    output: Output,
    name: &str,
    add: &Add,
) -> anyhow::Result<()> {
    let client = &client.with_extras(add.setup.extras()?);
    let module = if let Some(id) = id_in(&add.module) {
        if add.check.is_wanted() {
            let component = Component::temporary(id.as_ref(), &client.download(id).await?)?;
            check_here(&component, &add.check, &add.setup)?;
        }
        Uploaded {
            id: id.to_owned(),
            is_new: false,
        }
    } else {
        let component = Component::of(&add.module)?;
        check_here(&component, &add.check, &add.setup)?;
        upload(client, component.path()).await?
    };
    let attempt = attempt(&add.setup, &add.check);
    add_machine(client, output, name, &module, attempt).await
}

/// Checks a component on this host, if the user has given options for the check.
pub(super) fn check_here(
    component: &Component,
    check: &LocalCheck,
    setup: &Setup,
) -> anyhow::Result<()> {
    if check.is_wanted() {
        require_check(component.path(), &check.options, setup.consent.yes)?;
    }
    Ok(())
}

pub(super) fn attempt(setup: &Setup, check: &LocalCheck) -> Attempt {
    // A leader of 0.4.0 refuses `confirm` for a new machine, so `--yes` waits until a leader asks for it.
    let options = check.add_to(setup.options()).confirm(false);
    Attempt {
        options,
        detail: Detail::Check,
        yes: setup.consent.yes,
    }
}

/// Adds a machine, and undoes the upload of its module if the cluster refuses.
pub(super) async fn add_machine(
    client: &Client,
    output: Output,
    name: &str,
    module: &Uploaded,
    attempt: Attempt,
) -> anyhow::Result<()> {
    let client = Advice::for_activation(name).attach(client);
    let request = async |client: &Client, options: Options| {
        client.add_machine_as(name, &module.id, options).await
    };
    let added = attempt.send(&client, request).await;
    // After an unknown outcome, the machine may still appear and need its module.
    if !matches!(added, Ok(_) | Err(Error::Unknown { .. })) {
        let client = client.single_round();
        warn_if_left_empty(&client, name).await;
        undo_upload(&client, module).await;
    }
    report::activated(output, &added.map_err(advise_repeating)?)?;
    list_open_functions(&client.single_round().machine(name)).await;
    Ok(())
}

/// Silent if the machine is no service, or if the caller may not read its schema.
async fn list_open_functions(client: &Client) {
    let Ok(schema) = client.schema::<Schema>().await else {
        return;
    };
    for (noun, functions) in [("command", &schema.commands), ("query", &schema.queries)] {
        for (name, function) in functions {
            let whom = match function.allow.as_deref() {
                Some("users") => "end users",
                Some("anyone") => "anyone, without a login",
                _ => continue,
            };
            eprintln!("opens the {noun} {} to {whom}", shown(name.as_bytes()));
        }
    }
}

/// The leader removes a machine whose first module is refused, unless it loses its leadership first. The CLI must not
/// remove the machine instead: another user may be adding a machine of the same name.
async fn warn_if_left_empty(client: &Client, name: &str) {
    let is_left = |details: &Details| details.machine.machine == name && is_empty(details);
    let all = client.machine_details().await;
    if all.is_ok_and(|all| all.iter().any(is_left)) {
        eprintln!(
            "warning: {name} stays without a module until you add it again, or run `rkv machine rm {name}`"
        );
    }
}
