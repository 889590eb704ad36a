//! `rkv machine failures` and `rkv machine replay`.

use rkv_archive::time_text;
use rkv_client::Client;
use rkv_client::debugging::{
    Ending, FailureGroup, Failures, ModuleName, Recorded, RecordedCall, Replay, ReplayOptions,
    WrittenPair,
};
use serde::Serialize;

use crate::args::debugging as args;
use crate::cluster::{self, ask_each};
use crate::common::input::read_module;
use crate::common::output::{Output, escaped, shown, warn};
use crate::common::progress::during;
use crate::module::component::Component;
use crate::{Outcome, archive};

/// A group, and the node that has recorded it.
#[derive(Serialize)]
struct Listed {
    node: u64,
    #[serde(flatten)]
    group: FailureGroup,
}

pub(super) async fn failures(
    client: &Client,
    output: Output,
    name: &str,
    args: &args::Failures,
) -> anyhow::Result<()> {
    let nodes = match args.node {
        Some(node) => vec![client.failures(Some(node)).await?],
        None => {
            let (nodes, silent) =
                ask_each(client, async |client, id| client.failures(Some(id)).await).await?;
            silent.iter().for_each(|id| {
                warn(&format!(
                    "node {id} has not answered, so its failed queries are missing"
                ))
            });
            nodes
        }
    };
    let groups = merged(nodes);
    if groups.is_empty() {
        eprintln!(
            "no call of {} has trapped or thrown in the last day, or since the nodes started",
            shown(name.as_bytes())
        );
    }
    for listed in &groups {
        output.print(listed, |listed| group_text(name, listed))?;
    }
    Ok(())
}

/// Every node runs each command, but only its own queries. Returns the newest group last, next to the prompt.
fn merged(nodes: Vec<Failures>) -> Vec<Listed> {
    let has_commands = |group: &FailureGroup| group.calls.iter().any(|call| call.query.is_none());
    let failed_commands = |node: &&Failures| -> u64 {
        let groups = node.groups.iter().filter(|group| has_commands(group));
        groups.map(|group| group.count).sum()
    };
    // A node that has restarted has recorded fewer commands.
    let fullest = nodes
        .iter()
        .max_by_key(failed_commands)
        .map(|node| node.node);
    let with_node = |Failures { node, groups }: Failures| {
        groups.into_iter().map(move |group| Listed { node, group })
    };
    let mut kept: Vec<_> = nodes
        .into_iter()
        .flat_map(with_node)
        .filter(|listed| !listed.group.calls.is_empty())
        .filter(|listed| Some(listed.node) == fullest || !has_commands(&listed.group))
        .collect();
    kept.sort_by_key(|listed| listed.group.calls[0].time_ms);
    kept
}

fn module_text(module: &ModuleName) -> String {
    shown(format!("{} {} ({:.12})", module.name, module.version, module.id).as_bytes())
}

fn call_text(call: &RecordedCall) -> String {
    let id = call.query.map_or_else(
        || format!("index {}", call.index),
        |number| format!("query {number}"),
    );
    let caller = call
        .caller
        .as_ref()
        .map(|caller| format!(" by {}", escaped(caller)))
        .unwrap_or_default();
    format!("{id} at {}{caller}", time_text(call.time_ms))
}

fn input_text(call: &RecordedCall) -> String {
    if call.input.is_empty() && call.query.is_none() {
        "(timers: a replay shows the rows that they have read)".to_owned()
    } else {
        escaped(&call.input)
    }
}

fn group_text(name: &str, Listed { node, group }: &Listed) -> String {
    let count = match group.count {
        1 => "1 failure".to_owned(),
        count => format!("{count} failures since {}", time_text(group.first_ms)),
    };
    let mut lines = vec![
        format!(
            "{count}: {} of {}",
            shown(group.function.as_bytes()),
            module_text(&group.module)
        ),
        format!("  {}", escaped(&group.error)),
    ];
    lines.extend(
        group
            .stack
            .iter()
            .map(|line| format!("    {}", escaped(line))),
    );
    lines.extend(
        group
            .calls
            .iter()
            .map(|call| format!("  {}: {}", call_text(call), input_text(call))),
    );
    let newest = &group.calls[0];
    let flags = newest.query.map_or_else(
        || format!("--index {}", newest.index),
        |number| format!("--query {number} --node {node}"),
    );
    lines.push(format!(
        "  see more: rkv machine replay {} {flags}\n",
        shown(name.as_bytes())
    ));
    lines.join("\n")
}

