//! The maps of a node.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;

use crate::file::view_of;
use crate::folder::{OsFile, Untouched};
use crate::home::{Home, WaitingFile};
use crate::room_wait::{RoomWait, is_out_of_space};
use crate::tree::{Check, Tree};
use crate::walk::scrub;
use crate::{
    Budget, Export, Folder, Map, MapError, MapFile, MapId, MapSizes, Retired, Turn, View, blocking,
};

/// How the flush points of maps are flushed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Flushing {
    /// Each file has a thread, which waits while the disk is full.
    Threads,
    /// There are no threads: a flush runs in the caller that waits for a flush point, or in
    /// [`Maps::work`].
    ByHand,
    /// Like `ByHand`, but existing maps are not written. For applying entries that may not be
    /// committed.
    OnlyNew,
}

impl Home {
    /// Opens the file. After damage was recorded, all of it must pass a check first.
    fn open(&self) -> Result<Tree, MapError> {
        let file = self.folder.open(&self.name()).map_err(missing(self.id))?;
        let (file, marker) = (WaitingFile::new(file, self), self.id.marker_name());
        let check = match self.folder.allocated(&marker) {
            Ok(_) => Check::AllPages,
            Err(_) => Check::OnDemand,
        };
        let tree = Tree::open(file, Some(self), check)?;
        tree.expect_id(self.id)?;
        if check == Check::OnDemand {
            return Ok(tree);
        }
        check_pairs(&tree)?;
        tracing::info!(map = %self.id, "a map that was recorded as damaged has passed a complete check");
        self.folder.remove(&marker)?;
        Ok(tree)
    }
}

/// The maps of a node. Clones share them.
#[derive(Debug, Clone)]
pub struct Maps {
    folder: Arc<dyn Folder>,
    flushing: Flushing,
    open: Arc<Mutex<BTreeMap<MapId, Opened>>>,
    budget: Budget,
    turn: Turn,
    room_wait: RoomWait,
    may_split: Arc<AtomicBool>,
}

/// A file stays open until [`Maps::retain`] deletes it: views outlive their map, and redb must not have it open twice.
type Opened = Arc<MapFile>;

impl Maps {
    /// The maps in a folder.
    pub fn new(folder: Arc<dyn Folder>, flushing: Flushing) -> Self {
        Self {
            budget: Budget::new(Arc::clone(&folder)),
            folder,
            flushing,
            open: Arc::default(),
            turn: Turn::default(),
            room_wait: RoomWait::default(),
            may_split: Arc::new(true.into()),
        }
    }

    /// These maps in a data directory. `own` are the node's files and folders: the rest of the disk is free, or belongs to
    /// other programs. Call this before any map is opened.
    #[must_use]
    pub fn of_node(mut self, own: Vec<PathBuf>, room_wait: RoomWait) -> Self {
        self.budget = self.budget.owning(own);
        self.room_wait = room_wait;
        self
    }

    /// Keeps large values whole until `may_split` is set, so that releases before format 8 can read the files. Call this before
    /// any map is opened.
    #[must_use]
    pub fn splitting_if(self, may_split: Arc<AtomicBool>) -> Self {
        Self { may_split, ..self }
    }

    /// Whether a write of the node other than a flush waits for disk space.
    pub fn is_node_waiting(&self) -> bool {
        self.room_wait.is_waiting()
    }

    /// This node's place in the order in which the nodes flush.
    pub fn turn(&self) -> &Turn {
        &self.turn
    }

    /// An empty map with a new file.
    pub fn create(&self) -> Result<Map, MapError> {
        // Random, not sequential: a snapshot may still refer to a map whose file is lost.
        let file = self.start(MapId(fastrand::u64(..)), true)?;
        Ok(Map::of(file))
    }

    /// Creates an empty map in an anonymous temporary file, or in memory if there is no folder.
    pub fn scratch(folder: Option<&Path>) -> Result<Map, MapError> {
        let Some(folder) = folder else {
            return Ok(Map::default());
        };
        let tree = Tree::create(OsFile(tempfile::tempfile_in(folder)?), None)?;
        Ok(Map::of(MapFile::new(tree, None)?))
    }

    /// Opens a map for writing at its last flush point, and returns it with its metadata. The map's
    /// previous writer must have been dropped.
    pub fn resume(&self, id: MapId) -> Result<(Map, Vec<u8>), MapError> {
        let file = self.start(id, false)?;
        let (view, meta) = file.settled()?;
        match self.flushing {
            Flushing::OnlyNew => Ok((view.into(), meta)),
            Flushing::Threads | Flushing::ByHand => Ok((Map::of(file), meta)),
        }
    }

    /// Returns a map's state and metadata at a recent flush point. The map may be in use.
    pub fn read(&self, id: MapId) -> Result<(View, Vec<u8>), MapError> {
        self.start(id, false)?.settled()
    }

    /// Opens a map that is no longer written.
    pub fn retired(&self, id: MapId) -> Result<Retired, MapError> {
        Ok(Map::of(self.start(id, false)?).retire())
    }

    /// Waits for disk space outside of the lock, which the readers of the maps' sizes need.
    fn start(&self, id: MapId, is_new: bool) -> Result<Arc<MapFile>, MapError> {
        let is_full = |error: &MapError| matches!(error, MapError::Unwritable(cause) if is_out_of_space(cause));
        let start = || self.try_start(id, is_new);
        self.room_wait.retry(&id.file_name(), is_full, start)
    }

