//! `rkv module`: writing, building and uploading modules.

use anyhow::Context;
use rkv_client::Client;
use rkv_client::machines::MAIN;
use serde_json::json;

use crate::args::{Module, SharedModule};
use crate::author::Kind;
use crate::component::Component;
use crate::output::Output;
use crate::{Outcome, author, daemon, dev, script, sdk, uploads};

pub(crate) async fn run(
    client: &Client,
    output: Output,
    module: Module,
) -> anyhow::Result<Outcome> {
    match module {
        Module::Shared(verb) => run_shared(client, output, verb).await,
        Module::Test { source } => script::test(&source),
        Module::Wit { folder } => {
            sdk::write_interfaces(&folder)
                .with_context(|| format!("cannot write into {}", folder.display()))?;
            Ok(Outcome::Done)
        }
        Module::Rm { module } => {
            let module = uploads::full_id(client, &module).await?;
            client.remove_module(&module).await?;
            Ok(Outcome::Done)
        }
    }
}

pub(crate) async fn run_shared(
    client: &Client,
    output: Output,
    verb: SharedModule,
) -> anyhow::Result<Outcome> {
    match verb {
        SharedModule::New {
            folder,
            sdk,
            memory,
            ts,
            store,
        } => {
            let kind = match (memory, store) {
                (true, _) => Kind::Memory,
                (_, true) => Kind::Store,
                _ => Kind::Tables,
            };
            match ts {
                true => script::new(&folder)?,
                false => author::new(&folder, sdk.as_deref(), kind)?,
            }
            let package = folder.file_name().unwrap_or_default().to_string_lossy();
            let folder = folder.to_string_lossy();
            let machine = if store { MAIN } else { &package };
            let ship = output.syntax.ship_new_folder(machine, &folder, !memory);
            match ts {
                true => eprintln!("{folder}/{package}.ts has the service. Next: {ship}"),
                false => eprintln!("{folder}/src/lib.rs has the state machine. Next: {ship}"),
            }
        }
        SharedModule::Build { folder } => {
            let file = script::entry_of(&folder)
                .map_or_else(|| author::build(&folder), |entry| script::build(&entry))?;
            output.print(&json!({ "file": file }), |_| file.display().to_string())?;
        }
        SharedModule::Check { source, options } => {
            let code = daemon::check(Component::of(&source)?.path(), &options)?;
            return Ok(Outcome::Ended(code));
        }
        SharedModule::Dev { source } => return dev::run(output, &source).await,
        SharedModule::Upload { source } => {
            let (module, _) = uploads::send(client, Component::of(&source)?.path()).await?;
            output.print(&module, |module| module.module.clone())?;
        }
        SharedModule::Ls => {
            for module in client.modules().await? {
                output.print(&module, uploads::describe)?;
            }
        }
    }
    Ok(Outcome::Done)
}
