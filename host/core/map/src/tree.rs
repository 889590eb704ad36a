//! The redb database of a map.
//!
//! ```text
//! table   key                  value
//! pairs   see `stats`          a value, or its end: see `layout`
//! pieces  that key, 0, 1, 2... the pieces of a large value. Empty before format 8
//! head    0, 1, 2...           parts of: the stats, the metadata, then 4 bytes of their hash
//! name    0                    the id of the map. Earlier releases ignore this table, and do not write it
//!         1                    the bytes of all pieces, if there ever were any
//! ```
//!
//! [`Verified`] checks each page that redb reads. The checksums of pairs and the check of the key
//! order find what it cannot: damage in memory, and damage that an earlier release has copied into
//! a new page.

mod layout;
mod read_ahead;
mod writer;

use std::borrow::Cow;
use std::cell::Cell;
use std::fmt;
use std::ops::{Bound, RangeBounds};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use redb::{
    AccessGuard, Builder, Database, ReadOnlyTable, ReadTransaction, ReadableDatabase,
    ReadableTable, StorageBackend, TableDefinition, TableError,
};

use crate::damage::Damage;
use crate::home::Home;
use crate::pages::Verified;
use crate::{Data, MapError, MapId, Stats};
use layout::{checked, piece_key};
use read_ahead::ReadAhead;
pub(crate) use writer::Writer;

type Bytes = &'static [u8];

const PAIRS: TableDefinition<'_, Bytes, Bytes> = TableDefinition::new("pairs");
const PIECES: TableDefinition<'_, Bytes, Bytes> = TableDefinition::new("pieces");
const META: TableDefinition<'_, u32, Bytes> = TableDefinition::new("head");

const NAME: TableDefinition<'_, u8, u64> = TableDefinition::new("name");
const PIECE_BYTES: u8 = 1;

/// redb's cache for one map, in bytes. The system's page cache does the rest.
/// A long read fills the cache, which must leave room within the 64 MiB that a `RangeStream` may add to a node.
const CACHE_BYTES: usize = if cfg!(test) { 32 << 10 } else { 32 << 20 };

/// Keys of the file, from one bound to another.
pub(crate) type Bounds<'a> = (Bound<&'a [u8]>, Bound<&'a [u8]>);

thread_local! {
    static IS_GUARDED: Cell<bool> = const { Cell::new(false) };
}

/// Whether a panic of this thread would be reported as damage of a map. For a panic hook.
pub fn is_catching_panics() -> bool {
    IS_GUARDED.get()
}

/// Runs `work` and reports a panic as damage. redb may panic on a damaged file.
fn guarded<T>(damage: &Damage, work: impl FnOnce() -> Result<T, MapError>) -> Result<T, MapError> {
    let unreadable = |_| Err(MapError::damaged("a page of its tree cannot be read"));
    let was_guarded = IS_GUARDED.replace(true);
    let result = catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(unreadable);
    IS_GUARDED.set(was_guarded);
    result.map_err(|error| damage.explain(error))
}

fn piece_bytes(name: &impl ReadableTable<u8, u64>) -> Result<u64, MapError> {
    let stored = name.get(PIECE_BYTES).map_err(MapError::damaged)?;
    Ok(stored.map_or(0, |stored| stored.value()))
}

/// How much of a file is checked when it is opened.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Check {
    /// Each page, when it is first needed.
    OnDemand,
    /// All pages in use, at once.
    AllPages,
}

/// An open database. Clones share it.
#[derive(Clone)]
pub(crate) struct Tree {
    database: Arc<Database>,
    damage: Arc<Damage>,
    id: Option<MapId>,
    may_split: Arc<AtomicBool>,
    /// The read transactions that may still be open.
    readings: Arc<Mutex<Vec<Weak<ReadTransaction>>>>,
}

impl Tree {
    /// Makes a database in an empty file. Damage is recorded in `home`.
    pub(crate) fn create(file: impl StorageBackend, home: Option<&Home>) -> Result<Self, MapError> {
        let tree = Self::with(file, home, Check::OnDemand)?;
        tree.commit(|writer| writer.set_meta(None))?;
        Ok(tree)
    }

    pub(crate) fn open(
        file: impl StorageBackend,
        home: Option<&Home>,
        check: Check,
    ) -> Result<Self, MapError> {
        match file.len()? {
            0 => Err(MapError::damaged("its file is empty")),
            _ => Self::with(file, home, check),
        }
    }

