//! The store as a stored machine.

use rkv_fsm::stored::{Map, Portable, Restore, Snapshot, Span, StoredMachine, check_adoptable};
use rkv_fsm::{Context, Description, Events, Failure, check_readable, failure};

use super::data::MapData;
use super::garbage;
use super::header::{Header, LAYOUT};
use super::layout::{self, HEADER, NOTES};
use super::record::MapRecord;
use crate::commands::{self, ExpiryLimits};
use crate::data::Write;
use crate::history::Size;
use crate::key::Key;
use crate::protocol::description;
use crate::queries;
use crate::restore::{Notes, Reader};
use crate::snapshot::Writer;

/// The garbage that a command deletes. `wake` deletes the rest.
const COMMAND_GARBAGE: Size = Size {
    changes: 256,
    bytes: 8 << 20,
};

/// What `wake` does at most, by the number of traps before it.
const WAKE_STEPS: [(ExpiryLimits, Size); 3] = [
    (
        ExpiryLimits::USUAL,
        Size {
            changes: 4_096,
            bytes: 32 << 20,
        },
    ),
    (
        ExpiryLimits {
            keys: 1_000,
            leases: 1_000,
        },
        Size {
            changes: 64,
            bytes: 1 << 20,
        },
    ),
    (
        ExpiryLimits { keys: 1, leases: 1 },
        Size {
            changes: 1,
            bytes: 1,
        },
    ),
];

/// The store with its state in the host's map. It answers as [`Store`](crate::Store) does, and has the same
/// snapshots.
#[derive(Debug)]
pub struct StoredStore;

impl StoredMachine for StoredStore {
    fn describe() -> Description {
        description()
    }

    fn adopt(map: &mut Map, now: &Context, before: Option<&Description>) -> Result<(), Failure> {
        check_adoptable(&description(), before)?;
        if map.count(&Span::all(), 1) == 0 {
            map.set(HEADER, &Header::default().encode());
        }
        let header = map.get(HEADER).and_then(|bytes| Header::decode(&bytes));
        let header = header.ok_or_else(|| Failure {
            code: failure::FOREIGN_SNAPSHOT,
            message: format!("the map does not have layout {LAYOUT} of kv"),
        })?;
        map.wake_at(wake_ms(&header, now));
        Ok(())
    }

    fn apply(
        map: &mut Map,
        now: &Context,
        command: Vec<u8>,
        events: &mut Events,
    ) -> Result<Vec<u8>, Failure> {
        let mut data = MapData::open(&mut *map);
        let before = data.header;
        let reply = commands::execute(&mut data, now, &command, events)?;
        let after = data.close();
        let after = save(map, &before, after, COMMAND_GARBAGE);
        if wake_ms(&after, now) != wake_ms(&before, now) {
            map.wake_at(wake_ms(&after, now));
        }
        Ok(reply)
    }

    fn wake(map: &mut Map, now: &Context, traps: u32, events: &mut Events) {
        let (expiry, garbage) = WAKE_STEPS[(traps as usize).min(WAKE_STEPS.len() - 1)];
        let mut data = MapData::open(&mut *map);
        let before = data.header;
        // `expire` can move the revision even if no lease ends, which a wake for garbage must not.
        if before
            .next_deadline
            .is_some_and(|(deadline_ms, _)| deadline_ms <= now.steady_ms)
        {
            commands::expire(&mut data, now, expiry, events);
        }
        let after = data.close();
        let after = save(map, &before, after, garbage);
        map.wake_at(wake_ms(&after, now));
    }

    fn query(map: &Map, now: &Context, request: Vec<u8>) -> Result<Vec<u8>, Failure> {
        queries::answer(&MapData::open(map), now, &request)
    }
}

/// Ends a call: deletes some garbage, and writes the header if it has changed.
fn save(map: &mut Map, before: &Header, mut after: Header, garbage: Size) -> Header {
    garbage::collect(map, &mut after, garbage);
    if after != *before {
        map.set(HEADER, &after.encode());
    }
    after
}

fn wake_ms(header: &Header, now: &Context) -> Option<u64> {
    match header.is_collecting {
        true => Some(now.steady_ms),
        false => header.next_deadline.map(|(deadline_ms, _)| deadline_ms),
    }
}

impl Portable for StoredStore {
    type Snapshot = MapSnapshot;
    type Restore = MapRestore;

    fn snapshot(_: &Map) -> MapSnapshot {
        MapSnapshot(Writer::default())
    }

    fn restore(saved: Description) -> Result<MapRestore, Failure> {
        check_readable(&description(), &saved)?;
        Ok(MapRestore::default())
    }
}

/// A position in the snapshot of a [`StoredStore`].
#[derive(Debug)]
pub struct MapSnapshot(Writer);

impl Snapshot for MapSnapshot {
    fn append(&mut self, map: &Map, wanted: usize, out: &mut Vec<u8>) {
        self.0.append(&MapData::open(map), wanted, out);
    }
}

/// Fills the map of a [`StoredStore`] from a snapshot.
#[derive(Debug, Default)]
pub struct MapRestore {
    header: Header,
    reader: Reader,
}

impl Restore for MapRestore {
    fn write(&mut self, map: &mut Map, chunk: &[u8]) -> Result<(), Failure> {
        let mut data = MapData::new(map, self.header);
        self.reader.write(&mut data, &mut MapNotes, chunk)?;
        self.header = data.close();
        Ok(())
    }

    fn finish(self, map: &mut Map) -> Result<(), Failure> {
        self.reader.finish()?;
        map.set(HEADER, &self.header.encode());
        Ok(())
    }
}

/// Keeps the notes of a restore in the map, since there can be as many as keys.
struct MapNotes;

impl Notes<MapData<&mut Map>> for MapNotes {
    fn attach_early(&mut self, data: &mut MapData<&mut Map>, lease: i64, key: &Key) {
        data.attach(lease, key);
    }

    fn keep(&mut self, data: &mut MapData<&mut Map>, key: &Key, record: &MapRecord) {
        data.map
            .set(&layout::named(NOTES, key.as_bytes()), &record.0);
    }

    fn take(&mut self, data: &mut MapData<&mut Map>, key: &Key) -> Option<MapRecord> {
        let note = layout::named(NOTES, key.as_bytes());
        let record = data.map.get(&note)?;
        data.map.delete(&note);
        Some(MapRecord(record))
    }
}
