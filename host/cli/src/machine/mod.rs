//! The state machines of the cluster.

use rkv_client::machines::Details;
use rkv_client::{Client, Error};

use crate::args::{Machine, Room};
use crate::component::Component;
use crate::modules::{complete, id_in, upload};
use crate::output::{Output, ask_on_terminal, shown};
use crate::stats::room;
use crate::switch::report;
use crate::wording::{reworded, with_flags};
use crate::{Outcome, describe, tables};

/// Pairs in one request.
const PAGE_PAIRS: u64 = 1_000;

pub(crate) async fn run(
    client: &Client,
    output: Output,
    machine: Machine,
) -> anyhow::Result<Outcome> {
    match machine {
        Machine::Ls => {
            for machine in client.machine_details().await? {
                output.print(&machine, describe)?;
            }
        }
        Machine::Add { name, module, room } => {
            let module = match id_in(&module) {
                Some(id) => complete(client, id).await?,
                None => upload(client, Component::of(&module)?.path()).await?.module,
            };
            add(client, output, &name, &module, &room).await?;
        }
        Machine::Describe { name } => describe::run(&client.machine(&name), output).await?,
        Machine::Call {
            name,
            function,
            arguments,
        } => tables::call(&client.machine(&name), output, &function, arguments).await?,
        Machine::Rows {
            name,
            table,
            prefix,
            limit,
        } => tables::print_rows(&client.machine(&name), &table, &prefix, limit).await?,
        Machine::State {
            name,
            prefix,
            limit,
        } => {
            print_pairs(client, output, &name, prefix.as_encoded_bytes(), limit).await?;
        }
        Machine::Rm { name, yes } => {
            let question = format!(
                "Delete the state machine {} and its state? Only a backup brings it back.",
                shown(name.as_bytes())
            );
            ask_on_terminal(&question, yes)?;
            client.remove_machine(&name).await?;
        }
    }
    Ok(Outcome::Done)
}

/// Each page is of its own moment.
async fn print_pairs(
    client: &Client,
    output: Output,
    name: &str,
    prefix: &[u8],
    limit: Option<u64>,
) -> anyhow::Result<()> {
    let (mut left, mut after) = (limit.unwrap_or(u64::MAX), None);
    while left > 0 {
        let page = client.pairs(name, prefix, after.as_deref(), left.min(PAGE_PAIRS) as u32);
        let (mut pairs, more) = page.await?;
        for pair in &pairs {
            output.print(pair, |it| {
                format!("{}\t{}", shown(&it.key), shown(&it.value))
            })?;
        }
        left = if more { left - pairs.len() as u64 } else { 0 };
        after = pairs.pop().map(|last| last.key);
    }
    Ok(())
}

pub(crate) async fn add(
    client: &Client,
    output: Output,
    name: &str,
    module: &str,
    room: &Room,
) -> anyhow::Result<()> {
    let reword = |detail: &str| match detail.contains("/activate") {
        true => format!("{detail}, as does `rkv fsm ship --machine {name}`"),
        false => with_flags(detail),
    };
    let added = client.add_machine_as(name, module, room.options());
    let added = added.await.map_err(|error| reworded(error, reword));
    if !matches!(added, Ok(_) | Err(Error::Unknown { .. })) {
        let all = client.single_round().machine_details().await;
        let is_left = |it: &Details| it.machine.machine == name && is_empty(it);
        if all.is_ok_and(|all| all.iter().any(is_left)) {
            eprintln!(
                "warning: {name} stays without a module until you add it again, or run `rkv machine rm {name}`"
            );
        }
    }
    Ok(report(output, &added?)?)
}

/// Whether it has no module. One that a node is loading or repairing shows none, and has a state.
pub(crate) fn is_empty(it: &Details) -> bool {
    it.machine.module.is_none() && it.machine.quarantine.is_none() && !it.loading
}

/// The column of troubles is empty if there are none: scripts look at it.
fn describe(details: &Details) -> String {
    let machine = &details.machine;
    let text = |text: &Option<String>| shown(text.as_deref().unwrap_or_default().as_bytes());
    let module = match machine.module {
        Some(_) => format!(
            "{}\t{} {}",
            text(&machine.module),
            text(&machine.name),
            text(&machine.version)
        ),
        None => "no module".to_owned(),
    };
    let quarantine = machine.quarantine.iter();
    let troubles: Vec<String> = quarantine
        .map(|reason| format!("out of order: {reason}"))
        .chain(details.loading.then(|| "loading".to_owned()))
        .chain(details.warnings.iter().map(|it| format!("warning: {it}")))
        .collect();
    format!(
        "{}\t{module}\t{}\t{}",
        machine.machine,
        shown(troubles.join("; ").as_bytes()),
        room(
            machine.memory_bytes,
            details.memory_limit_bytes,
            details.map
        )
    )
}
