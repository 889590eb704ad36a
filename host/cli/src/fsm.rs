//! The state machine.

use std::io::{self, Write};
use std::path::PathBuf;
use std::time::Duration;

use rkv_client::Client;
use rkv_client::watch::Heard;
use serde_json::json;

use crate::args::Fsm;
use crate::component::Component;
use crate::dry_run::summary;
use crate::keys::read;
use crate::modules::{complete, describe};
use crate::output::{Output, shown, while_read};
use crate::switch::Target;
use crate::{Outcome, author, context, daemon, dev, ship};

/// The pause between two looks at the log of a node.
const LOG_INTERVAL: Duration = Duration::from_millis(500);

pub(crate) async fn run(client: &Client, output: Output, fsm: Fsm) -> anyhow::Result<Outcome> {
    match fsm {
        Fsm::New {
            folder,
            sdk,
            memory,
        } => {
            author::new(&folder, sdk.as_deref(), memory)?;
            let (place, flag) = (
                folder.display(),
                if memory { " --machine NAME" } else { "" },
            );
            eprintln!("{place}/src/lib.rs has the state machine. Next: rkv fsm ship {place}{flag}");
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
            let module = complete(&client, &module).await?;
            let tried = client.trial(&module, commands).await?;
            output.print(&tried, summary)?;
            if !tried.dry_run.accepted {
                return Ok(Outcome::NotMet);
            }
        }
        Fsm::Activate { module, how, on } => {
            let module = complete(client, &module).await?;
            let target = Target::find(client, &context::machine(on)).await?;
            target.agree(&how)?;
            target.activate(output, &module, &how).await?;
        }
        Fsm::Rollback {
            previous,
            force,
            yes,
            on,
        } => {
            let target = Target::find(client, &context::machine(on.clone())).await?;
            if context::named_machine(on).is_none() {
                target.expect_meant(yes).await?;
            }
            target.roll_back(output, previous, force, yes).await?;
        }
        Fsm::Check { source, options } => {
            let code = daemon::check(Component::of(&source)?.path(), &options)?;
            return Ok(Outcome::Ended(code));
        }
        Fsm::Ship(arguments) => ship::run(client, output, arguments).await?,
        Fsm::Log { follow, node, on } => {
            let client = client.machine(&context::machine(on));
            while_read(log(&client, output, node, follow)).await?;
        }
        Fsm::Call { command, file, on } => {
            let command = message(command, file)?;
            let client = client.machine(&context::machine(on));
            if let Some(response) = output.response(client.apply_bytes(command).await)? {
                print(&response)?;
            }
        }
        Fsm::Query { query, file, on } => {
            let query = message(query, file)?;
            let client = client.machine(&context::machine(on));
            print(&client.query_bytes(query).await?)?;
        }
        Fsm::Dev { source } => return dev::run(output, &source).await,
        Fsm::Events { prefix, after, on } => {
            let client = client.machine(&context::machine(on));
            while_read(events(&client, output, &prefix, after.as_deref())).await?;
        }
    }
    Ok(Outcome::Done)
}

/// A command or a query. As an argument, `-` is one like any other: a module may know it.
fn message(argument: Option<String>, file: Option<PathBuf>) -> anyhow::Result<Vec<u8>> {
    match file {
        Some(file) => read(&file),
        None => Ok(argument.unwrap_or_default().into_bytes()),
    }
}

/// Prints what the module has logged.
async fn log(
    client: &Client,
    output: Output,
    node: Option<u64>,
    follow: bool,
) -> anyhow::Result<()> {
    let mut last = 0;
    loop {
        let messages = match node {
            Some(node) => client.messages_of(node, last).await?,
            None => client.messages(last).await?,
        };
        for message in messages {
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

fn print(bytes: &[u8]) -> io::Result<()> {
    let mut stdout = io::stdout();
    stdout.write_all(bytes)?;
    // An answer in a pipe is what the module has sent.
    if io::IsTerminal::is_terminal(&stdout) {
        stdout.write_all(b"\n")?;
    }
    Ok(())
}
