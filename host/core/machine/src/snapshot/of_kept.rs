//! A backup that shows one kept state, so that the tools for backups can read that state.

use std::sync::Arc;

use rkv_state::{Chunks, Frozen, Piece, Saved, StateError};
use rkv_storage::SnapshotFile;
use rkv_types::LogIndex;

use super::Provenance;
use super::plan::Purpose;
use crate::apply::{Fresh, MachineContext, Sources};
use crate::dispatch::Machines;
use crate::error::{MachineError, on_thread};
use crate::meta::Cause;

impl Machines {
    /// Writes a backup in which the kept state `id` is the rollback state of its machine. The state of a removed machine is
    /// that machine's present state instead. `None` if no machine has the state.
    ///
    /// # Errors
    /// As [`Self::write_snapshot`].
    pub async fn write_backup_of_kept(
        &self,
        id: LogIndex,
        provenance: Provenance,
    ) -> Result<Option<SnapshotFile>, MachineError> {
        let mut job = self.begin_snapshot(Purpose::Copy(Some(provenance))).await?;
        on_thread(move || {
            let mut is_shown = false;
            for part in &mut job.unwritten {
                if let Ok(fresh) = &mut part.frozen.fresh {
                    is_shown |= show(fresh, &part.machine.0.context, id)?;
                }
            }
            if !is_shown {
                return Ok(None);
            }
            let replaced =
                || MachineError::Fault("the state was replaced during the backup".to_owned());
            job.run()?.ok_or_else(replaced).map(Some)
        })
        .await
    }
}

/// Returns whether the machine has the state.
fn show(fresh: &mut Fresh, context: &MachineContext, id: LogIndex) -> Result<bool, MachineError> {
    let Some(kept) = fresh.meta.kept().find(|kept| kept.until == id).cloned() else {
        return Ok(false);
    };
    let (mut shelf, meta) = (fresh.meta.shelf(), &mut fresh.meta);
    if meta.previous.as_deref() != Some(&kept) {
        meta.kept_replies = None;
    }
    shelf.displace_previous(meta.time.wall_ms);
    shelf.older.retain(|other| other.until != id);
    if kept.cause != Cause::Removal {
        shelf.previous = Some(kept);
        meta.set_shelf(shelf);
        return Ok(true);
    }
    let (map, data) = (None, fresh.kept.clone());
    let saved = Sources { map, data }.read(context, &kept)?;
    let chunks = saved.ok_or(MachineError::NoPrevious(id))?.chunks();
    fresh.state = Some((context.setup_of(&kept.active)?, Box::new(Unread(chunks))));
    shelf.retain(|other| !other.is_in_map());
    meta.set_shelf(shelf);
    (meta.active, meta.cause) = (Some(Arc::new(kept.active)), Cause::Restore);
    (meta.empty_at, meta.history) = Default::default();
    meta.replies.truncate(0);
    Ok(true)
}

/// The chunks of a saved state that are not read yet.
struct Unread(Chunks);

impl std::fmt::Debug for Unread {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Unread")
    }
}

impl Frozen for Unread {
    fn read(&mut self) -> Result<Piece, StateError> {
        let chunk = self.0.next().transpose()?;
        Ok(chunk.map_or(Piece::End, |chunk| Piece::Chunk(chunk.into())))
    }

    fn stored_as(&self, _: Saved) {}
}
