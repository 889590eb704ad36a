//! Prints the data of one machine at the end of a replay, or runs its last call again.

use std::io::Write;
use std::path::Path;
use std::time::Duration;

use rkv_machine::{CallId, MachineHandle};
use rkv_schema::Service;
use rkv_trial::RawPairs;
use rkv_trial::past::Scratch;
use rkv_trial::replay;
use rkv_types::LogIndex;

use super::failed;
use crate::recovery::RecoveryError;

/// Bounds a replay, which no client waits for.
const REPLAY_TIMEOUT: Duration = Duration::from_secs(3_600);

fn find(scratch: &Scratch, name: &str) -> Result<MachineHandle, RecoveryError> {
    let all = scratch.machines.all();
    let found = all
        .iter()
        .find(|machine| machine.name().as_str() == name && machine.active().is_some());
    found.cloned().ok_or_else(|| {
        let names = rkv_schema::listed(all.iter().map(|machine| machine.name().as_str()));
        RecoveryError::NotExported(format!(
            "at that time there was no machine `{name}` with a module. The machines: {names}"
        ))
    })
}

/// Prints the rows of a service, or the raw pairs of another stored machine.
pub(super) async fn print_rows(
    scratch: &Scratch,
    name: &str,
    table: Option<&str>,
    out: &mut impl Write,
) -> Result<(), RecoveryError> {
    let machine = find(scratch, name)?;
    if let Some(pairs) = RawPairs::of(&machine)
        .await
        .map_err(failed)?
        .filter(|_| table.is_none())
    {
        return Ok(pairs.export(out)?);
    }
    let view = machine
        .map_view()
        .await
        .map_err(failed)?
        .filter(|_| machine.view().has_tables());
    let reason = || {
        format!(
            "at that time {name} had no tables. Leave out --table for raw pairs, and use `rkv export` for a store"
        )
    };
    let view = view.ok_or_else(|| RecoveryError::NotExported(reason()))?;
    match Service::open(view).and_then(|service| service.export(table, out)) {
        Err(rkv_schema::Error::Io(error)) => Err(error.into()),
        exported => exported.map_err(|error| RecoveryError::NotExported(error.to_string())),
    }
}

/// Prints the replay of the entry at `index`, with the file `module` of the folder if that exists.
pub(super) async fn print_call(
    scratch: &Scratch,
    name: &str,
    index: LogIndex,
    (folder, rule): (&Path, Option<String>),
    out: &mut impl Write,
) -> Result<(), RecoveryError> {
    let file = Some(folder.join("module")).filter(|file| file.exists());
    let module = file.map(std::fs::read).transpose()?.map(Into::into);
    let request = replay::Request {
        call: CallId::Entry(index),
        module,
        rule,
        live_bytes: 0,
        timeout: REPLAY_TIMEOUT,
    };
    let replayed = replay::replay(&find(scratch, name)?, request).await;
    let replayed = replayed.map_err(|error| {
        RecoveryError::Past(format!(
            "cannot run entry {index} again: {error}. `rkv archive log` lists the entries"
        ))
    })?;
    Ok(writeln!(out, "{}", serde_json::json!(replayed))?)
}
