//! Converts a snapshot of the store into a file that etcd restores.
//!
//! etcd stores the versions of all keys by revision. The versions are therefore appended to a temporary file as they come,
//! and a temporary map sorts references to them.

use std::fs::File;
use std::io::{BufWriter, Read, Seek, Write};
use std::path::{Path, PathBuf};

use prost::Message;
use rkv_auth::Auth;
use rkv_kv_api::etcd::KeyValue;
use rkv_kv_api::snapshot::{
    End, Header, Item, Kind, StoredChange, StoredRecord, revision_after_loss,
};

use crate::bolt::{Source, Writer};
use crate::error::{Error, Result};
use crate::schema::{self, FIRST_REVISION, Lease, Revision};
use crate::sorter::{Sorter, in_table};
use crate::{envelope, users};

// The tables of the temporary map.
/// The offset and the length of a `KeyValue`, by [`Revision`].
const VERSIONS: u8 = 1;
/// A [`Lease`], by its key in etcd.
const LEASES: u8 = 2;
/// For a current key that is also in the history: its key in [`VERSIONS`].
const CURRENT: u8 = 3;

const PAGE_BYTES: usize = 4_096;

/// The largest item of a snapshot. A change has two values, each of which has fit into a log entry.
const MAX_ITEM_BYTES: usize = 128 << 20;

/// The longest encoding of a length.
const MAX_LENGTH_BYTES: usize = 10;

/// The context in which the store's next command would run.
#[derive(Debug, Clone, Copy, Default)]
pub struct Now {
    /// The steady time of the machine, in ms.
    pub steady_ms: u64,
    /// The log index at which the machine's state was last set back.
    pub state_since: u64,
}

/// Collects a snapshot of the store.
#[derive(Debug)]
pub struct Export {
    now: Now,
    scratch: PathBuf,
    /// The start of an incomplete item.
    unread: Vec<u8>,
    header: Option<Header>,
    counted: End,
    is_complete: bool,
    sorted: Sorter,
    values: BufWriter<File>,
    value_bytes: u64,
    /// Numbers the versions. etcd needs the positions in a revision to ascend, but not to be consecutive.
    position: u64,
}

impl Export {
    /// Starts an export that keeps its unnamed files in `scratch`.
    pub fn new(scratch: &Path, now: Now) -> Result<Self> {
        Ok(Self {
            now,
            scratch: scratch.to_owned(),
            unread: Vec::new(),
            header: None,
            counted: End::default(),
            is_complete: false,
            sorted: Sorter::new(Some(scratch))?,
            values: BufWriter::new(tempfile::tempfile_in(scratch)?),
            value_bytes: 0,
            position: 0,
        })
    }

    /// Takes the next chunk of the snapshot, which may end anywhere.
    pub fn write(&mut self, chunk: &[u8]) -> Result<()> {
        let mut unread = std::mem::take(&mut self.unread);
        unread.extend_from_slice(chunk);
        let mut rest = &unread[..];
        while let Some(item) = take_item(&mut rest)? {
            self.add(item)?;
        }
        unread.drain(..unread.len() - rest.len());
        self.unread = unread;
        Ok(())
    }

    fn add(&mut self, item: Item) -> Result<()> {
        match (self.header, item.kind.filter(|_| !self.is_complete)) {
            (None, Some(Kind::Header(header))) => self.header = Some(header),
            (Some(header), Some(Kind::Key(stored))) => {
                let record = stored
                    .record
                    .ok_or_else(|| no_store("a key has no record"))?;
                let is_in_history = record.mod_revision >= header.first;
                let place = self.add_record(&stored.key, record)?;
                if is_in_history {
                    self.sorted
                        .set(&in_table(CURRENT, &stored.key), Some(&place))?;
                }
                self.counted.keys += 1;
            }
            (Some(_), Some(Kind::Lease(stored))) => {
                // etcd starts each lease again. Nobody renews the lease of a single key, so it gets only its remainder.
                let left_ms = stored.deadline_ms.saturating_sub(self.now.steady_ms);
                let ttl_seconds = if stored.is_of_key {
                    left_ms.div_ceil(1_000).cast_signed()
                } else {
                    stored.ttl_seconds
                };
                let lease = Lease {
                    id: stored.id,
                    // A lease that has ended has a TTL of 0 until its keys are deleted.
                    ttl_seconds: ttl_seconds.max(1),
                    remaining_seconds: 0,
                };
                let key = in_table(LEASES, &lease.id.to_be_bytes());
                self.sorted.set(&key, Some(&lease.encode_to_vec()))?;
                self.counted.leases += 1;
            }
            (Some(_), Some(Kind::Change(change))) => {
                self.add_change(change)?;
                self.counted.changes += 1;
            }
            (Some(_), Some(Kind::End(end))) if end == self.counted => self.is_complete = true,
            _ => return Err(no_store("an item is unknown or in the wrong place")),
        }
        Ok(())
    }

