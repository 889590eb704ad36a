//! The state machine.

use std::io::{self, Write};
use std::path::Path;
use std::time::Duration;

use anyhow::bail;
use rkv_client::machine::{Module, Start, Switched};
use rkv_client::machines::{Limits, MAIN};
use rkv_client::watch::Heard;
use rkv_client::{Client, Error};
use serde_json::json;

use crate::Outcome;
use crate::args::Fsm;
use crate::author;
use crate::component::Component;
use crate::context;
use crate::daemon;
use crate::dev;
use crate::dry_run::summary;
use crate::keys::read;
use crate::output::{Output, shown};

/// The pause between two looks at the log of a node.
const LOG_INTERVAL: Duration = Duration::from_millis(500);

fn describe(module: &Module) -> String {
    let description = module.description.clone().unwrap_or_default();
    format!(
        "{}\t{} {}\t{} bytes",
        module.module, description.name, description.version, module.size
    )
}

pub(crate) fn switched(switched: &Switched) -> String {
    format!("{} is active", switched.module)
}

fn start(reset: bool) -> Start {
    if reset { Start::Empty } else { Start::State }
}

pub(crate) async fn run(client: &Client, output: Output, fsm: Fsm) -> anyhow::Result<Outcome> {
    match fsm {
        Fsm::New { folder, sdk } => {
            author::new(&folder, sdk.as_deref())?;
            let place = folder.display();
            eprintln!(
                "{place}/src/lib.rs has the state machine. Next: rkv fsm ship {place} --machine NAME"
            );
        }
        Fsm::Build { folder } => {
            let file = author::build(&folder)?;
            output.print(&json!({ "file": file }), |_| file.display().to_string())?;
        }
        Fsm::Ls => {
            for module in client.modules().await? {
                output.print(&module, describe)?;
            }
        }
        Fsm::Upload { file } => {
            let module = client.upload(read(Component::of(&file)?.path())?).await?;
            output.print(&module, |module| module.module.clone())?;
        }
        Fsm::DryRun {
            module,
            commands,
            on,
        } => {
            let client = client.machine(&context::machine(on));
            let tried = match commands {
                Some(commands) => client.dry_run_with(&module, commands).await?,
                None => client.dry_run(&module).await?,
            };
            output.print(&tried, summary)?;
            if !tried.accepted {
                return Ok(Outcome::NotMet);
            }
        }
        Fsm::Activate { module, reset, on } => {
            let client = client.machine(&context::machine(on));
            output.print(&client.activate(&module, start(reset)).await?, switched)?;
        }
        Fsm::Rollback { previous, on } => {
            let client = client.machine(&context::machine(on));
            output.print(&client.roll_back(previous).await?, switched)?;
        }
        Fsm::Check { source, options } => {
            let code = daemon::check(Component::of(&source)?.path(), &options)?;
            return Ok(Outcome::Ended(code));
        }
        Fsm::Ship {
            file,
            unchecked,
            reset,
            on,
        } => {
            let component = Component::of(&file)?;
            let file = component.path();
            if !unchecked {
                daemon::check_before_shipping(file)?;
            }
            ship(client, output, file, reset, &context::machine(on)).await?;
        }
        Fsm::Log { follow, on } => {
            let client = client.machine(&context::machine(on));
            log(&client, output, follow).await?;
        }
        Fsm::Call { command, on } => {
            let client = client.machine(&context::machine(on));
            print(&client.apply_bytes(command).await?)?;
        }
        Fsm::Query { query, on } => {
            let client = client.machine(&context::machine(on));
            print(&client.query_bytes(query).await?)?;
        }
        Fsm::Dev { source } => return dev::run(output, &source).await,
        Fsm::Events { prefix, after, on } => {
            let client = client.machine(&context::machine(on));
            events(&client, output, &prefix, after.as_deref()).await?;
        }
    }
    Ok(Outcome::Done)
}

