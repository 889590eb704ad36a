//! `rkv kept`.

use anyhow::bail;
use rkv_client::Client;
use rkv_client::kept::KeptState;

use crate::args::{Kept, KeptExport};
use crate::common::output::{Output, ask_on_terminal, shown};
use crate::common::stats::memory;
use crate::keys::transfer;
use crate::machine::advice::Advice;
use crate::machine::report::{self, end_of};
use crate::module::uploads::{advise_repeating, noting_delay};
use crate::{Misuse, Outcome, machine};

pub(crate) async fn run(client: &Client, output: Output, command: Kept) -> anyhow::Result<Outcome> {
    match command {
        Kept::Ls { machine } => {
            for state in client.kept_states(machine.as_deref()).await? {
                output.print(&state, line)?;
            }
        }
        Kept::Export(args) => export(client, &args).await?,
        Kept::Restore { state, force, yes } => {
            // A state that was restored has ended. The leader answers a repetition, and explains any other failure.
            let found = client.kept_state(&state).await.ok();
            if let Some(found) = &found {
                ask_on_terminal(&format!("Restore {}?", title(found)), yes)?;
            }
            let client =
                Advice::new(found.as_ref().map_or(&state, |found| &found.machine)).attach(client);
            let restored = noting_delay(client.restore_kept(&state, force)).await;
            report::activated(output, &restored.map_err(advise_repeating)?)?;
        }
        Kept::Rm { state, yes } => {
            let found = client.kept_state(&state).await?;
            ask_on_terminal(&format!("Delete {} for good?", title(&found)), yes)?;
            let deleted = client.remove_kept(&state).await?;
            output.print(&deleted, |deleted| format!("deleted {}", title(deleted)))?;
        }
    }
    Ok(Outcome::Done)
}

fn title(state: &KeptState) -> String {
    format!(
        "the kept state {} of {}",
        state.id,
        shown(state.machine.as_bytes())
    )
}

fn line(state: &KeptState) -> String {
    let fields = [
        state.id.to_string(),
        state.machine.clone(),
        state.cause.clone(),
        format!("{} {}", state.name, state.version),
        memory(state.bytes, 0),
        end_of(state),
    ];
    fields.map(|field| shown(field.as_bytes())).join("\t")
}

async fn export(client: &Client, args: &KeptExport) -> anyhow::Result<()> {
    let state = client.kept_state(&args.state).await?;
    let id = state.id.to_string();
    if state.has_keys() && args.table.is_some() {
        bail!(Misuse(
            "that is the state of a store, which has no tables: leave out --table"
        ));
    }
    if state.has_tables() && args.prefix.is_some() {
        bail!(Misuse(
            "that is the state of a service, which has no keys: leave out the prefix, or use --table"
        ));
    }
    if state.has_keys() {
        let listing = client.kept_listing(&id, args.prefix.as_deref().unwrap_or_default());
        transfer::print_kept(client, listing.await?).await
    } else {
        // For a memory machine, the node names the other ways to read the state.
        let rows = client.export_kept_rows(&id, args.table.as_deref()).await?;
        machine::print_export(rows, args.format).await
    }
}