    fn with(
        file: impl StorageBackend,
        home: Option<&Home>,
        check: Check,
    ) -> Result<Self, MapError> {
        let damage = Arc::new(Damage::new(home));
        let file = Verified::new(file, Arc::clone(&damage))?;
        let database = guarded(&damage, || {
            let opened = Builder::new()
                .set_cache_size(CACHE_BYTES)
                .set_check_integrity_on_open(check == Check::AllPages)
                .create_with_backend(file);
            opened.map(Arc::new).map_err(MapError::writing)
        })?;
        Ok(Self {
            database,
            damage,
            id: home.map(|home| home.id),
            may_split: home
                .map_or_else(|| Arc::new(true.into()), |home| Arc::clone(&home.may_split)),
            readings: Arc::default(),
        })
    }

    /// Fails if the file was written for another map than `id`.
    pub(crate) fn expect_id(&self, id: MapId) -> Result<(), MapError> {
        guarded(&self.damage, || {
            let transaction = self.database.begin_read().map_err(MapError::damaged)?;
            let table = match transaction.open_table(NAME) {
                Err(TableError::TableDoesNotExist(_)) => return Ok(()),
                table => table.map_err(MapError::damaged)?,
            };
            let found = ReadableTable::get(&table, 0).map_err(MapError::damaged)?;
            match found.map(|found| MapId(found.value())) {
                Some(found) if found != id => Err(MapError::damaged(format!(
                    "it is a copy of {}, which belongs to another machine or node",
                    found.file_name()
                ))),
                _ => Ok(()),
            }
        })
    }

    /// Opens the last commit. Until the reader is dropped, redb cannot reuse the pages that later
    /// commits free.
    pub(crate) fn read(&self) -> Result<Reader, MapError> {
        guarded(&self.damage, || {
            let transaction = self.begin_read()?;
            let pieces = match transaction.open_table(PIECES) {
                Err(TableError::TableDoesNotExist(_)) => None,
                table => Some(table.map_err(MapError::damaged)?),
            };
            let piece_bytes = match transaction.open_table(NAME) {
                Err(TableError::TableDoesNotExist(_)) => 0,
                table => piece_bytes(&table.map_err(MapError::damaged)?)?,
            };
            Ok(Reader {
                pieces,
                piece_bytes,
                pairs: transaction.open_table(PAIRS).map_err(MapError::damaged)?,
                meta: transaction.open_table(META).map_err(MapError::damaged)?,
                read_ahead: ReadAhead::default(),
                _transaction: transaction,
                tree: self.clone(),
            })
        })
    }

    fn begin_read(&self) -> Result<Arc<ReadTransaction>, MapError> {
        let transaction = Arc::new(self.database.begin_read().map_err(MapError::damaged)?);
        let mut readings = self.readings.lock();
        readings.retain(|reading| reading.strong_count() > 0);
        readings.push(Arc::downgrade(&transaction));
        Ok(transaction)
    }

    /// Keeps every commit that is being read in use, and the last one. If a commit falls out of use during the next commit,
    /// redb frees its pages in a further transaction that stays in memory. Readers then write those pages, and share locks
    /// with the next flush. So they would wait on a full disk.
    fn pin_commits(&self) -> Result<Vec<Arc<ReadTransaction>>, MapError> {
        let _last = self.begin_read()?;
        Ok((self.readings.lock().iter().filter_map(Weak::upgrade)).collect())
    }

    /// Writes all or nothing, durably.
    pub(crate) fn commit(
        &self,
        write: impl FnOnce(&mut Writer<'_>) -> Result<(), MapError>,
    ) -> Result<(), MapError> {
        guarded(&self.damage, || {
            let mut transaction = self.database.begin_write().map_err(MapError::writing)?;
            let _pinned = self.pin_commits()?;
            // Otherwise a start after a crash would read the whole file.
            transaction.set_quick_repair(true);
            let mut name = transaction.open_table(NAME).map_err(MapError::writing)?;
            if let Some(id) = self.id
                && name.get(0).map_err(MapError::writing)?.is_none()
            {
                name.insert(0, id.0).map_err(MapError::writing)?;
            }
            let before = piece_bytes(&name)?;
            let mut writer = Writer {
                pairs: transaction.open_table(PAIRS).map_err(MapError::writing)?,
                pieces: transaction.open_table(PIECES).map_err(MapError::writing)?,
                meta: transaction.open_table(META).map_err(MapError::writing)?,
                may_split: self.may_split.load(Ordering::Relaxed),
                piece_bytes: before,
            };
            write(&mut writer)?;
            if writer.piece_bytes != before {
                (name.insert(PIECE_BYTES, writer.piece_bytes)).map_err(MapError::writing)?;
            }
            drop((name, writer));
            transaction.commit().map_err(MapError::writing)
        })
    }
}

/// One commit of a tree.
pub(crate) struct Reader {
    pairs: ReadOnlyTable<Bytes, Bytes>,
    /// `None` in a file of an earlier release.
    pieces: Option<ReadOnlyTable<Bytes, Bytes>>,
    pub(crate) piece_bytes: u64,
    meta: ReadOnlyTable<u32, Bytes>,
    read_ahead: ReadAhead,
    /// For [`Tree::pin_commits`].
    _transaction: Arc<ReadTransaction>,
    /// Keeps the database open. Reads would fail once it is closed.
    tree: Tree,
}

impl Reader {
    /// The damage record of the file.
    pub(crate) fn damage(&self) -> &Damage {
        &self.tree.damage
    }

