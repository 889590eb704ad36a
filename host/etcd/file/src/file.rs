//! Recognises a file in etcd's format, and checks all of it without writing anything.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use rkv_auth::Auth;
use rkv_kv_api::Refusal;
use rkv_kv_api::etcd::KeyValue;
use sha2::{Digest, Sha256};

use crate::bolt::{Bucket, Meta, Pair, Source, Walk};
use crate::envelope;
use crate::error::{Error, Result, shown};
use crate::schema::{self, FIRST_REVISION, Lease, Revision, decode};
use crate::sorter::Sorter;
use crate::users::Users;

/// A snapshot of etcd, a copy of its file `db`, or a snapshot that rkv wrote for etcd.
#[derive(Debug, Clone)]
pub struct EtcdFile {
    pub(crate) source: Arc<dyn Source>,
    meta: Meta,
}

/// A file without any damage that can be detected.
#[derive(Debug)]
pub struct Checked {
    pub(crate) file: EtcdFile,
    pub(crate) keys: Bucket,
    pub(crate) leases: Option<Bucket>,
    has_change_at_first: bool,
    /// The state of a hash after all users and roles.
    of_users: Sha256,
    /// Whether the file has a checksum. Without one, damage inside a value goes unnoticed.
    pub has_checksum: bool,
    /// The current revision.
    pub revision: u64,
    /// The revision that etcd reports. After a compaction by etcd 3.4, `revision` can be one higher.
    pub revision_in_etcd: u64,
    /// The index of the last entry of etcd's log that the file reflects.
    pub applied: u64,
    /// The oldest revision that can be read.
    pub first: u64,
    /// The number of stored versions of keys, including deletions.
    pub versions: u64,
    /// The size of these versions.
    pub bytes: u64,
    /// The users and roles.
    pub auth: Auth,
    /// One line for each part of the file that an import leaves out.
    pub notes: Vec<String>,
}

impl EtcdFile {
    /// How often [`Self::check`] reads a file.
    pub const PASSES: u64 = 2;

    /// Reads the header of a file. Returns `None` if the file is not a bbolt database.
    pub fn open(source: impl Source + 'static) -> Result<Option<Self>> {
        if !Meta::is_in(&source)? {
            return Ok(None);
        }
        let (meta, source) = (Meta::newest(&source)?, Arc::new(source));
        Ok(Some(Self { source, meta }))
    }

    /// Where the file has a backup of rkv with the same keys. `None` if etcd has written or changed the file.
    pub fn backup(&self) -> Result<Option<Range<u64>>> {
        envelope::backup(&*self.source, self.meta)
    }

    pub(crate) fn walk(&self) -> Walk<'_> {
        Walk::new(&*self.source, self.meta)
    }

    /// Reads the whole file. Calls `on_read` with the number of bytes after each read.
    pub fn check(&self, mut on_read: impl FnMut(u64)) -> Result<Checked> {
        let has_checksum = envelope::verify(&*self.source, &mut on_read)?;
        let mut walk = self.walk();
        let buckets = walk.buckets()?;
        let mut checked = Checked {
            file: self.clone(),
            keys: bucket_of_keys(&buckets)?,
            leases: buckets.get(schema::LEASES).copied(),
            has_change_at_first: false,
            of_users: Sha256::new(),
            has_checksum,
            revision: FIRST_REVISION,
            revision_in_etcd: FIRST_REVISION,
            applied: 0,
            first: FIRST_REVISION,
            versions: 0,
            bytes: 0,
            auth: Auth::default(),
            notes: Vec::new(),
        };
        let (mut users, mut has_alarm) = (Users::default(), false);
        // The compaction comes before the keys. In the order of their names, the roles come before the users.
        let mut buckets = Vec::from_iter(buckets);
        buckets.sort_by_key(|(name, _)| name != schema::META);
        for (name, bucket) in buckets {
            walk.pairs(bucket, |pair| {
                on_read(pair.value.len() as u64);
                has_alarm |= name == schema::ALARMS;
                if matches!(&name[..], schema::ROLES | schema::USERS) {
                    checked.of_users.update(pair.value);
                }
                match &name[..] {
                    schema::KEYS => checked.add_version(pair),
                    schema::LEASES => lease_of(pair).map(drop),
                    schema::META => checked.add_meta(pair),
                    schema::AUTH => users.add_setting(pair),
                    schema::ROLES => users.add_role(pair),
                    schema::USERS => users.add_user(pair),
                    _ => Ok(()),
                }
            })?;
        }
        (checked.auth, checked.notes) = users.finish()?;
        if has_alarm {
            let note = "etcd had raised an alarm. If that was CORRUPT, compare the snapshots of its members";
            checked.notes.push(note.to_owned());
        }
        checked.revision_in_etcd = checked.revision.max(checked.first);
        if checked.first > FIRST_REVISION && !checked.has_change_at_first {
            // A compaction of etcd 3.4 also drops the deletions at its own revision. The store would take a first revision
            // without changes for a copy of the revision before, and serve that one too.
            checked.first += 1;
        }
        checked.revision = checked.revision.max(checked.first);
        Ok(checked)
    }
}

