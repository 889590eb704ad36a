//! `rkv machine add`, and the part of `ship` that adds a machine.

use rkv_client::machines::Details;
use rkv_client::tables::Schema;
use rkv_client::{Client, Error};

use super::advice::Advice;
use super::inspect::is_empty;
use super::switch::report;
use crate::args::{Add, LimitFlags};
use crate::common::daemon::warn_of_check;
use crate::common::output::{Output, shown};
use crate::module::component::Component;
use crate::module::uploads::{
    Uploaded, advise_repeating, id_in, noting_delay, undo_upload, upload,
};

pub(super) async fn run(
    client: &Client,
    output: Output,
    name: &str,
    add: &Add,
) -> anyhow::Result<()> {
    let (is_checked, options) = (!add.check.unchecked, &add.check.options);
    let module = if let Some(id) = id_in(&add.module) {
        let id = id.to_owned();
        if is_checked {
            match client.download(&id).await {
                Ok(bytes) => {
                    warn_of_check(Component::temporary(id.as_ref(), &bytes)?.path(), options)?
                }
                // This node may lack a module that the leader has, so let the leader decide.
                Err(error @ Error::Refused { .. }) => eprintln!("not checked: {error}"),
                Err(error) => return Err(error.into()),
            }
        }
        Uploaded { id, is_new: false }
    } else {
        let component = Component::of(&add.module)?;
        if is_checked {
            warn_of_check(component.path(), options)?;
        }
        upload(client, component.path()).await?
    };
    add_machine(client, output, name, &module, &add.limits).await
}

/// Adds a machine, and undoes the upload of its module if the cluster refuses.
pub(super) async fn add_machine(
    client: &Client,
    output: Output,
    name: &str,
    module: &Uploaded,
    limits: &LimitFlags,
) -> anyhow::Result<()> {
    let client = Advice::for_activation(name).attach(client);
    let added = noting_delay(client.add_machine_as(name, &module.id, limits.options())).await;
    // After an unknown outcome, the machine may still appear and need its module.
    if !matches!(added, Ok(_) | Err(Error::Unknown { .. })) {
        let client = client.single_round();
        warn_if_left_empty(&client, name).await;
        undo_upload(&client, module).await;
    }
    report(output, &added.map_err(advise_repeating)?)?;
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
    let is_left = |it: &Details| it.machine.machine == name && is_empty(it);
    let all = client.machine_details().await;
    if all.is_ok_and(|all| all.iter().any(is_left)) {
        eprintln!(
            "warning: {name} stays without a module until you add it again, or run `rkv machine rm {name}`"
        );
    }
}