    pub(crate) fn get(&self, key: &[u8]) -> Result<Option<Data>, MapError> {
        guarded(self.damage(), || {
            match self.pairs.get(key).map_err(MapError::damaged)? {
                Some(stored) => Ok(Some(self.value_of(key, stored.value())?.into())),
                None => Ok(None),
            }
        })
    }

    /// Checks the stored bytes of a key, and joins them with their pieces.
    fn value_of<'a>(&self, key: &[u8], stored: &'a [u8]) -> Result<Cow<'a, [u8]>, MapError> {
        let (end, count) = checked(key, stored)?;
        if count == 0 {
            return Ok(end.into());
        }
        let missing = || MapError::damaged("a piece of a value is missing");
        let (table, mut value) = (self.pieces.as_ref().ok_or_else(missing)?, Vec::new());
        for number in 0..count {
            let key = piece_key(key, number);
            let stored = ReadableTable::get(table, &*key).map_err(MapError::damaged)?;
            let stored = stored.ok_or_else(missing)?;
            let (piece, _) = checked(&key, stored.value())?;
            if number == 0 {
                // The first piece is about half of the value, or more.
                value.reserve(2 * piece.len());
            }
            value.extend_from_slice(piece);
        }
        value.extend_from_slice(end);
        Ok(value.into())
    }

    /// Calls `visit` with pairs until it returns false. Returns whether the scan reached its end.
    pub(crate) fn scan(
        &self,
        bounds: Bounds<'_>,
        backwards: bool,
        visit: impl FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<bool, MapError> {
        match bounds {
            (Bound::Included(start), end) if !backwards => {
                self.read_ahead.scan(self, (start.into(), end), visit)
            }
            _ => self.scan_pages(bounds, backwards, visit),
        }
    }

    fn scan_pages(
        &self,
        bounds: Bounds<'_>,
        backwards: bool,
        mut visit: impl FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<bool, MapError> {
        guarded(self.damage(), || {
            let range = ReadableTable::range::<&[u8]>(&self.pairs, bounds);
            let mut range = range.map_err(MapError::damaged)?;
            let mut previous: Option<AccessGuard<'_, Bytes>> = None;
            while let Some(pair) = if backwards {
                range.next_back()
            } else {
                range.next()
            } {
                let (key, stored) = pair.map_err(MapError::damaged)?;
                let value = self.value_of(key.value(), stored.value())?;
                let is_in_order = match &previous {
                    Some(previous) if backwards => key.value() < previous.value(),
                    Some(previous) => key.value() > previous.value(),
                    None => RangeBounds::<[u8]>::contains(&bounds, key.value()),
                };
                if !is_in_order {
                    return Err(MapError::out_of_order());
                }
                if !visit(key.value(), &value) {
                    return Ok(false);
                }
                previous = Some(key);
            }
            Ok(true)
        })
    }

    /// The stats and metadata of the last flush. `None` while the map is being filled.
    pub(crate) fn meta(&self) -> Result<Option<(Stats, Vec<u8>)>, MapError> {
        let mut stored = Vec::new();
        guarded(self.damage(), || {
            for piece in self.meta.iter().map_err(MapError::damaged)? {
                stored.extend_from_slice(piece.map_err(MapError::damaged)?.1.value());
            }
            Ok(())
        })?;
        if stored.is_empty() {
            return Ok(None);
        }
        let parts = Stats::decode(checked(&[], &stored)?.0)?;
        let (stats, meta) = parts.ok_or_else(|| MapError::damaged("its head is cut short"))?;
        Ok(Some((stats, meta.to_vec())))
    }
}

impl fmt::Debug for Tree {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Tree")
    }
}

impl fmt::Debug for Reader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Reader")
    }
}
