//! The store as a stored machine.

use prost::bytes::{Buf, Bytes};
use rkv_fsm::stored::{Map, Portable, Restore, Snapshot, Span, StoredMachine, check_adoptable};
use rkv_fsm::{Context, Description, Events, Failure, check_readable, failure};

use super::data::{MapData, nearly_full_bytes};
use super::garbage;
use super::header::{Header, LAYOUT};
use super::layout::{self, NOTES};
use super::record::MapRecord;
use super::room;
use super::wrapping::{self, KeyChange};
use crate::change::Size;
use crate::commands;
use crate::data::Write;
use crate::deletes::Allowance;
use crate::expiry::{self, ExpiryLimits};
use crate::key::Key;
use crate::pace::Pace;
use crate::protocol::description;
use crate::queries;
use crate::restore::{Notes, Reader};
use crate::snapshot::Writer;

/// What a call can delete with very little fuel and memory.
const FEW_KEYS: Allowance = Allowance {
    keys: 16,
    key_bytes: 16 << 10,
};

/// What `wake` does at most, by the number of traps before it.
const WAKE_STEPS: [(ExpiryLimits, Size); 3] = [
    (ExpiryLimits::USUAL, garbage::STEP),
    (
        ExpiryLimits {
            work: 128,
            ..ExpiryLimits::USUAL
        },
        Size {
            changes: 64,
            bytes: 1 << 20,
        },
    ),
    (
        ExpiryLimits {
            work: 1,
            revision: FEW_KEYS,
            part: FEW_KEYS,
        },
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
            Header::default().write(map);
        }
        let mut header = Header::read(map).ok_or_else(|| Failure {
            code: failure::FOREIGN_SNAPSHOT,
            message: format!("the map does not have layout {LAYOUT} of kv"),
        })?;
        // A paused clock jumps now, and renewals during the pause were counted from its beginning. Commands are certain to
        // have noticed a pause only after a call that has left work due.
        let is_in_doubt =
            header.left_due_at == 0 && header.has_work_due(now.steady_ms.saturating_sub(1));
        if header.awaits_wake || is_in_doubt {
            (header.head.resumed_ms, header.awaits_wake) = (now.steady_ms, false);
            header.write(map);
        }
        // The quota may be lower than before, or an earlier version has filled it with history.
        let space = map.usage();
        let lacks_room = space.used_bytes > nearly_full_bytes(space.quota_bytes);
        map.wake_at(
            lacks_room
                .then_some(now.steady_ms)
                .or(wake_ms(&header, now)),
        );
        Ok(())
    }

    fn apply(
        map: &mut Map,
        now: &Context,
        command: Vec<u8>,
        events: &mut Events,
    ) -> Result<Vec<u8>, Failure> {
        // From a slice, prost would copy each key and value twice.
        apply(map, now, Bytes::from(command), events, None)
    }

    fn wake(map: &mut Map, now: &Context, traps: u32, events: &mut Events) {
        Self::wake_with_changes(map, now, traps, events, None);
    }

    fn query(map: &Map, now: &Context, request: Vec<u8>) -> Result<Vec<u8>, Failure> {
        queries::answer(&MapData::open(map), now, Bytes::from(request))
    }
}

impl StoredStore {
    /// Like [`StoredMachine::apply`], and appends the changed keys to `changes`.
    ///
    /// # Errors
    ///
    /// A [`Refusal`](rkv_kv_api::Refusal). The caller must return it, so that the host undoes the writes.
    pub fn apply_with_changes(
        map: &mut Map,
        now: &Context,
        command: &[u8],
        events: &mut Events,
        changes: Option<&mut Vec<KeyChange>>,
    ) -> Result<Vec<u8>, Failure> {
        apply(map, now, command, events, changes)
    }

    /// Like [`StoredMachine::wake`], and appends the expired keys to `changes`.
    pub fn wake_with_changes(
        map: &mut Map,
        now: &Context,
        traps: u32,
        events: &mut Events,
        changes: Option<&mut Vec<KeyChange>>,
    ) {
        let (limits, garbage) = WAKE_STEPS[(traps as usize).min(WAKE_STEPS.len() - 1)];
        let mut data = MapData::open(&mut *map);
        let before = data.header;
        data.header.awaits_wake = false;
        data.header.collection.begin_wake(now.steady_ms);
        // `expire` can move the revision even if no lease ends, which a wake for garbage must not.
        if before.has_lease_due(now.steady_ms) {
            expiry::expire(&mut data, now, limits, events);
        }
        wrapping::report_changes(&data, &before, changes);
        let after = data.close();
        let for_room = if traps == 0 { room::CALL } else { garbage };
        let after = save(map, &before, after, [garbage, for_room], now);
        map.wake_at(wake_ms(&after, now));
    }
}

fn apply(
    map: &mut Map,
    now: &Context,
    command: impl Buf,
    events: &mut Events,
    changes: Option<&mut Vec<KeyChange>>,
) -> Result<Vec<u8>, Failure> {
    let mut data = MapData::open(&mut *map);
    let before = data.header;
    data.header.awaits_wake |=
        before.has_work_due(now.steady_ms) && before.left_due_at != now.index;
    let reply = commands::execute(&mut data, now, command, events)?;
    wrapping::report_changes(&data, &before, changes);
    let mut after = data.close();
    if before.has_waste() {
        // Twice the garbage that the command will cause.
        let work = 2 * garbage::work(after.pushed - before.pushed);
        after.collection.pay(work);
    }
    let after = save(map, &before, after, [garbage::STEP, room::CALL], now);
    if wake_ms(&after, now) != wake_ms(&before, now) {
        map.wake_at(wake_ms(&after, now));
    }
    Ok(reply)
}

/// Ends a call: deletes some hidden pairs or garbage, makes room, and writes the header if it has changed.
fn save(
    map: &mut Map,
    before: &Header,
    mut after: Header,
    [garbage, for_room]: [Size; 2],
    now: &Context,
) -> Header {
    let mut work = if after.collection.debt > 0 {
        0
    } else if after.has_hidden {
        let mut data = MapData::new(&mut *map, after);
        let work = data.sweep(garbage);
        after = data.close();
        work
    } else {
        garbage::work(garbage::collect(map, &mut after, garbage))
    };
    work += garbage::work(room::make_room(map, &mut after, for_room, now));
    if after.has_waste() {
        after.collection.spend(work);
    } else {
        after.collection = Pace::default();
    }
    after.left_due_at = if after.has_work_due(now.steady_ms) {
        now.index
    } else {
        0
    };
    if after != *before {
        after.write(map);
    }
    after
}

fn wake_ms(header: &Header, now: &Context) -> Option<u64> {
    match header.has_waste() || header.awaits_wake {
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
        self.header.write(map);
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