    fn try_start(&self, id: MapId, is_new: bool) -> Result<Arc<MapFile>, MapError> {
        let mut open = self.open.lock();
        if let Some(file) = open.get(&id) {
            return Ok(Arc::clone(file));
        }
        let (folder, may_split) = (Arc::clone(&self.folder), Arc::clone(&self.may_split));
        let home = Home::new(folder, id, self.budget.clone(), may_split);
        let wait_for_space = Arc::clone(&home.wait_for_space);
        let tree = if is_new {
            let file = WaitingFile::new(self.folder.create(&home.name())?, &home);
            Tree::create(file, Some(&home))?
        } else {
            // Left by a crash during a shrink. `retain` skips the files of open maps. A failure costs only disk space.
            let _ = self.folder.remove(&home.name_of_copy());
            home.open()?
        };
        home.note_inode();
        let file = MapFile::new(tree, Some(home))?;
        if self.flushing == Flushing::Threads {
            wait_for_space.waits.store(true, Ordering::Relaxed);
            file.work_in_background(self.turn.clone())?;
        }
        open.insert(id, Arc::clone(&file));
        Ok(file)
    }

    fn all(&self) -> Vec<Arc<MapFile>> {
        // The lock is held while a file is opened.
        blocking(|| self.open.lock().values().cloned().collect())
    }

    /// Whether a map is open that nobody uses.
    pub fn has_idle(&self) -> bool {
        self.open.lock().values().any(is_idle)
    }

    /// Deletes the files of all maps that are neither in use nor returned by `named`. Keep a map in
    /// use until the snapshot that refers to it is stored, so that `named` returns it.
    pub fn retain(&self, named: impl FnOnce() -> io::Result<BTreeSet<MapId>>) -> io::Result<()> {
        let mut open = self.open.lock();
        // Find the idle maps before calling `named`. In the other order, a map that is added to a
        // snapshot and released in between would be deleted.
        let idle = open.iter().filter(|(_, file)| is_idle(file));
        let idle: BTreeSet<MapId> = idle.map(|(id, _)| *id).collect();
        let named = named()?;
        let is_unused = |id: &MapId, _: &mut Opened| idle.contains(id) && !named.contains(id);
        let unused: Vec<_> = open.extract_if(.., is_unused).collect();
        let is_unused = |name: &String| {
            MapId::of_file(name).is_some_and(|id| {
                !open.contains_key(&id) && (!named.contains(&id) || *name == id.copy_name())
            })
        };
        let mut names = self.folder.list()?;
        names.retain(is_unused);
        drop(open);
        drop(unused);
        let mut result = Ok(());
        for name in names {
            tracing::debug!(file = name, "deleting a file of an unused map");
            match self.folder.remove(&name) {
                // Closing a map deletes its copy.
                Err(error) if error.kind() != io::ErrorKind::NotFound => result = Err(error),
                _ => {}
            }
        }
        result
    }

    /// Does one step of background work for each open map. Returns whether there was any.
    pub fn work(&self) -> bool {
        let worked = self.all().into_iter().map(|file| file.work());
        worked.filter(|worked| matches!(worked, Ok(true))).count() > 0
    }

    /// The reservations of the operations that are using the disk.
    pub fn budget(&self) -> &Budget {
        &self.budget
    }

    /// The sizes of all open maps.
    pub fn sizes(&self) -> Vec<MapSizes> {
        self.all().iter().map(|file| file.sizes()).collect()
    }

    /// Makes flushes fail instead of waiting for disk space, so that the node can stop.
    pub fn stop_waiting(&self) {
        self.all().iter().for_each(|file| file.stop_waiting());
    }
}

fn is_idle(file: &Opened) -> bool {
    Arc::strong_count(file) == 1
}

fn missing(id: MapId) -> impl Fn(io::Error) -> MapError {
    move |error| MapError::damaged(format!("cannot open maps/{}: {error}", id.file_name()))
}

/// Checks all pairs of the last commit, as a scrub and a backup would.
fn check_pairs(tree: &Tree) -> Result<(), MapError> {
    let (view, _) = view_of(tree.read()?)?;
    scrub(&tree.read()?, &view.stats)?;
    if !view.stats.rollbacks.is_empty() {
        let mut export = Export::new(view);
        while export.read(1 << 20)?.is_some() {}
    }
    Ok(())
}

/// Reads a file that no node uses, without changing it. Returns the map's state and metadata. With
/// `scrubs`, checks all pages and pairs.
pub fn inspect(path: &Path, scrubs: bool) -> Result<(View, Vec<u8>), MapError> {
    let open = |check| {
        let file = Untouched::open(path).map_err(MapError::damaged)?;
        Tree::open(file, None, check)
    };
    if scrubs {
        let tree = open(Check::AllPages)?;
        let name = path.file_name().and_then(|name| name.to_str());
        if let Some(id) = name.and_then(MapId::of_file) {
            tree.expect_id(id)?;
        }
        check_pairs(&tree)?;
    }
    // Open the file the way a node does.
    view_of(open(Check::OnDemand)?.read()?)
}
