//! Converts the keys, history and leases of a file into a snapshot of the store.
//!
//! etcd stores the versions of all keys by revision. The store wants the current keys in their own order, then the leases,
//! then the changes. A temporary map sorts references to the versions, whose values stay in the file.

use std::io;
use std::path::Path;
use std::sync::Arc;

use prost::Message;
use rkv_kv_api::HistoryLimits;
use rkv_kv_api::etcd::KeyValue;
use rkv_kv_api::snapshot::{
    DEFAULT_LIMITS, End, Header, Kind, StoredChange, StoredKey, StoredLease, StoredRecord,
};

use crate::bolt::{Pair, Source};
use crate::error::{Error, Result, shown};
use crate::file::{Checked, lease_of, version_of};
use crate::schema::{Lease, decode};
use crate::sorter::{Sorter, in_table};

// The tables of the temporary map, in the order of a snapshot.
/// The current [`Version`], by key.
const KEYS: u8 = 1;
/// A [`StoredLease`], by id.
const LEASES: u8 = 2;
/// A [`Change`], by its place in the history.
const CHANGES: u8 = 3;

/// A chunk of the snapshot ends with the item that reaches this size.
const CHUNK_BYTES: usize = 1 << 20;

/// A reference to a `KeyValue` in the file.
#[derive(Clone, Copy, PartialEq, Message)]
struct Version {
    #[prost(uint64, tag = "1")]
    offset: u64,
    #[prost(uint32, tag = "2")]
    length: u32,
    #[prost(uint64, tag = "3")]
    revision: u64,
    #[prost(int64, tag = "4")]
    lease: i64,
}

#[derive(Clone, Copy, PartialEq, Message)]
struct Change {
    #[prost(message, required, tag = "1")]
    version: Version,
    #[prost(bool, tag = "2")]
    is_deletion: bool,
    #[prost(message, optional, tag = "3")]
    before: Option<Version>,
}

/// The content of an import.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counts {
    /// The current keys.
    pub keys: u64,
    /// The keys that name a lease which does not exist. etcd never deletes such a key, so it is imported without a lease.
    pub orphans: u64,
    /// The leases.
    pub leases: u64,
    /// The changes in the history.
    pub changes: u64,
    /// The size of these changes, as the store counts it.
    pub change_bytes: u64,
    /// The length of the longest key.
    pub longest_key: usize,
    /// The length of the longest value.
    pub longest_value: usize,
}

impl Counts {
    /// The limits of the imported history: the default, or more if the history needs more. There is room for half of the
    /// default, so that watches can resume before the first writes discard old revisions.
    pub fn history_limits(&self) -> HistoryLimits {
        let with_room = |used: u64, default: u64| default.max(used + default / 2);
        HistoryLimits {
            changes: with_room(self.changes, DEFAULT_LIMITS.changes),
            bytes: with_room(self.change_bytes, DEFAULT_LIMITS.bytes),
        }
    }
}

/// The sorted content of a file.
#[derive(Debug)]
pub struct Import {
    source: Arc<dyn Source>,
    sorted: Sorter,
    revision: u64,
    first: u64,
    counts: Counts,
}

impl Import {
    /// Sorts a file, with a temporary file in `scratch`, or else in memory. Calls `on_read` with the number of bytes after
    /// each read.
    pub fn of(
        checked: &Checked,
        scratch: Option<&Path>,
        mut on_read: impl FnMut(u64),
    ) -> Result<Self> {
        let mut import = Self {
            source: Arc::clone(&checked.file.source),
            sorted: Sorter::new(scratch)?,
            revision: checked.revision,
            first: checked.first,
            counts: Counts::default(),
        };
        let mut walk = checked.file.walk();
        walk.pairs(checked.keys, |pair| {
            on_read(pair.value.len() as u64);
            import.add_version(pair)
        })?;
        if let Some(leases) = checked.leases {
            walk.pairs(leases, |pair| import.add_lease(lease_of(pair)?))?;
        }
        import.sorted.flush()?;
        import.count_keys()?;
        Ok(import)
    }

    /// The content of the import.
    pub fn counts(&self) -> Counts {
        self.counts
    }

    fn add_version(&mut self, pair: Pair<'_>) -> Result<()> {
        let (revision, Some(kv)) = version_of(pair)? else {
            return Ok(());
        };
        let version = Version {
            offset: pair.offset,
            length: pair.value.len() as u32,
            revision: revision.main,
            lease: kv.lease,
        };
        let is_deletion = revision.is_deletion;
        let current = (!is_deletion).then(|| version.encode_to_vec());
        let before = self
            .sorted
            .set(&in_table(KEYS, &kv.key), current.as_deref())?;
        let before: Option<Version> = before.as_deref().map(read_back).transpose()?;
        if !is_deletion && before.is_some_and(|before| before.revision == revision.main) {
            let (key, main) = (shown(&kv.key), revision.main);
            return Err(Error::damaged(format!("revision {main} sets {key} twice")));
        }
        let counts = &mut self.counts;
        counts.longest_key = counts.longest_key.max(kv.key.len());
        counts.longest_value = counts.longest_value.max(kv.value.len());
        if revision.main >= self.first {
            counts.changes += 1;
            counts.change_bytes += (kv.key.len() + kv.value.len()) as u64;
            let change = Change {
                version,
                is_deletion,
                before,
            };
            let place = in_table(CHANGES, &counts.changes.to_be_bytes());
            self.sorted.set(&place, Some(&change.encode_to_vec()))?;
        }
        Ok(())
    }