/// Also fails if the file has a bucket that etcd does not have.
fn bucket_of_keys(buckets: &BTreeMap<Vec<u8>, Bucket>) -> Result<Bucket> {
    use schema::{AUTH, KEYS, LEASES, META, OF_CLUSTER, ROLES, USERS};

    let known = [&[KEYS, LEASES, META, AUTH, ROLES, USERS][..], &OF_CLUSTER].concat();
    if let Some(name) = buckets.keys().find(|name| !known.contains(&&name[..])) {
        return Err(Error::Foreign(format!("it has the bucket {}", shown(name))));
    }
    let keys = buckets.get(KEYS).copied();
    keys.ok_or_else(|| Error::Foreign("it has no bucket of keys".to_owned()))
}

impl Checked {
    /// A hash of the current keys with their revisions, of the users and roles, and of whether authentication is on. A compaction
    /// does not change it. Sorts with a temporary file in `scratch`, or else in memory.
    pub fn fingerprint(&self, scratch: Option<&Path>) -> Result<[u8; 32]> {
        let mut current = Sorter::new(scratch)?;
        self.file.walk().pairs(self.keys, |pair| {
            if let (revision, Some(kv)) = version_of(pair)? {
                let version = (!revision.is_deletion).then(|| Sha256::digest(pair.value));
                current.set(
                    &Sha256::digest(kv.key),
                    version.as_ref().map(|hash| &hash[..]),
                )?;
            }
            Ok(())
        })?;
        let mut hash = self
            .of_users
            .clone()
            .chain_update([u8::from(self.auth.enabled)]);
        current.scan(&[], |_, version| {
            hash.update(version);
            Ok(true)
        })?;
        Ok(hash.finalize().into())
    }

    fn add_version(&mut self, pair: Pair<'_>) -> Result<()> {
        let (revision, kv) = version_of(pair)?;
        self.has_change_at_first |= revision.main == self.first && kv.is_some();
        self.revision = self.revision.max(revision.main);
        self.versions += 1;
        self.bytes += pair.value.len() as u64;
        Ok(())
    }

    fn add_meta(&mut self, Pair { key, value, .. }: Pair<'_>) -> Result<()> {
        if schema::COMPACTIONS.contains(&key) {
            self.first = self.first.max(Revision::decode(value)?.main);
            return Ok(());
        }
        if key == schema::APPLIED {
            self.applied = value.try_into().map_or(0, u64::from_be_bytes);
        }
        let is_known_version =
            key == schema::STORAGE_VERSION && matches!(value, [b'3', b'.', b'4'..=b'7', b'.', ..]);
        if is_known_version || schema::OF_LOG.contains(&key) {
            return Ok(());
        }
        let reason = format!("it has the setting {} = {}", shown(key), shown(value));
        Err(Error::Foreign(reason))
    }
}

/// Decodes a pair of the bucket of keys. Without a `KeyValue`, the pair only raises the revision.
pub(crate) fn version_of(pair: Pair<'_>) -> Result<(Revision, Option<KeyValue>)> {
    let revision = Revision::decode(pair.key)?;
    if pair.value.is_empty() {
        return Ok((revision, None));
    }
    let kv: KeyValue = decode("a key", pair.value)?;
    let is_put = kv.mod_revision.cast_unsigned() == revision.main
        && (1..=kv.mod_revision).contains(&kv.create_revision)
        && kv.version > 0;
    if kv.key.is_empty() || !(is_put || revision.is_deletion) {
        let (key, main) = (shown(&kv.key), revision.main);
        let reason = format!("the key {key} does not belong to revision {main}");
        return Err(Error::damaged(reason));
    }
    Ok((revision, Some(kv)))
}

/// Decodes a pair of the bucket of leases.
pub(crate) fn lease_of(pair: Pair<'_>) -> Result<Lease> {
    let lease: Lease = decode("a lease", pair.value)?;
    let is_valid = lease.id != 0
        && pair.key == lease.id.to_be_bytes()
        && lease.ttl_seconds.max(lease.remaining_seconds) <= Refusal::MAX_TTL_SECONDS;
    if !is_valid {
        return Err(Error::damaged(format!("lease {:x} is invalid", lease.id)));
    }
    Ok(lease)
}