    fn add_change(&mut self, change: StoredChange) -> Result<()> {
        if let Some(before) = change.before {
            self.add_record(&change.key, before)?;
        }
        if let Some(after) = change.after {
            return self.add_record(&change.key, after).map(drop);
        }
        let place = self.next_place(change.revision, !change.is_current);
        if !change.is_current {
            let deleted = KeyValue {
                key: change.key,
                ..KeyValue::default()
            };
            return self.add_version(&place, &deleted);
        }
        // The version was added with the keys. It moves, so that the changes of a transaction keep their order.
        let missing = || no_store("a change refers to a key that is missing");
        let old_place = self.sorted.set(&in_table(CURRENT, &change.key), None)?;
        let reference = self.sorted.set(&old_place.ok_or_else(missing)?, None)?;
        self.sorted.set(&place, reference.as_deref())?;
        Ok(())
    }

    /// Returns the key of the version in the temporary map.
    fn add_record(&mut self, key: &[u8], record: StoredRecord) -> Result<Vec<u8>> {
        let place = self.next_place(record.mod_revision, false);
        let kv = KeyValue {
            key: key.to_vec(),
            create_revision: record.create_revision.cast_signed(),
            mod_revision: record.mod_revision.cast_signed(),
            version: record.version.cast_signed(),
            value: record.value,
            lease: record.lease,
        };
        self.add_version(&place, &kv)?;
        Ok(place)
    }

    fn next_place(&mut self, main: u64, is_deletion: bool) -> Vec<u8> {
        self.position += 1;
        let revision = Revision {
            main,
            position: self.position,
            is_deletion,
        };
        in_table(VERSIONS, &revision.encode())
    }

    fn add_version(&mut self, place: &[u8], kv: &KeyValue) -> Result<()> {
        let bytes = kv.encode_to_vec();
        self.values.write_all(&bytes)?;
        let reference = [self.value_bytes, bytes.len() as u64].map(u64::to_le_bytes);
        self.value_bytes += bytes.len() as u64;
        self.sorted.set(place, Some(reference.as_flattened()))?;
        Ok(())
    }

    /// Writes the snapshot for etcd into an unnamed file, with a `backup` of rkv of `backup_bytes`.
    pub fn finish(self, auth: &Auth, backup: impl Read, backup_bytes: u64) -> Result<File> {
        let file = BufWriter::new(tempfile::tempfile_in(&self.scratch)?);
        let mut writer = Writer::new(file, PAGE_BYTES)?;
        self.write_buckets(auth, &mut writer)?;
        let file = writer.finish(envelope::UNCHANGED)?.into_inner();
        let mut file = file.map_err(std::io::Error::from)?;
        envelope::seal(&mut file, backup, backup_bytes)?;
        Ok(file)
    }

    fn write_buckets(mut self, auth: &Auth, writer: &mut Writer<impl Write + Seek>) -> Result<()> {
        let header = self
            .header
            .filter(|_| self.is_complete && self.unread.is_empty());
        let mut header = header.ok_or_else(|| no_store("it is incomplete"))?;
        if self.now.state_since > header.state_since {
            // The store has had no command since a restore or a rollback, and would do the same at its next one.
            header.revision = revision_after_loss(header.revision, self.now.state_since);
            header.first = header.revision;
        }
        self.values.flush()?;
        let mut reached = header.first;
        self.sorted.scan_table(VERSIONS, |revision, reference| {
            let (numbers, _) = reference.as_chunks();
            let [offset, length] = [numbers[0], numbers[1]].map(u64::from_le_bytes);
            reached = reached.max(Revision::decode(revision)?.main);
            let kv = Source::bytes(self.values.get_ref(), offset, length as usize)?;
            Ok(writer.push(revision, kv)?)
        })?;
        if reached < header.revision {
            // etcd takes its revision from the last version. `etcdutl snapshot restore --bump-revision` adds the same pair.
            writer.push(&Revision::start_of(header.revision).encode(), Vec::new())?;
        }
        writer.end_bucket(schema::KEYS)?;
        self.sorted
            .scan_table(LEASES, |id, lease| Ok(writer.push(id, lease.to_vec())?))?;
        writer.end_bucket(schema::LEASES)?;
        if header.first > FIRST_REVISION {
            for key in schema::COMPACTIONS {
                writer.push(key, Revision::start_of(header.first).encode())?;
            }
        }
        writer.end_bucket(schema::META)?;
        users::write(auth, writer)?;
        for name in schema::OF_CLUSTER {
            writer.end_bucket(name)?;
        }
        Ok(())
    }
}

/// Removes the first item from `bytes`, if it is complete.
pub(crate) fn take_item(bytes: &mut &[u8]) -> Result<Option<Item>> {
    let mut rest = *bytes;
    let length = match prost::decode_length_delimiter(&mut rest) {
        Ok(length) if length <= MAX_ITEM_BYTES => length,
        Err(_) if bytes.len() < MAX_LENGTH_BYTES => return Ok(None),
        _ => return Err(no_store("an item is too long")),
    };
    let Some(item) = rest.split_off(..length) else {
        return Ok(None);
    };
    *bytes = rest;
    Item::decode(item).map(Some).map_err(no_store)
}

fn no_store(reason: impl ToString) -> Error {
    Error::NoStore(reason.to_string())
}