    /// The steady clock of a new cluster starts at 0. As after a restart of etcd, the lease gets its whole TTL, or the
    /// remainder at its last checkpoint.
    fn add_lease(&mut self, lease: Lease) -> Result<()> {
        let ttl_seconds = lease.ttl_seconds.max(1);
        let remaining = Some(lease.remaining_seconds).filter(|seconds| *seconds > 0);
        let stored = StoredLease {
            id: lease.id,
            ttl_seconds,
            deadline_ms: remaining.unwrap_or(ttl_seconds).cast_unsigned() * 1_000,
            is_of_key: false,
        };
        self.counts.leases += 1;
        let key = key_of_lease(lease.id);
        self.sorted.set(&key, Some(&stored.encode_to_vec()))?;
        Ok(())
    }

    fn count_keys(&mut self) -> Result<()> {
        let mut counts = self.counts;
        self.sorted.scan_table(KEYS, |_, value| {
            counts.keys += 1;
            counts.orphans += u64::from(self.is_orphan(read_back(value)?)?);
            Ok(())
        })?;
        self.counts = counts;
        Ok(())
    }

    fn is_orphan(&self, version: Version) -> Result<bool> {
        Ok(version.lease != 0 && self.sorted.get(&key_of_lease(version.lease))?.is_none())
    }

    /// The chunks of the snapshot. Each has whole items.
    pub fn chunks(self: Arc<Self>) -> impl Iterator<Item = io::Result<Vec<u8>>> + Send {
        let mut next = Some(Vec::new());
        std::iter::from_fn(move || {
            let mut chunk = Vec::new();
            let filled = self.fill(&next.take()?, &mut chunk);
            let filled = filled.map(|start| next = start);
            Some(filled.map(|()| chunk).map_err(io::Error::other))
        })
    }

    /// Appends the items from `start` on, which is empty for the first chunk. Returns the start of the next chunk.
    fn fill(&self, start: &[u8], chunk: &mut Vec<u8>) -> Result<Option<Vec<u8>>> {
        if start.is_empty() {
            let header = Header {
                revision: self.revision,
                first: self.first,
                limits: Some(self.counts.history_limits()),
                ..Header::default()
            };
            Kind::Header(header).append_to(chunk);
        }
        let mut next = None;
        self.sorted.scan(start, |key, value| {
            if chunk.len() >= CHUNK_BYTES {
                next = Some(key.to_vec());
                return Ok(false);
            }
            let item = match key[0] {
                KEYS => Kind::Key(self.key(read_back(value)?)?),
                LEASES => Kind::Lease(read_back(value)?),
                _ => Kind::Change(self.change(read_back(value)?)?),
            };
            item.append_to(chunk);
            Ok(true)
        })?;
        if next.is_none() {
            let end = End {
                keys: self.counts.keys,
                leases: self.counts.leases,
                changes: self.counts.changes,
            };
            Kind::End(end).append_to(chunk);
        }
        Ok(next)
    }

    fn key(&self, version: Version) -> Result<StoredKey> {
        let (key, mut record) = self.read(version)?;
        if self.is_orphan(version)? {
            record.lease = 0;
        }
        let record = Some(record);
        Ok(StoredKey { key, record })
    }

    fn change(&self, change: Change) -> Result<StoredChange> {
        let (key, after) = self.read(change.version)?;
        let current = self.sorted.get(&in_table(KEYS, &key))?;
        let is_current = current.as_deref().map(read_back).transpose()? == Some(change.version);
        let follows = change
            .before
            .is_some_and(|before| before.revision >= self.first);
        let before = change
            .before
            .filter(|_| !follows)
            .map(|place| self.read(place));
        Ok(StoredChange {
            revision: change.version.revision,
            key,
            before: before.transpose()?.map(|(_, record)| record),
            follows,
            after: (!is_current && !change.is_deletion).then_some(after),
            is_current,
        })
    }

    fn read(&self, version: Version) -> Result<(Vec<u8>, StoredRecord)> {
        let bytes = self.source.bytes(version.offset, version.length as usize)?;
        let kv: KeyValue = decode("a key", &bytes)?;
        let record = StoredRecord {
            value: kv.value,
            create_revision: kv.create_revision.cast_unsigned(),
            mod_revision: kv.mod_revision.cast_unsigned(),
            version: kv.version.cast_unsigned(),
            lease: kv.lease,
        };
        Ok((kv.key, record))
    }
}

/// Sorts like the signed id.
fn key_of_lease(id: i64) -> Vec<u8> {
    in_table(LEASES, &(id ^ i64::MIN).to_be_bytes())
}

fn read_back<T: Message + Default>(bytes: &[u8]) -> Result<T> {
    Ok(T::decode(bytes).map_err(io::Error::other)?)
}
