//! The state machines of the cluster.

use std::path::Path;

use rkv_client::Client;
use rkv_client::machines::{self, Limits};

use crate::Outcome;
use crate::args::Machine;
use crate::component::Component;
use crate::machine::{switched, upload};
use crate::output::{Output, shown};

/// Digits of the sha256 that is the id of a module.
const ID_DIGITS: usize = 64;

pub(crate) async fn run(
    client: &Client,
    output: Output,
    machine: Machine,
) -> anyhow::Result<Outcome> {
    match machine {
        Machine::Ls => {
            for machine in client.machines().await? {
                output.print(&machine, describe)?;
            }
        }
        Machine::Add {
            name,
            module,
            memory_mb,
            fuel,
        } => {
            let module = match id(&module) {
                Some(id) => id.to_owned(),
                None => upload(client, Component::of(&module)?.path()).await?.module,
            };
            let limits = Limits { memory_mb, fuel };
            let added = client.add_machine(&name, &module, limits).await?;
            output.print(&added, switched)?;
        }
        Machine::Rm { name } => client.remove_machine(&name).await?,
    }
    Ok(Outcome::Done)
}

fn describe(machine: &machines::Machine) -> String {
    let text = |text: &Option<String>| shown(text.as_deref().unwrap_or_default().as_bytes());
    let mut line = format!("{}\t", machine.machine);
    line += &match machine.module {
        Some(_) => format!(
            "{}\t{} {}",
            text(&machine.module),
            text(&machine.name),
            text(&machine.version)
        ),
        None => "no module".to_owned(),
    };
    if machine.quarantine.is_some() {
        line += &format!("\tout of order: {}", text(&machine.quarantine));
    }
    line
}

/// The id of a module, unless it is the path of one.
fn id(module: &Path) -> Option<&str> {
    let text = module.to_str()?;
    let is_id = text.len() == ID_DIGITS && text.bytes().all(|digit| digit.is_ascii_hexdigit());
    is_id.then_some(text)
}
