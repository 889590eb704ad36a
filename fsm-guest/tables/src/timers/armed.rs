//! The record of a timer that is set. Its id stays until the timer runs or is cancelled, and gives the messages of the run their ids.
//!
//! A command gives a timer a random id, so no other history, machine or cluster has that id. A timer or a reply derives the id
//! from its own, so the later periods of a timer repeat their ids too, whatever their times are.
//!
//! Modules of earlier SDKs need the value of the index entry for themselves, and ignore these records. So a record counts only if it
//! has the time of the entry.

use rkv_tuple::pack_text;
use serde::{Deserialize, Serialize};

use crate::definition::{IndexInfo, TableInfo};
use crate::layout::{self, ARMED, SALT, json, own_key};
use crate::{Cursor, Db, Tx, Uuid, outbox};

/// The numbers from which random ids are made here. `Tx::message_id` counts from 0 and from 2^63.
const SALT_NUMBER: u64 = 1 << 62;

/// A table, one of its timers, and the key of a row.
pub(super) type Slot<'a> = (&'a TableInfo, &'a IndexInfo, &'a [u8]);

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Armed {
    /// Packed as in the entry.
    time: Cursor,
    pub(super) id: Uuid,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) late: Option<Late>,
}

/// The last run has set its own timer to a time in the past.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(super) struct Late {
    pub(super) by_ms: u64,
    /// The number of runs without progress since the timer was last set to the present or the future.
    pub(super) stalls: u32,
}

fn key_of(db: &Db<'_>, (table, index, key): Slot<'_>) -> Vec<u8> {
    let mut own = own_key(ARMED, db.place(table).id);
    pack_text(index.stored, &mut own);
    own.extend_from_slice(key);
    own
}

fn has_outbox(db: &Db<'_>) -> bool {
    outbox::all(db.definition).next().is_some()
}

/// Stores the salt, unless the service has one or needs none.
pub(super) fn ensure_salt(tx: &mut Tx<'_>) {
    let mut indexes = tx
        .definition
        .tables
        .iter()
        .flat_map(|table| table.layout.indexes);
    if indexes.any(|index| index.timer) && has_outbox(tx) && tx.map().get(SALT).is_none() {
        let salt = Uuid::random(tx.now.seed, tx.now.index, SALT_NUMBER);
        tx.write(SALT.to_vec(), Some(&json(&salt)));
    }
}

impl Armed {
    /// The record of a timer that is set to `time`. Makes one up for a timer that was set without a record.
    pub(super) fn of(db: &Db<'_>, slot: Slot<'_>, time: &[u8]) -> Self {
        let stored: Option<Self> = layout::read(db.map(), &key_of(db, slot));
        stored.filter(|it| it.time.0 == time).unwrap_or_else(|| {
            let (table, index, key) = slot;
            let salt = db.map().get(SALT).unwrap_or_default();
            let (table, timer) = (table.layout.stored.as_bytes(), index.stored.as_bytes());
            Self {
                time: Cursor(time.to_vec()),
                id: Uuid::derived(&[&salt, table, timer, key, time]),
                late: None,
            }
        })
    }

    pub(super) fn save(&self, tx: &mut Tx<'_>, slot: Slot<'_>) {
        let key = key_of(tx, slot);
        tx.write(key, Some(&json(self)));
    }
}

/// Updates the record after the time of a timer has changed from `old` to `new`.
pub(super) fn update(tx: &mut Tx<'_>, slot: Slot<'_>, [old, new]: [Option<&[u8]>; 2]) {
    let Some(new) = new.filter(|_| has_outbox(tx)) else {
        let key = key_of(tx, slot);
        if old.is_some() && tx.map().get(&key).is_some() {
            tx.write(key, None);
        }
        return;
    };
    let id = match old {
        // A postponed timer is still the same run.
        Some(old) => Armed::of(tx, slot, old).id,
        None => new_id(tx, slot),
    };
    let (time, late) = (Cursor(new.to_vec()), None);
    Armed { time, id, late }.save(tx, slot);
}

fn new_id(tx: &mut Tx<'_>, (table, index, key): Slot<'_>) -> Uuid {
    let (table, timer) = (table.layout.stored.as_bytes(), index.stored.as_bytes());
    if let Some(origin) = &mut tx.origin {
        return origin.next(&[table, timer, key]);
    }
    tx.armed += 1;
    // A job shares its seed with the command that follows it, so the random part alone could repeat.
    let random = Uuid::random(tx.now.seed, tx.now.index, SALT_NUMBER + tx.armed);
    Uuid::derived(&[&random.0.to_be_bytes(), table, timer, key])
}
