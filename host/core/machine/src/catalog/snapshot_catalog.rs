//! The stores from which a node builds its state machines: its snapshots, its log and its modules.

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use rkv_map::{Flushing, MapId, Maps, OsFolder};
use rkv_storage::{
    DataDir, Database, LogStore, MachineFolders, ModuleStore, PurgeFloor, SnapshotFile,
    SnapshotStore, StorageError,
};
use rkv_types::config::MAX_MODULE_BYTES;
use rkv_types::{LogIndex, ModuleId};
use rkv_wasm::Engine;
use rkv_wire::LogId;

use super::{Contents, Kind, Label};
use crate::cluster::{ClusterState, Router, Seeds};
use crate::registry::{NodeMemory, Registry};

/// The stores that all state machines of a node share.
#[derive(Debug, Clone)]
pub struct Stores {
    /// The uploaded modules.
    pub registry: Registry,
    /// The snapshots.
    pub snapshots: SnapshotStore,
    /// The maps of stored machines.
    pub maps: Maps,
    /// The log.
    pub log: LogStore,
    /// Has the id of the cluster, from which seeds are derived, and the commands that trapped.
    pub database: Database,
    /// The crash records.
    pub folders: MachineFolders,
}

impl Stores {
    /// Opens the stores in a data directory, whose database and log are open already.
    ///
    /// # Errors
    /// If the directory cannot be read.
    pub fn open(
        dir: &DataDir,
        (engine, memory): (Engine, NodeMemory),
        database: &Database,
        log: &LogStore,
        flushing: Flushing,
    ) -> Result<Self, StorageError> {
        Ok(Self {
            registry: Registry::new(engine, ModuleStore::open(dir)?, MAX_MODULE_BYTES, memory),
            snapshots: SnapshotStore::open(dir)?,
            maps: Maps::new(Arc::new(OsFolder(dir.maps())), flushing)
                .of_node(dir.contents(), dir.room_wait())
                .splitting_if(Arc::clone(&database.is_upgraded)),
            log: log.clone(),
            database: database.clone(),
            folders: MachineFolders::new(dir, log.last().map(|id| id.index)),
        })
    }
}

/// The stores, with the contents of the snapshots. Cheap to clone.
#[derive(Debug, Clone)]
pub(crate) struct SnapshotCatalog {
    pub(crate) stores: Stores,
    /// Caches the contents of the snapshots, because every status request needs them.
    known: Arc<Mutex<Vec<Contents>>>,
}

impl SnapshotCatalog {
    pub(crate) fn new(stores: Stores) -> Self {
        let known = Arc::default();
        Self { stores, known }
    }

    /// A clone for one state machine, with a separate buffer for the messages that its modules log.
    pub(crate) fn for_machine(&self) -> Self {
        let mut catalog = self.clone();
        catalog.stores.registry = self.stores.registry.for_another_machine();
        catalog
    }

    /// A router that applies entries, starting from the state `cluster`.
    pub(crate) fn router(&self, cluster: ClusterState) -> Router {
        Router {
            cluster,
            seeds: Seeds::new(self.stores.database.clone()),
            max_module_bytes: self.stores.registry.max_bytes(),
        }
    }

    /// The contents of one of the node's snapshots.
    pub(crate) fn contents(&self, file: SnapshotFile) -> Result<Contents, StorageError> {
        let kept = self.stores.snapshots.unverified();
        let mut known = self.known.lock();
        // Drop deleted snapshots from the cache: an open file keeps its disk space.
        known.retain(|known| kept.iter().any(|file| file.id() == known.file.id()));
        if let Some(known) = known.iter().find(|known| known.file.id() == file.id()) {
            return Ok(known.clone());
        }
        // Not locked while the file is read, because the status needs the cache.
        let contents = MutexGuard::unlocked(&mut known, || Contents::of(file))?;
        known.retain(|known| known.file.id() != contents.file.id());
        known.push(contents.clone());
        Ok(contents)
    }

    /// The newest snapshot that is not damaged.
    pub(crate) fn newest(&self) -> Result<Option<Contents>, StorageError> {
        let newest = self.stores.snapshots.newest_good()?;
        newest.map(|file| self.contents(file)).transpose()
    }

    /// The snapshots that are not damaged, newest first.
    pub(crate) fn all(&self) -> impl Iterator<Item = Result<Contents, StorageError>> {
        let snapshots = &self.stores.snapshots;
        let newest_first = snapshots.indexes().into_iter().rev();
        newest_first.filter_map(|index| match snapshots.at(index) {
            Ok(file) => Some(self.contents(file?)),
            Err(StorageError::Damaged { .. }) => None,
            Err(error) => Some(Err(error)),
        })
    }

    /// The snapshot whose part for the machine added at `since` is the state after the entry at `index`.
    pub(crate) fn with_part_at(
        &self,
        since: LogIndex,
        index: LogIndex,
    ) -> Result<Option<Contents>, StorageError> {
        for contents in self.all() {
            let contents = contents?;
            if self.is_base(&contents)
                && contents.part_at(since)?.is_some_and(|id| id.index == index)
            {
                return Ok(Some(contents));
            }
        }
        Ok(None)
    }

