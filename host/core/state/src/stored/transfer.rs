//! Converts between a map and the snapshot format of memory machines.

use std::io;

use rkv_map::Map;
use rkv_types::{Failure, TrapKind};
use rkv_wasm::{Access, Halt, StoredInstance};

use super::Stored;
use crate::spool::Spool;
use crate::{CHUNK_BYTES, Failed, Refusal, Rules, Saved, Setup, StateError};

/// The texts are part of the digest that nodes compare, so they must not change.
fn refusal(message: String) -> StateError {
    StateError::Unreadable(Refusal::Failure(Failure { code: 0, message }))
}

fn portable(setup: &Setup, which: &str) -> Result<StoredInstance, StateError> {
    let instance = setup.module.instantiate_stored(&setup.limits);
    match instance.map_err(StateError::halted)? {
        instance if instance.is_portable() => Ok(instance),
        _ => Err(refusal(format!(
            "the {which} module does not export rkv:stored/transfer, so its state cannot move between a map and memory"
        ))),
    }
}

/// Fills an empty map with the snapshot of a memory machine.
pub(super) fn restore(
    setup: &Setup,
    mut map: Map,
    saved: &Saved,
    rules: Rules,
) -> Result<Map, StateError> {
    let (mut instance, quota_bytes) = (portable(setup, "new")?, setup.limits.quota_bytes);
    map.set_bounded(rules.bounds_calls);
    map.mark();
    let mut access = Some(Access::new(map, &setup.limits));
    let restore = instance.begin_restore(&mut access, saved.description());
    let restore = restore.map_err(StateError::halted)?;
    for chunk in saved.chunks().map(Some).chain([None]) {
        let chunk = chunk.transpose()?;
        if let (None, Some(kind)) = (&chunk, saved.trap()) {
            return Err(StateError::Unwritable(kind));
        }
        let written = instance.restore(&mut access, restore, chunk.as_deref());
        let written = written.map_err(StateError::halted)?;
        written.map_err(|failure| StateError::refused(Failed::Refused(failure)))?;
        let map = &mut access.as_mut().expect("each call gives it back").map;
        if map.stats().live.used_bytes() > quota_bytes {
            return Err(StateError::refused(Failed::Trapped(TrapKind::OverQuota)));
        }
        if map.needs_flush_point() {
            map.add_flush_point(None)?;
        }
        map.mark();
    }
    Ok(access.expect("each call gives it back").map)
}

impl Stored {
    /// The current state in the format of a memory machine, of at most `max_bytes`. `None` if the module does not
    /// export `transfer`.
    pub fn portable_state(&self, max_bytes: u64) -> Result<Option<Saved>, StateError> {
        let instance = self.setup.module.instantiate_stored(&self.setup.limits);
        let is_portable = instance.map_err(StateError::halted)?.is_portable();
        is_portable
            .then(|| for_memory(self.saved(), max_bytes, Rules::NEWEST))
            .transpose()
    }
}

/// Converts a state to the format of a memory machine. For a stored machine, asks the module for a snapshot of at most
/// `max_bytes`.
pub(crate) fn for_memory(saved: Saved, max_bytes: u64, rules: Rules) -> Result<Saved, StateError> {
    if !saved.description().stored {
        return Ok(saved);
    }
    let scratch = saved.map().and_then(|(_, setup)| setup.scratch);
    let mut spool = Spool::new(scratch);
    read_map(&saved, rules, |chunk| {
        spool.push(chunk);
        if spool.bytes() > max_bytes {
            return Err(StateError::refused(Failed::Trapped(TrapKind::OutOfMemory)));
        }
        Ok(())
    })?;
    let mut description = saved.description().clone();
    description.stored = false;
    Ok(Saved::spooled(description, spool, None))
}

/// Calls `visit` with the chunks of a state in the format of a memory machine, without keeping them.
pub fn read_portable(
    saved: &Saved,
    mut visit: impl FnMut(&[u8]) -> io::Result<()>,
) -> Result<(), StateError> {
    if saved.description().stored {
        read_map(saved, Rules::NEWEST, |chunk| Ok(visit(&chunk)?))
    } else {
        Ok(saved.chunks().try_for_each(|chunk| visit(&chunk?))?)
    }
}

/// Asks the stored machine that has written a map for its snapshot.
fn read_map(
    saved: &Saved,
    rules: Rules,
    mut visit: impl FnMut(Vec<u8>) -> Result<(), StateError>,
) -> Result<(), StateError> {
    let no_map = || Halt::Node("the stored machine that has written the state is gone".to_owned());
    let (view, setup) = saved.map().ok_or_else(no_map).map_err(StateError::halted)?;
    let mut instance = portable(&setup, "active")?;
    let mut map = Map::from(view);
    map.set_bounded(rules.bounds_calls);
    let mut access = Some(Access::new(map, &setup.limits));
    let failed = |halt| match halt {
        Halt::Trap(kind) => refusal(format!(
            "the active module failed when it was asked for its state ({kind})"
        )),
        halt => StateError::halted(halt),
    };
    let snapshot = instance.open_snapshot(&mut access).map_err(failed)?;
    loop {
        let chunk = instance.read_snapshot(&mut access, snapshot, CHUNK_BYTES);
        match chunk.map_err(failed)? {
            chunk if chunk.is_empty() => return Ok(()),
            chunk => visit(chunk)?,
        }
    }
}
