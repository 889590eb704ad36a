//! `rkv machine ls`, `status`, `history`, `stats` and `state`.

use rkv_archive::time_text;
use rkv_client::Client;
use rkv_client::keys::encoded;
use rkv_client::machines::Details;
use rkv_client::switch::{Activation, Overview};
use serde::Deserialize;
use serde_json::{Value, json};

use super::report::end_of;
use crate::common::output::{Output, setting, shown};
use crate::common::stats::room;

/// Pairs per request.
const PAGE_PAIRS: u64 = 1_000;

pub(super) async fn list(client: &Client, output: Output) -> anyhow::Result<()> {
    for machine in client.machine_details().await? {
        output.print(&machine, line)?;
    }
    Ok(())
}

/// Whether a machine has no module. A machine that is loading or quarantined also shows no module, but has a state.
pub(super) fn is_empty(details: &Details) -> bool {
    details.machine.module.is_none() && details.machine.quarantine.is_none() && !details.loading
}

/// One line of `rkv machine ls`. Scripts rely on the column of problems being empty for a healthy machine.
fn line(details: &Details) -> String {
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
    let mut problems = Vec::from_iter(quarantine.map(|reason| format!("out of order: {reason}")));
    problems.extend(details.loading.then(|| "loading".to_owned()));
    for warning in &details.warnings {
        problems.push(format!("warning: {warning}"));
    }
    let problems = shown(problems.join("; ").as_bytes());
    let room = room(
        machine.memory_bytes,
        details.memory_limit_bytes,
        details.map,
    );
    format!("{}\t{module}\t{problems}\t{room}", machine.machine)
}

pub(super) async fn status(client: &Client, output: Output, name: &str) -> anyhow::Result<()> {
    let json: Value = client
        .get_json(&format!("/machines/{}", encoded(name)))
        .await?;
    let overview = Overview::deserialize(&json)?;
    Ok(output.print(&json, |_| status_lines(&overview).join("\n"))?)
}

/// The name and the version of the module.
fn title(activation: &Activation) -> String {
    let description = &activation.description;
    shown(format!("{} {}", description.name, description.version).as_bytes())
}

/// The active module, the earlier modules from newest to oldest, the rollback state, and the kept states.
fn status_lines(overview: &Overview) -> Vec<String> {
    let line = |label: &str, activation: &Activation| {
        format!("{label}\t{}\t{}", activation.module, title(activation))
    };
    let mut lines = vec![match &overview.active {
        Some(active) => line("active", active),
        None => "no module".to_owned(),
    }];
    let settings = overview.active.iter().flat_map(|active| &active.settings);
    lines.extend(
        settings.map(|(name, value)| format!("setting\t{}", setting(name, value, usize::MAX))),
    );
    for earlier in overview.history.iter().rev() {
        let settings = earlier
            .settings
            .iter()
            .map(|(name, value)| format!("\t{}", setting(name, value, 40)));
        lines.push(line("earlier", earlier) + &settings.collect::<String>());
    }
    lines.extend(overview.previous.iter().map(|state| {
        format!(
            "previous\t{}\trollback state, without the last {} commands",
            state.module, state.commands_since
        )
    }));
    lines.extend(overview.kept.iter().rev().map(|state| {
        let (id, cause) = (state.id, shown(state.cause.as_bytes()));
        format!(
            "kept\t{}\tstate {id}, from before the {cause}, {}",
            state.module,
            end_of(state)
        )
    }));
    lines.extend(overview.backups.iter().rev().map(|backup| {
        format!(
            "backup\tkept/{}\tthe last copy of a state, on nodes {:?} until {}",
            shown(backup.file.as_bytes()),
            backup.nodes,
            time_text(backup.until_ms)
        )
    }));
    lines
}

pub(super) async fn print_history(client: &Client, output: Output) -> anyhow::Result<()> {
    let overview = client.overview().await?;
    for activation in overview.history.iter().chain(&overview.active).rev() {
        let Activation {
            module,
            since,
            user,
            user_hidden,
            description,
            message,
            settings,
            ..
        } = activation;
        let time = activation.time_ms.map(time_text);
        let (name, version) = (&description.name, &description.version);
        let json = json!({
            "time": time, "user": user, "user_hidden": user_hidden, "index": since, "module": module, "name": name,
            "version": version, "message": message, "settings": settings,
        });
        let nobody = if *user_hidden {
            "(only root sees the name)"
        } else {
            "-"
        };
        let time = time.as_deref().unwrap_or("-");
        let user = shown(user.as_deref().unwrap_or(nobody).as_bytes());
        let title = title(activation);
        let message = message
            .as_ref()
            .map(|message| format!("\t{}", shown(message.as_bytes())))
            .unwrap_or_default();
        output.print(&json, |_| {
            format!("{time}\t{user}\t{module}\t{title}{message}")
        })?;
    }
    Ok(())
}

pub(super) async fn print_calls(client: &Client, output: Output) -> anyhow::Result<()> {
    Ok(output.print(&client.call_totals().await?, |all| {
        let lines = all.iter().map(|(name, totals)| {
            let (name, calls) = (shown(name.as_bytes()), totals.calls.max(1));
            format!(
                "\n{name}\t{}\t{}\t{}\t{}\t{}\t{}",
                totals.calls,
                totals.refusals,
                totals.traps,
                totals.time_us / calls,
                totals.fuel / calls,
                totals.exceptions
            )
        });
        "function\tcalls\trefusals\ttraps\tµs per call\tfuel per call\texceptions".to_owned()
            + &lines.collect::<String>()
    })?)
}

/// The pages are read one after another, so they are not one consistent snapshot.
pub(super) async fn print_pairs(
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
            output.print(pair, |pair| {
                format!("{}\t{}", shown(&pair.key), shown(&pair.value))
            })?;
        }
        left = if more { left - pairs.len() as u64 } else { 0 };
        after = pairs.pop().map(|last| last.key);
    }
    Ok(())
}
