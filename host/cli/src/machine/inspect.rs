//! `rkv machine ls`, `status`, `history`, `stats` and `state`.

use rkv_client::Client;
use rkv_client::keys::encoded;
use rkv_client::machines::Details;
use rkv_client::switch::{Activation, Overview};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::common::output::{Output, shown};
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
pub(super) fn is_empty(it: &Details) -> bool {
    it.machine.module.is_none() && it.machine.quarantine.is_none() && !it.loading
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
    let problems: Vec<String> = quarantine
        .map(|reason| format!("out of order: {reason}"))
        .chain(details.loading.then(|| "loading".to_owned()))
        .chain(details.warnings.iter().map(|it| format!("warning: {it}")))
        .collect();
    format!(
        "{}\t{module}\t{}\t{}",
        machine.machine,
        shown(problems.join("; ").as_bytes()),
        room(
            machine.memory_bytes,
            details.memory_limit_bytes,
            details.map
        )
    )
}

pub(super) async fn status(client: &Client, output: Output, name: &str) -> anyhow::Result<()> {
    let json: Value = client
        .get_json(&format!("/machines/{}", encoded(name)))
        .await?;
    let overview = Overview::deserialize(&json)?;
    Ok(output.print(&json, |_| status_lines(&overview).join("\n"))?)
}

/// The active module, the earlier modules from newest to oldest, and the rollback state.
fn status_lines(overview: &Overview) -> Vec<String> {
    let line = |label: &str, it: &Activation| {
        let title = format!("{} {}", it.description.name, it.description.version);
        format!("{label}\t{}\t{}", it.module, shown(title.as_bytes()))
    };
    let mut lines = vec![match &overview.active {
        Some(active) => line("active", active),
        None => "no module".to_owned(),
    }];
    lines.extend(overview.history.iter().rev().map(|it| line("earlier", it)));
    lines.extend(overview.previous.iter().map(|state| {
        let last_copy = if state.last_copy {
            ", the last copy of its data"
        } else {
            ""
        };
        format!(
            "previous\t{}\trollback state, without the last {} commands{last_copy}",
            state.module, state.commands_since
        )
    }));
    lines.extend(overview.backups.iter().rev().map(|it| {
        format!(
            "backup\tkept/{}\tthe last copy of a state, on nodes {:?} until {}",
            shown(it.file.as_bytes()),
            it.nodes,
            rkv_tuple::time::format(it.until_ms.cast_signed())
        )
    }));
    lines
}

pub(super) async fn print_history(client: &Client, output: Output) -> anyhow::Result<()> {
    let overview = client.overview().await?;
    for it in overview.history.iter().chain(&overview.active).rev() {
        let time = it
            .time_ms
            .map(|ms| rkv_tuple::time::format(ms.cast_signed()));
        let (name, version) = (&it.description.name, &it.description.version);
        let json = json!({ "time": time, "user": it.user, "index": it.since, "module": it.module, "name": name, "version": version });
        let [time, user] =
            [&time, &it.user].map(|it| shown(it.as_deref().unwrap_or("-").as_bytes()));
        let title = shown(format!("{name} {version}").as_bytes());
        output.print(&json, |_| format!("{time}\t{user}\t{}\t{title}", it.module))?;
    }
    Ok(())
}

pub(super) async fn print_calls(client: &Client, output: Output) -> anyhow::Result<()> {
    Ok(output.print(&client.call_totals().await?, |all| {
        let lines = all.iter().map(|(name, it)| {
            let (name, calls) = (shown(name.as_bytes()), it.calls.max(1));
            format!(
                "\n{name}\t{}\t{}\t{}\t{}\t{}\t{}",
                it.calls,
                it.refusals,
                it.traps,
                it.time_us / calls,
                it.fuel / calls,
                it.exceptions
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
            output.print(pair, |it| {
                format!("{}\t{}", shown(&it.key), shown(&it.value))
            })?;
        }
        left = if more { left - pairs.len() as u64 } else { 0 };
        after = pairs.pop().map(|last| last.key);
    }
    Ok(())
}
