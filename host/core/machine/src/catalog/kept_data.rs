//! The data of the kept states that are outside of their machine's map, and its sections in a snapshot file.

use std::collections::BTreeMap;

use rkv_map::{Maps, Retired};
use rkv_state::Saved;
use rkv_storage::StorageError;
use rkv_types::LogIndex;

use super::{Contents, Kind};
use crate::error::MachineError;
use crate::meta::{MachineMeta, Place};

/// The data of kept states, by [`KeptState::data_id`](crate::KeptState::data_id).
pub(crate) type KeptData = BTreeMap<LogIndex, Data>;

/// The data of one saved state, or of all states in one retired map.
#[derive(Debug, Clone)]
pub(crate) enum Data {
    /// The snapshot bytes of a module, or the pairs of a retired map in a snapshot file.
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
    /// The section that has the saved state or the pairs with the key `id`, if there is one.
    pub(crate) fn kept_kind(&self, since: LogIndex, id: LogIndex) -> Option<Kind> {
        let mut kinds = [Kind::Kept(id), Kind::Previous].into_iter();
        kinds.find(|kind| self.section(since, *kind).is_some())
    }

    /// The saved state or the pairs with the key `id`, if the file has all of them. `meta` is the machine's metadata.
    pub(crate) fn saved_kept(
        &self,
        since: LogIndex,
        meta: &MachineMeta,
        id: LogIndex,
    ) -> Option<Saved> {
        let kept = meta.kept().find(|kept| kept.data_id() == Some(id))?;
        let kind = self.kept_kind(since, id).unwrap_or(Kind::Kept(id));
        let saved = self.saved(since, kind, &kept.active.description);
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
                let saved = self.saved_kept(since, meta, id);
                all.extend(saved.map(|saved| (id, Data::Saved(saved))));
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
