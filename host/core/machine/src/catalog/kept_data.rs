//! The data of the kept states that are outside of their machine's map, and its sections in a snapshot file.

use std::collections::BTreeMap;

use rkv_map::{Export, MapError, Maps, Retired};
use rkv_state::{CHUNK_BYTES, Rules, Saved, StateError};
use rkv_storage::{SnapshotWriter, StorageError};
use rkv_types::LogIndex;

use super::{Contents, Kind, Label, MapName};
use crate::error::MachineError;
use crate::meta::{MachineMeta, Place};

/// The data of kept states, by [`KeptState::data_id`](crate::KeptState::data_id).
pub(crate) type KeptData = BTreeMap<LogIndex, Data>;

/// The data of one saved state, or of all states in one retired map.
#[derive(Debug, Clone)]
pub(crate) enum Data {
    /// What a module has saved, or the pairs of a retired map in a snapshot file.
    Saved(Saved),
    Map(Retired),
}

impl Data {
    pub(crate) fn is_sound(&self) -> bool {
        match self {
            Self::Saved(_) => true,
            Self::Map(map) => map.check().is_ok(),
        }
    }
}

impl Contents {
    /// The saved state or the pairs with the key `id`, if the file has all of them. `meta` is the machine's metadata.
    pub(crate) fn saved_kept(
        &self,
        since: LogIndex,
        meta: &MachineMeta,
        id: LogIndex,
    ) -> Option<Saved> {
        let kept = meta.kept().find(|kept| kept.data_id() == Some(id))?;
        let kind = [Kind::Kept(id), Kind::Previous]
            .into_iter()
            .find(|kind| self.section(since, *kind).is_some());
        let saved = self.saved(
            since,
            kind.unwrap_or(Kind::Kept(id)),
            &kept.active.description,
        );
        (saved.bytes() == kept.bytes).then_some(saved)
    }

    /// The data that the file has or refers to. A state is left out if the writer of the file lacked it, or if its map is
    /// damaged: the machine itself can still run, and its status names the state.
    pub(crate) fn kept_data(
        &self,
        since: LogIndex,
        meta: &MachineMeta,
        maps: &Maps,
    ) -> Result<KeptData, StorageError> {
        let mut all = KeptData::new();
        for id in meta.kept().filter_map(|kept| kept.data_id()) {
            let Some(section) = self.section(since, Kind::KeptMap(id)) else {
                all.extend(
                    self.saved_kept(since, meta, id)
                        .map(|saved| (id, Data::Saved(saved))),
                );
                continue;
            };
            match maps.retired(self.map_name(section)?.id) {
                Ok(map) => drop(all.insert(id, Data::Map(map))),
                Err(error) => tracing::error!(id, %error, "cannot open the map of a kept state"),
            }
        }
        Ok(all)
    }
}

/// Gives the retired maps of `data` files of their own, so that this node's snapshots can refer to them.
pub(crate) fn unpack(
    data: &mut KeptData,
    meta: &MachineMeta,
    maps: &Maps,
) -> Result<(), MachineError> {
    for (id, data) in data {
        if let Data::Saved(pairs) = data
            && meta.kept().any(|kept| kept.place == Place::Retired(*id))
        {
            let (mut map, head) = (pairs.fill(maps.create()?)?, Vec::new());
            map.add_flush_point(Some(Box::new(|| Ok(head))))?;
            *data = Data::Map(map.retire());
        }
    }
    Ok(())
}

/// Writes the kept states of one machine into a snapshot file.
pub(crate) struct KeptWriter<'a> {
    pub(crate) writer: &'a mut SnapshotWriter,
    pub(crate) since: LogIndex,
    /// The rules of the file's log version.
    pub(crate) rules: Rules,
    /// Whether the file may refer to the files of retired maps.
    pub(crate) refers: bool,
}

impl KeptWriter<'_> {
    /// Writes the data of the states that `meta` has, except for damaged maps.
    pub(crate) fn write(mut self, meta: &MachineMeta, data: &KeptData) -> Result<(), MachineError> {
        let is_needed = |id: LogIndex| meta.kept().any(|kept| kept.data_id() == Some(id));
        for (id, data) in data
            .iter()
            .filter(|(id, data)| is_needed(**id) && data.is_sound())
        {
            let from = self.writer.position();
            match self.write_one(*id, data) {
                Err(MachineError::Damaged(reason)) => {
                    tracing::error!(id, reason, "a snapshot lacks a kept state");
                    self.writer.rewind(from)?;
                }
                written => written?,
            }
        }
        Ok(())
    }

    fn write_one(&mut self, id: LogIndex, data: &Data) -> Result<(), MachineError> {
        let machine = Some(self.since);
        let kind = if self.rules.keeps_states {
            Kind::Kept(id)
        } else {
            Kind::Previous
        };
        let map = match data {
            Data::Map(map) => map,
            Data::Saved(saved) => {
                for chunk in saved.chunks() {
                    Label { machine, kind }
                        .write(self.writer, &chunk.map_err(StateError::from)?)?;
                }
                return Ok(());
            }
        };
        let file: Result<_, MapError> = if self.refers { map.flushed() } else { Ok(None) };
        if let Some(file) = file? {
            let (kind, name) = (
                Kind::KeptMap(id),
                MapName {
                    id: file,
                    flush_point: 0,
                },
            );
            return Ok(Label { machine, kind }.write(self.writer, &name.encode())?);
        }
        let mut export = Export::new(map.view());
        while let Some(chunk) = export.read(CHUNK_BYTES as usize)? {
            Label { machine, kind }.write(self.writer, &chunk)?;
        }
        Ok(())
    }
}