    /// Finds a starting point for reading a machine's entries after `after`: a snapshot, or `Some(None)` for the
    /// beginning of the log. `None` if the entries have been purged.
    pub(crate) fn base_for(
        &self,
        since: LogIndex,
        after: Option<LogId>,
    ) -> Result<Option<Option<Contents>>, StorageError> {
        for contents in self.all() {
            let contents = contents?;
            if self.is_base(&contents) && contents.last_entry(since)? <= after.map(|id| id.index) {
                return Ok(Some(Some(contents)));
            }
        }
        Ok(self.stores.log.continues(None).then_some(None))
    }

    /// The log indexes at which the snapshots have a state of the machine, oldest first.
    pub(crate) fn parts_of(&self, since: LogIndex) -> Vec<LogIndex> {
        let part_at = |contents: Contents| Some(contents.part_at(since).ok()??.index);
        let bases = self.unverified().filter(|snapshot| self.is_base(snapshot));
        let mut indexes: Vec<LogIndex> = bases.filter_map(part_at).collect();
        indexes.sort_unstable();
        indexes.dedup();
        indexes
    }

    /// Whether a replay can start at a snapshot. Installing the leader's snapshot leaves a gap in the log after the
    /// node's older snapshots.
    fn is_base(&self, contents: &Contents) -> bool {
        self.stores.log.continues(contents.covered())
    }

    /// The index up to which no machine of this node will ever apply an entry again.
    pub(crate) fn never_again(&self) -> Option<LogIndex> {
        let PurgeFloor::Upto(floor) = self.stores.snapshots.purge_floor() else {
            return None;
        };
        let mut lowest = floor.index;
        for contents in self.unverified() {
            for label in contents.labels() {
                if label.kind == Kind::SuffixStart {
                    lowest = lowest.min(contents.part_at(label.machine?).ok()??.index);
                }
            }
        }
        Some(lowest)
    }

    /// The machines that have a section in any snapshot, as the indexes of the entries that added them. May contain
    /// duplicates.
    pub(crate) fn machines(&self) -> impl Iterator<Item = LogIndex> {
        self.labels().filter_map(|label| label.machine)
    }

    /// The keys of the [`KeptData`](super::KeptData) that the snapshots have of a machine. May contain duplicates.
    pub(crate) fn kept_ids(&self, since: LogIndex) -> Vec<LogIndex> {
        let id_of = |label: Label| match label.kind {
            Kind::Kept(id) | Kind::KeptMap(id) if label.machine == Some(since) => Some(id),
            _ => None,
        };
        self.labels().filter_map(id_of).collect()
    }

    /// The modules in the cluster states of the snapshots that end at or before `upto`. A snapshot may contain further
    /// modules, which a machine still needs for a replay.
    pub(crate) fn listed_modules(&self, upto: Option<LogIndex>) -> BTreeSet<ModuleId> {
        let snapshots = self.unverified();
        let snapshots = snapshots.filter(|snapshot| snapshot.covered().map(|id| id.index) <= upto);
        snapshots
            .flat_map(|snapshot| snapshot.listed_modules().to_vec())
            .collect()
    }

    /// Deletes the maps that neither a snapshot nor a machine needs.
    pub(crate) fn retain_maps(&self) {
        if let Err(error) = self.stores.maps.retain(|| Ok(self.named_maps()?)) {
            tracing::warn!(%error, "cannot delete the maps that are no longer needed");
        }
    }

    /// The maps that the snapshots refer to.
    pub(crate) fn named_maps(&self) -> Result<BTreeSet<MapId>, StorageError> {
        let mut named = BTreeSet::new();
        for file in self.stores.snapshots.unverified() {
            let names = self.contents(file)?.all_maps()?;
            named.extend(names.iter().map(|name| name.id));
        }
        Ok(named)
    }

    /// The size of the largest copy of a machine's state in the snapshots, in bytes.
    pub(crate) fn state_bytes(&self, since: LogIndex) -> u64 {
        let states = self.unverified();
        let states = states.filter_map(|state| state.section(since, Kind::State));
        states.map(|state| state.bytes).max().unwrap_or_default()
    }

    /// Deletes the snapshots before `newest`, unless the log connects them to `newest`. Their maps can then be deleted
    /// before new maps are filled, so that the disk never needs room for both.
    pub(crate) fn discard_unreachable(&self, newest: &Contents) -> Result<(), StorageError> {
        let Some(covered) = newest.covered() else {
            return Ok(());
        };
        let log = &self.stores.log;
        let entries = log.read_blocking(covered.index, covered.index + 1)?;
        if entries.first().map(|entry| entry.log_id) != Some(covered) {
            self.stores.snapshots.delete_before(covered)?;
            self.retain_maps();
        }
        Ok(())
    }

    /// Whether the newest snapshot refers to the map `id`, and no snapshot has a full copy of the machine's state.
    pub(crate) fn is_named(&self, since: LogIndex, id: MapId) -> bool {
        let names = |snapshot: &Contents| {
            let maps = snapshot.maps().unwrap_or_default();
            maps.iter().any(|map| map.id == id)
        };
        let snapshots: Vec<Contents> = self.unverified().collect();
        let has_state = |snapshot: &Contents| snapshot.section(since, Kind::State).is_some();
        snapshots.last().is_some_and(names) && !snapshots.iter().any(has_state)
    }

    /// The labels of the sections of all snapshots.
    fn labels(&self) -> impl Iterator<Item = Label> {
        self.unverified().flat_map(|contents| contents.labels())
    }

    fn unverified(&self) -> impl Iterator<Item = Contents> {
        let files = self.stores.snapshots.unverified().into_iter();
        files.filter_map(|file| self.contents(file).ok())
    }
}
