//! Comparisons of a node with the model, and with the other nodes.

use std::collections::BTreeSet;
use std::collections::btree_map::Entry as Slot;
use std::fmt::Debug;

use anyhow::{Context, bail, ensure};
use openraft::EntryPayload;
use rkv_types::{LogIndex, NodeId, TrapKind};
use rkv_wire::{Command, Entry, LogId, Proposal, Reply};

use crate::Checked;
use crate::model::{Machine, Name, State};
use crate::node::{Node, Transfer};
use crate::rows::{Op, SUMMARY, is_summary};
use crate::store::Store;
use crate::world::{Record, addressed, at};

/// The number of log indexes that a restored cluster skips.
const RESTORE_GAP: LogIndex = 1_000_000;

/// Truncates the debug output, to omit the padding of a large reply.
fn short(value: &impl Debug) -> String {
    format!("{value:?}").chars().take(300).collect()
}

fn equal<T: PartialEq + Debug>(what: &str, found: &T, expected: &T) -> Checked {
    ensure!(
        found == expected,
        "{what} is {}, not {}",
        short(found),
        short(expected)
    );
    Ok(())
}

pub(crate) fn reply(index: LogIndex, reply: &Reply, record: &mut Record<'_>) -> Checked {
    let expected = &record.expected[at(index)];
    if !expected.allows(reply) {
        let (reply, expected) = (short(reply), short(expected));
        bail!("the reply to #{index} is {reply}, not {expected}");
    }
    record.history.count(match reply {
        Reply::Done => "Done",
        Reply::Response(_) => "Response",
        Reply::Refused(_) => "Refused",
        Reply::Trapped(TrapKind::OverQuota) => "OverQuota",
        Reply::Trapped(_) => "Trapped",
        Reply::NoModule => "NoModule",
        Reply::Rejected(_) => "Rejected",
        Reply::Activated { .. } => "Activated",
        Reply::Unapplied(_) => "Unapplied",
        Reply::AlreadyApplied { .. } => "AlreadyApplied",
        Reply::TooManyKeys => "TooManyKeys",
        Reply::KeyReused => "KeyReused",
        Reply::RightsChanged => "RightsChanged",
    });
    Ok(())
}

/// Checks a node that has applied all entries up to `index`. `is_replaying` is whether an earlier process got further.
pub(crate) fn settled(
    node: &mut Node,
    id: NodeId,
    index: LogIndex,
    is_replaying: bool,
    record: &mut Record<'_>,
) -> Checked {
    let state = &record.states[at(index)];
    same_machines(node, state)?;
    equal("the list of alarms", &node.alarms(), &state.alarms)?;
    for (name, machine) in &state.machines {
        let status = node.status(name)?;
        if machine.is_quarantined {
            ensure!(status.quarantine.is_some(), "{name} is not quarantined");
            continue;
        }
        // A machine answers no query until its replay has reached the digest of its crash record.
        if !is_replaying || node.answers(name, SUMMARY)? {
            same_state(node, name, machine)?;
        }
        if let Some(divergence) = node.divergence(name)? {
            bail!("{name} differs from the leader: {divergence:?}");
        }
        let mark = status.digest.context(format!("{name} has no digest"))?;
        let what = format!("the index of the digest of {name}");
        equal(&what, &mark.index, &index)?;
        match record.digests.entry((machine.since, index)) {
            Slot::Vacant(slot) => drop(slot.insert((id, mark.digest))),
            Slot::Occupied(slot) if slot.get().1 == mark.digest => {
                record.history.count("equal digests");
            }
            Slot::Occupied(slot) => {
                let (other, _) = slot.get();
                bail!("the digest of {name} at #{index} is not the one that node {other} had");
            }
        }
    }
    Ok(())
}

/// Checks that a node has only the map files that its snapshots refer to. The node must have just
/// written a snapshot of all its entries.
pub(crate) fn no_unused_maps(node: &Node, files: Vec<String>) -> Checked {
    let [files, named] = [files, node.named_maps()?].map(BTreeSet::from_iter);
    equal("the list of maps", &files, &named)
}

fn same_machines(node: &Node, state: &State) -> Checked {
    let mut names = node.names();
    names.sort();
    let expected = state.machines.keys().map(ToString::to_string).collect();
    equal("the list of machines", &names, &expected)
}

fn same_state(node: &mut Node, name: Name, machine: &Machine) -> Checked {
    let status = node.status(name)?;
    let of = |what: &str| format!("the {what} of {name}");
    if let Some(reason) = status.quarantine {
        bail!("{name} is quarantined: {reason}");
    }
    ensure!(!status.loading, "{name} is still loading");
    equal(&of("module"), &status.module, &machine.module)?;
    let (view, rows) = (node.view(name)?, &machine.rows);
    if machine.module.is_some() {
        let (answer, expected) = (node.query(name, SUMMARY).context(name)?, rows.summary(0));
        ensure!(
            is_summary(&answer, &expected),
            "the state of {name} is {answer:?}, not {expected:?}"
        );
    }
    equal(&of("wake time"), &view.usage.wake_ms, &rows.wake_ms())?;
    equal(&of("held clock"), &view.paused_ms, &rows.paused_ms)?;
    for id in machine.protected().map(|kept| kept.until) {
        let is_protected = view
            .kept()
            .any(|kept| kept.until == id && kept.is_protected());
        ensure!(
            is_protected && !view.missing.contains(&id),
            "{name} lacks the kept state {id}"
        );
    }
    let kept = machine.kept.as_ref().map(|kept| kept.until);
    equal(&of("kept state"), &status.previous, &kept)
}

/// Restores a backup into a new directory. Each machine must have the expected state, and must
/// apply the next command correctly.
pub(crate) fn restores(backup: &Transfer, record: &Record<'_>) -> Checked {
    let (state, engine) = (&record.states[at(backup.index())], &record.modules.engine);
    // Prefer a file system in memory, because a restore syncs a dozen times.
    let folder = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir())?;
    let path = folder.path().join("node");
    let mut last = record.entries[at(backup.index())].log_id;
    last.index += RESTORE_GAP;
    Node::restore(backup, &path, last, engine)?;
    let (mut node, applied) = Node::open(Store::in_folder(&path)?, engine)?;
    equal("its first index", &applied, &Some(last.index))?;
    node.settle()?;
    same_machines(&node, state)?;
    for (name, machine) in &state.machines {
        // The older rules do not detect that a backup is unreadable, so skip such machines.
        if machine.is_quarantined || machine.is_troubled() && !state.has_new_rules {
            continue;
        }
        same_state(&mut node, name, machine)?;
        if machine.module.is_some() {
            last.index += 1;
            counts_on(&mut node, name, machine, last)?;
        }
    }
    Ok(())
}

/// Sends one more command. Only the count is compared, because the new cluster has different seeds.
fn counts_on(node: &mut Node, name: Name, machine: &Machine, log_id: LogId) -> Checked {
    let note = Proposal::Command(Command {
        bytes: Op::Note.json().into(),
        ..Command::default()
    });
    let payload = EntryPayload::Normal(addressed(name, note).into());
    let count = format!(r#"{{"count":{},"#, machine.rows.count + 1);
    match node.apply(Entry { log_id, payload })? {
        Reply::Response(response) if response.starts_with(count.as_bytes()) => Ok(()),
        reply => bail!("{name} answers its next command with {reply:?}, not with {count}"),
    }
}
