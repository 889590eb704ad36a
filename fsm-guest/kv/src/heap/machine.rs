//! The store as a state machine that keeps its state in memory.

use std::collections::BTreeMap;

use rkv_fsm::{
    Chunks, Context, Description, Events, Failure, Records, Restore, StateMachine, check_readable,
};

use super::{Heap, HeapRecord, Store};
use crate::data::Write;
use crate::key::Key;
use crate::protocol::description;
use crate::restore::{Notes, Reader};
use crate::snapshot::Writer;

impl StateMachine for Store {
    type Snapshot = Chunks<StoreRecords>;
    type Restore = StoreRestore;

    fn describe() -> Description {
        description()
    }

    fn apply(
        &mut self,
        context: &Context,
        command: Vec<u8>,
        events: &mut Events,
    ) -> Result<Vec<u8>, Failure> {
        self.execute(context, &command, events)
    }

    fn query(&self, now: &Context, request: Vec<u8>) -> Result<Vec<u8>, Failure> {
        self.answer(now, &request)
    }

    fn next_wake(&self) -> Option<u64> {
        self.next_expiry()
    }

    fn wake(&mut self, now: &Context, events: &mut Events) {
        self.expire(now, events);
    }

    fn freeze(&self) -> Self::Snapshot {
        Chunks::new(StoreRecords {
            heap: self.heap.clone(),
            writer: Writer::default(),
        })
    }

    fn restore(saved: Description) -> Result<Self::Restore, Failure> {
        check_readable(&Self::describe(), &saved)?;
        Ok(StoreRestore::default())
    }
}

/// A frozen store, as the records of its snapshot.
#[derive(Debug)]
pub struct StoreRecords {
    heap: Heap,
    writer: Writer,
}

impl Records for StoreRecords {
    fn append(&mut self, wanted: usize, out: &mut Vec<u8>) {
        self.writer.append(&self.heap, wanted, out);
        if self.writer.is_done() {
            // Free the data that only the frozen copy refers to now, instead of when the host drops the snapshot.
            self.heap = Heap::default();
        }
    }
}

/// A store that is being built from a snapshot.
#[derive(Debug, Default)]
pub struct StoreRestore {
    heap: Heap,
    notes: HeapNotes,
    reader: Reader,
}

impl Restore for StoreRestore {
    type Machine = Store;

    fn write(&mut self, chunk: &[u8]) -> Result<(), Failure> {
        self.reader.write(&mut self.heap, &mut self.notes, chunk)
    }

    fn finish(mut self) -> Result<Store, Failure> {
        self.reader.finish()?;
        for (lease, key) in self.notes.leased {
            self.heap.attach(lease, &key);
        }
        Ok(Store { heap: self.heap })
    }
}

#[derive(Debug, Default)]
struct HeapNotes {
    leased: Vec<(i64, Key)>,
    latest: BTreeMap<Key, HeapRecord>,
}

impl Notes<Heap> for HeapNotes {
    fn attach_early(&mut self, _: &mut Heap, lease: i64, key: &Key) {
        self.leased.push((lease, key.clone()));
    }

    fn keep(&mut self, _: &mut Heap, key: &Key, record: &HeapRecord) {
        self.latest.insert(key.clone(), record.clone());
    }

    fn take(&mut self, _: &mut Heap, key: &Key) -> Option<HeapRecord> {
        self.latest.remove(key)
    }
}