/// Prints what the module has logged.
async fn log(client: &Client, output: Output, follow: bool) -> anyhow::Result<()> {
    let mut last = 0;
    loop {
        for message in client.messages(last).await? {
            last = message.id;
            output.print(&message, |message| {
                let seconds = message.time_ms / 1_000;
                format!(
                    "{:02}:{:02}:{:02}\t{}\t{}",
                    seconds / 3_600 % 24,
                    seconds / 60 % 60,
                    seconds % 60,
                    message.level,
                    shown(message.text.as_bytes())
                )
            })?;
        }
        if !follow {
            return Ok(());
        }
        tokio::time::sleep(LOG_INTERVAL).await;
    }
}

/// Prints events until that fails.
pub(crate) async fn events(
    client: &Client,
    output: Output,
    prefix: &str,
    after: Option<&str>,
) -> anyhow::Result<()> {
    let mut listener = client.listen(prefix, after);
    loop {
        match listener.next().await? {
            Heard::Gap => eprintln!("rkv: events may be missing here"),
            Heard::Event(event) => {
                let (key, data) = (shown(&event.key), shown(&event.data));
                let json = json!({ "id": event.id, "key": key, "data": data });
                output.print(&json, |_| format!("{}\t{key}\t{data}", event.id))?;
            }
        }
    }
}

/// Gives a component to all nodes.
pub(crate) async fn upload(client: &Client, file: &Path) -> anyhow::Result<Module> {
    let module = client.upload(read(file)?).await?;
    eprintln!("uploaded {}", describe(&module).replace('\t', " "));
    Ok(module)
}

/// Whether a state machine has no module yet.
async fn is_new(client: &Client, name: &str) -> Result<bool, Error> {
    // Every node has the main one, and an older one knows no others.
    if name == MAIN {
        return Ok(false);
    }
    let machines = client.machines().await?;
    let found = machines.iter().find(|machine| machine.machine == name);
    Ok(found.is_none_or(|machine| machine.module.is_none()))
}

async fn ship(
    client: &Client,
    output: Output,
    file: &Path,
    reset: bool,
    machine: &str,
) -> anyhow::Result<()> {
    let module = upload(client, file).await?;
    if is_new(client, machine).await? {
        let added = client.add_machine(machine, &module.module, Limits::default());
        output.print(&added.await?, switched)?;
        eprintln!("the state machine {} is new", shown(machine.as_bytes()));
        return Ok(());
    }
    let client = client.machine(machine);
    // So that what is proposed here concerns this one, too.
    let option = match machine {
        MAIN => String::new(),
        name => format!(" --machine {}", shown(name.as_bytes())),
    };
    if !reset {
        let tried = client.dry_run(&module.module).await?;
        if let Some(reason) = &tried.reason {
            let reason = shown(reason.as_bytes());
            bail!(
                "the module cannot take over the state, and the old one stays: {reason}. --reset begins with an empty \
                 state and keeps the present one for `rkv fsm rollback --previous{option}`"
            );
        }
        eprintln!("{}", summary(&tried));
    }
    match client.activate(&module.module, start(reset)).await {
        Ok(done) => {
            output.print(&done, switched)?;
            if reset {
                eprintln!(
                    "until another module is activated, `rkv fsm rollback --previous{option}` brings back what was there \
                     before"
                );
            }
            Ok(())
        }
        Err(error @ Error::Unknown { .. }) => {
            let command = match machine {
                MAIN => "status",
                _ => "machine ls",
            };
            let hint = format!("`rkv {command}` tells which module is active");
            Err(anyhow::Error::from(error).context(hint))
        }
        Err(error) => Err(error.into()),
    }
}

fn print(bytes: &[u8]) -> io::Result<()> {
    let mut stdout = io::stdout();
    stdout.write_all(bytes)?;
    // An answer in a pipe is what the module has sent.
    if io::IsTerminal::is_terminal(&stdout) {
        stdout.write_all(b"\n")?;
    }
    Ok(())
}
