//! A backup together with the state of `main` at the same entry, for a conversion to the format of another system.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use rkv_auth::Auth;
use rkv_state::{Saved, read_portable};
use rkv_storage::SnapshotFile;

use super::plan::Purpose;
use super::{Provenance, SnapshotJob};
use crate::catalog::{Contents, Kind};
use crate::cluster::MAIN;
use crate::dispatch::Machines;
use crate::error::{MachineError, with_module_stack};
use crate::handle::MachineHandle;
use crate::meta::MachineMeta;

/// The state of the machine `main`, and the users, at the last entry of a backup.
#[derive(Debug)]
pub struct MainState {
    /// Users, roles and tokens.
    pub auth: Arc<Auth>,
    /// The metadata of `main`.
    pub meta: MachineMeta,
    /// A folder of the node for unnamed files.
    pub scratch: PathBuf,
    saved: Saved,
    machine: MachineHandle,
}

impl MainState {
    /// Calls `visit` with the chunks of the module's snapshot. Blocks on the disk and on the module.
    ///
    /// # Errors
    /// That of `visit`, or if the module cannot write a snapshot, or if the node stops.
    pub fn read(
        self,
        mut visit: impl FnMut(&[u8]) -> io::Result<()> + Send,
    ) -> Result<(), MachineError> {
        let visit = |chunk: &[u8]| {
            if self.machine.is_alive() {
                visit(chunk)
            } else {
                Err(io::Error::other(MachineError::Ended))
            }
        };
        with_module_stack(|| Ok(read_portable(&self.saved, visit)?))
    }
}

impl Machines {
    /// Writes a backup, and keeps the state of `main` at the same entry.
    ///
    /// # Errors
    /// As [`Self::write_snapshot`], or if `main` has no state.
    pub async fn write_backup_with_main(
        &self,
        provenance: Provenance,
    ) -> Result<(SnapshotFile, MainState), MachineError> {
        let purpose = Purpose::Copy(Some(provenance));
        let (file, map) = self.write_snapshot_and(purpose, map_of).await?;
        let contents = Contents::of(file.clone())?;
        let is_current = contents.section(MAIN, Kind::SuffixStart).is_none();
        let part = contents.part(MAIN)?;
        let saved = map.or(part.state).filter(|_| is_current);
        let failed = || {
            let reason =
                "the machine main has no current state; `rkv backup` saves its last good one";
            MachineError::Quarantined(reason.to_owned())
        };
        let state = MainState {
            saved: saved.ok_or_else(failed)?,
            meta: part.meta,
            auth: contents.header()?.cluster.auth,
            scratch: self.catalog().stores.snapshots.path().to_owned(),
            machine: self.main().clone(),
        };
        Ok((file, state))
    }
}

/// The map of `main`, if that is a stored machine. Its module can read the map, but not the pairs in a file.
fn map_of(job: &mut SnapshotJob) -> Option<Saved> {
    let main = &job.unwritten.front()?.frozen;
    let (setup, state) = main.fresh.as_ref().ok()?.state.as_ref()?;
    Some(Saved::of_map(state.map()?, setup.clone()))
}
