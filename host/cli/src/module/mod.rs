//! `rkv module`: writing, building and uploading modules.

pub(crate) mod component;
pub(crate) mod dev;
pub(crate) mod rust;
pub(crate) mod sdk;
mod test;
pub(crate) mod toolchain;
pub(crate) mod typescript;
pub(crate) mod uploads;

use anyhow::Context;
use rkv_client::Client;
use rkv_client::machines::MAIN;
use serde_json::json;

use crate::Outcome;
use crate::args::Module;
use crate::common::daemon;
use crate::common::output::Output;
use component::Component;
use rust::Kind;
use toolchain::Language;

pub(crate) async fn run(
    client: &Client,
    output: Output,
    module: Module,
) -> anyhow::Result<Outcome> {
    match module {
        Module::New {
            folder,
            sdk,
            memory,
            ts,
            rule,
            store,
            python,
            js,
            go,
        } => {
            if rule {
                rust::new(&folder, sdk.as_deref(), Kind::Rule)?;
                let folder = folder.display();
                eprintln!(
                    "{folder}/src/lib.rs has the rule. Next: rkv rule add NAME {folder} --prefix PREFIX"
                );
                return Ok(Outcome::Done);
            }
            let package = folder.file_name().unwrap_or_default().to_string_lossy();
            let chosen = [
                (python, Language::Python),
                (js, Language::JavaScript),
                (go, Language::Go),
            ];
            let source =
                if let Some((_, language)) = chosen.into_iter().find(|(is_chosen, _)| *is_chosen) {
                    language.create(&folder)?;
                    format!("{} has the state machine", language.main_file())
                } else if ts {
                    typescript::new(&folder)?;
                    format!("{package}.ts has the service")
                } else {
                    let kind = match (memory, store) {
                        (true, _) => Kind::Memory,
                        (_, true) => Kind::Store,
                        _ => Kind::Tables,
                    };
                    rust::new(&folder, sdk.as_deref(), kind)?;
                    "src/lib.rs has the state machine".to_owned()
                };
            let (folder, machine) = (folder.display(), if store { MAIN } else { &package });
            eprintln!("{folder}/{source}. Next: rkv machine ship {machine} {folder}");
        }
        Module::Build { folder } => {
            let file = match (Language::of(&folder), typescript::entry_of(&folder)) {
                (Some(language), _) => language.build(&folder, false)?,
                (None, Some(entry)) => typescript::build(&entry)?,
                (None, None) => rust::build(&folder)?,
            };
            output.print(&json!({ "file": file }), |_| file.display().to_string())?;
        }
        Module::Check { source, options } => {
            let code = daemon::check(Component::of(&source)?.path(), &options)?;
            return Ok(Outcome::Ended(code));
        }
        Module::Dev { source } => return dev::run(output, &source).await,
        Module::Upload { source } => {
            let (module, _) = uploads::send(client, Component::of(&source)?.path()).await?;
            output.print(&module, |module| module.module.clone())?;
        }
        Module::Ls => {
            for module in client.modules().await? {
                output.print(&module, uploads::describe)?;
            }
        }
        Module::Test { source, files } => return test::run(&source, files),
        Module::Wit { folder } => sdk::write_interfaces(&folder)
            .with_context(|| format!("cannot write into {}", folder.display()))?,
        Module::Rm { module } => client.remove_module(&module).await?,
    }
    Ok(Outcome::Done)
}