pub(super) async fn replay(
    client: &Client,
    output: Output,
    name: &str,
    args: args::Replay,
) -> anyhow::Result<Outcome> {
    let component = args.source.as_deref().map(Component::of).transpose()?;
    let (module, index) = (
        component.as_ref().map(Component::path),
        args.index.unwrap_or_default(),
    );
    let replay = match &args.from {
        Some(place) => {
            archive::replay_call(
                place,
                archive::Call {
                    machine: name,
                    index,
                    module,
                    rule: args.rule.as_deref(),
                },
            )
            .await?
        }
        None => {
            let options = ReplayOptions {
                module: module
                    .map(read_module)
                    .transpose()?
                    .unwrap_or_default()
                    .into(),
                rule: args.rule,
                node: args.node,
            };
            let call = args.query.map_or(Recorded::Index(index), Recorded::Query);
            during("running the call again", on_any_node(client, call, options)).await?
        }
    };
    output.print(&replay, replay_text)?;
    Ok(if replay.ending == Ending::Failed {
        Outcome::NotMet
    } else {
        Outcome::Done
    })
}

/// Records are in memory, so a node that has restarted lacks those that the others still have.
async fn on_any_node(
    client: &Client,
    call: Recorded,
    options: ReplayOptions,
) -> anyhow::Result<Replay> {
    let first = client.replay(call, options.clone()).await;
    let may_move = options.node.is_none() && matches!(call, Recorded::Index(_));
    if may_move
        && first
            .as_ref()
            .is_err_and(|error| error.code() == Some("not_recorded"))
    {
        for member in cluster::list(client)
            .await?
            .iter()
            .filter(|member| member.node.reachable)
        {
            match client
                .replay(
                    call,
                    ReplayOptions {
                        node: Some(member.node.id),
                        ..options.clone()
                    },
                )
                .await
            {
                Err(error) if matches!(error.code(), Some("not_recorded" | "unreachable")) => {}
                answer => return Ok(answer?),
            }
        }
    }
    Ok(first?)
}

fn write_text(WrittenPair { key, old, new }: &WrittenPair) -> String {
    match (old, new) {
        _ if old == new => format!("{key} (undone)"),
        (_, None) => format!("{key} (deleted)"),
        (None, Some(new)) => format!("{key} = {new} (new)"),
        (Some(old), Some(new)) => format!("{key} = {new} (was {old})"),
    }
}

fn replay_text(replay: &Replay) -> String {
    let mut lines = vec![
        ("call", call_text(&replay.call)),
        ("module", module_text(&replay.module)),
    ];
    lines.push(("input", input_text(&replay.call)));
    lines.extend(replay.reads.iter().map(|pair| match &pair.value {
        Some(value) => ("read", escaped(&format!("{} = {value}", pair.key))),
        None => ("read", escaped(&format!("{} (missing)", pair.key))),
    }));
    lines.extend(
        replay
            .writes
            .iter()
            .map(|pair| ("write", escaped(&write_text(pair)))),
    );
    lines.extend(replay.events.iter().map(|event| ("event", escaped(event))));
    lines.extend(replay.more.then(|| {
        (
            "",
            "further reads, writes or events are not listed".to_owned(),
        )
    }));
    lines.extend(replay.log.iter().map(|message| ("log", escaped(message))));
    let note = if replay.ending == Ending::Failed {
        " (a trap is charged the whole limit)"
    } else {
        ""
    };
    lines.push(("fuel", format!("{}{note}", replay.call.fuel)));
    let label = match replay.ending {
        Ending::Succeeded => "answer",
        Ending::Refused => "refused",
        Ending::Failed => "failed",
    };
    lines.push((label, escaped(&replay.result)));
    lines.extend(replay.stack.iter().map(|line| ("", escaped(line))));
    let lines: Vec<_> = lines
        .iter()
        .map(|(label, text)| format!("{label:<8}{text}"))
        .collect();
    lines.join("\n")
}
