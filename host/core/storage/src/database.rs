//! The redb database of a node, with its identity.

use std::fmt;
use std::fs::{File, OpenOptions};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use redb::backends::InMemoryBackend;
use redb::{
    Builder, DatabaseError, ReadableDatabase, ReadableTable, StorageBackend, WriteTransaction,
};

use super::data_dir::LOST_VOTES;
use super::files::{Files, OsFiles, create, publish, remove, sync_parent};
use super::identity::random_bytes;
use super::schema::{
    AUTHORITIES, FIRST_SCHEMA, HOST_ADDRESSES, IDENTITY, LOG, LOG_VERSION, META, NEW_PASSWORD,
    PREVIOUS_SCHEMA, SCHEMA, SCHEMA_VERSION, TERM_CHANGES, decode_value, encode_value,
};
use super::waiting_file::DatabaseFile;
use super::{DataDir, HostAddresses, Identity, Origin, StorageError, TermChanges};
use rkv_auth::{Authorities, NewUser};
use rkv_map::blocking;
use rkv_types::{ClusterId, InstanceId, NodeId};
use rkv_wal::FileId;
use rkv_wire::Wire;
use rkv_wire::versions::OLDEST_LOG;

/// The page cache, in bytes.
const CACHE_BYTES: usize = 1 << 20;

/// An open database. Clones share it.
#[derive(Clone)]
pub struct Database {
    redb: Arc<redb::Database>,
    failure: Arc<OnceLock<String>>,
    /// Set once the previous release refuses the data directory, so that other files may have the newest format.
    pub is_upgraded: Arc<AtomicBool>,
}

impl Database {
    /// Opens the database at `path`, or creates it. Checks all pages in use.
    pub fn open(path: impl AsRef<Path>) -> Result<Self, StorageError> {
        Self::open_in(&OsFiles, path.as_ref())
    }

    /// As [`Self::open`], for a node that has to start and keep running on a full disk.
    pub fn open_for_node(dir: &DataDir) -> Result<Self, StorageError> {
        let path = &dir.database();
        Self::find(&*dir.files, path)?;
        let file = OpenOptions::new().read(true).write(true).open(path);
        let file = file.map_err(StorageError::io("open", path))?;
        let redb = builder().create_with_backend(DatabaseFile::new(file, dir.room_wait()));
        Self::prepare(redb.map_err(failed("open", path))?)
    }

    pub(super) fn open_in(files: &dyn Files, path: &Path) -> Result<Self, StorageError> {
        Self::find(files, path)?;
        Self::prepare(builder().open(path).map_err(failed("open", path))?)
    }

    /// Creates the file if there is none, and fails if it is empty.
    fn find(files: &dyn Files, path: &Path) -> Result<(), StorageError> {
        if !path.try_exists().map_err(StorageError::io("find", path))? {
            let (new, _) = NewDatabase::create(files, path)?;
            new.publish(files)?;
        }
        // An earlier process may have been killed between the rename and this sync.
        sync_parent(files, path)?;
        let found = path.metadata().map_err(StorageError::io("inspect", path))?;
        if found.len() == 0 {
            let reason = format!("it is empty, and {LOST_VOTES}");
            return Err(StorageError::damaged(path.display(), reason));
        }
        Ok(())
    }

    /// Opens a copy in memory. The file is not changed.
    pub(super) fn open_copy(path: &Path) -> Result<Self, StorageError> {
        let bytes = std::fs::read(path).map_err(StorageError::io("read", path))?;
        if bytes.is_empty() {
            return Err(StorageError::damaged(path.display(), "it is empty"));
        }
        let memory = InMemoryBackend::new();
        let failed = |error| StorageError::io("copy", path)(io::Error::other(error));
        memory.set_len(bytes.len() as u64).map_err(failed)?;
        memory.write(0, &bytes).map_err(failed)?;
        Self::with_backend(memory)
    }

    /// Opens a database on the given storage.
    pub(super) fn with_backend(backend: impl StorageBackend) -> Result<Self, StorageError> {
        let redb = builder()
            .create_with_backend(backend)
            .map_err(StorageError::database("open the database"))?;
        Self::prepare(redb)
    }

    fn prepare(redb: redb::Database) -> Result<Self, StorageError> {
        let database = Self {
            redb: Arc::new(redb),
            failure: Arc::default(),
            is_upgraded: Arc::default(),
        };
        database.change_meta("commit the schema", |meta| {
            let stored = meta
                .get(SCHEMA)
                .map_err(StorageError::database("read the schema"))?;
            let damaged =
                |_| StorageError::damaged("the stored schema version", "it is not 4 bytes");
            let version = stored.map(|bytes| bytes.value().try_into().map(u32::from_le_bytes));
            let what = "the database node.redb".to_owned();
            match version.transpose().map_err(damaged)? {
                Some(FIRST_SCHEMA..=SCHEMA_VERSION) => Ok(()),
                Some(found) if found > SCHEMA_VERSION => {
                    let known = SCHEMA_VERSION;
                    Err(StorageError::NewerFormat { what, found, known })
                }
                Some(found) => Err(StorageError::BeforeFirstRelease { what, found }),
                None => put_versions(meta, OLDEST_LOG),
            }
        })?;
        let is_upgraded = database.log_version()? > Some(OLDEST_LOG);
        database.is_upgraded.store(is_upgraded, Ordering::Relaxed);
        Ok(database)
    }

    /// Whether this release has created the database, or has called [`Self::mark_current`]. The node's cluster then has a log
    /// version that this release runs, even if the node has received only earlier entries so far.
    pub fn is_current(&self) -> Result<bool, StorageError> {
        Ok(self.log_version()? >= Some(OLDEST_LOG))
    }

    /// Records that the node's cluster has a log version that this release runs. Durable on return.
    pub fn mark_current(&self) -> Result<(), StorageError> {
        self.note_log_version(OLDEST_LOG)
    }

    /// Records that the node's cluster has reached `version`. If the previous release does not run that version, it refuses
    /// the data directory from now on. Durable on return.
    pub fn note_log_version(&self, version: u32) -> Result<(), StorageError> {
        if version < OLDEST_LOG || self.log_version()? >= Some(version) {
            return Ok(());
        }
        self.change_meta("commit the schema", |meta| put_versions(meta, version))?;
        (self.is_upgraded).store(version > OLDEST_LOG, Ordering::Relaxed);
        Ok(())
    }

    fn log_version(&self) -> Result<Option<u32>, StorageError> {
        let damaged = |_| StorageError::damaged("the stored log version", "it is not 4 bytes");
        let version = self.read_bytes(LOG_VERSION, |bytes| bytes.try_into().map_err(damaged))?;
        Ok(version.map(u32::from_le_bytes))
    }

    /// The identity of the node. `None` if the database is new.
    pub fn identity(&self) -> Result<Option<Identity>, StorageError> {
        self.read_meta(IDENTITY)
    }

    fn existing_identity(&self) -> Result<Identity, StorageError> {
        let none = || StorageError::Refused("this data directory has no node id yet".into());
        self.identity()?.ok_or_else(none)
    }

    /// The identity of the node, which must be `node_id`. `None` if the database is new.
    ///
    /// # Errors
    /// [`StorageError::OtherNode`] if it belongs to another node.
    pub fn identity_of(&self, node_id: NodeId) -> Result<Option<Identity>, StorageError> {
        match self.identity()? {
            Some(identity) if identity.node_id != node_id => Err(StorageError::OtherNode {
                found: identity.node_id,
                wanted: node_id,
            }),
            identity => Ok(identity),
        }
    }

    /// Stores the identity of a new node, with a new [`InstanceId`]. Durable on return.
    ///
    /// # Errors
    /// [`StorageError::OtherNode`], or [`StorageError::Refused`] if the node has an identity.
    pub fn create_identity(
        &self,
        node_id: NodeId,
        origin: Origin,
    ) -> Result<Identity, StorageError> {
        if self.identity_of(node_id)?.is_some() {
            let text = format!("this data directory already belongs to node {node_id}");
            return Err(StorageError::Refused(text));
        }
        let identity = Identity {
            node_id,
            instance: InstanceId(random_bytes()?),
            cluster: None,
            origin,
        };
        self.write_meta(IDENTITY, &identity)?;
        Ok(identity)
    }

    /// Stores the identity that a cluster has given to a new node, together with the cluster's authorities. Durable on return.
    pub fn create_member(
        &self,
        identity: &Identity,
        authorities: Option<&Authorities>,
    ) -> Result<(), StorageError> {
        self.change_meta("commit the identity", |meta| {
            put_meta(meta, IDENTITY, identity)?;
            authorities.map_or(Ok(()), |authorities| {
                put_meta(meta, AUTHORITIES, authorities)
            })
        })
    }

    /// Gives the cluster a new id, which the other members of the old cluster refuse. Durable on
    /// return.
    pub fn renew_cluster_id(&self) -> Result<ClusterId, StorageError> {
        let mut identity = self.existing_identity()?;
        let Some(cluster) = identity.cluster else {
            let text = "this node has not joined a cluster yet";
            return Err(StorageError::Refused(text.into()));
        };
        let renewed = cluster.renewed(ClusterId(random_bytes()?));
        identity.cluster = Some(renewed);
        // The log may be older than the recorded changes, which would then contradict the new cluster's history.
        self.set_term_changes(&TermChanges::default())?;
        self.write_meta(IDENTITY, &identity)?;
        Ok(renewed)
    }

    /// Stores the id of the node's cluster, which cannot change afterwards. Durable on return.
    ///
    /// # Errors
    /// [`StorageError::OtherCluster`] if the node belongs to another cluster,
    /// [`StorageError::Refused`] if it has no identity.
    pub fn adopt_cluster(&self, cluster: ClusterId) -> Result<Identity, StorageError> {
        let mut identity = self.existing_identity()?;
        match identity.cluster {
            Some(found) if found != cluster => Err(StorageError::OtherCluster {
                found,
                wanted: cluster,
            }),
            Some(_) => Ok(identity),
            None => {
                identity.cluster = Some(cluster);
                self.write_meta(IDENTITY, &identity)?;
                Ok(identity)
            }
        }
    }

    /// The id of the log file that belongs to this database. `None` until [`Self::adopt_log`] was called.
    pub fn log_file_id(&self) -> Result<Option<FileId>, StorageError> {
        let damaged = |_| StorageError::damaged("the stored id of the log", "it is not 16 bytes");
        self.read_bytes(LOG, |bytes| FileId::try_from(bytes).map_err(damaged))
    }

    /// Stores the id of the log file, unless one is stored already. Durable on return.
    pub fn adopt_log(&self, id: FileId) -> Result<(), StorageError> {
        if self.log_file_id()?.is_some() {
            return Ok(());
        }
        self.change_meta("commit the meta table", |meta| put_bytes(meta, LOG, &id))
    }

    /// The certificate authorities of the cluster, as this node last knew them.
    pub fn authorities(&self) -> Result<Option<Authorities>, StorageError> {
        self.read_meta(AUTHORITIES)
    }

    /// Stores the certificate authorities. Durable on return.
    pub fn set_authorities(&self, authorities: &Authorities) -> Result<(), StorageError> {
        self.write_meta(AUTHORITIES, authorities)
    }

    /// The changes of the term that this node knows of.
    pub fn term_changes(&self) -> Result<TermChanges, StorageError> {
        Ok(self.read_meta(TERM_CHANGES)?.unwrap_or_default())
    }

    /// Stores the changes of the term. Durable on return.
    pub fn set_term_changes(&self, changes: &TermChanges) -> Result<(), StorageError> {
        self.write_meta(TERM_CHANGES, changes)
    }

    /// The user whose password this node has to set in its cluster.
    pub fn new_password(&self) -> Result<Option<NewUser>, StorageError> {
        self.read_meta(NEW_PASSWORD)
    }

    /// Stores the user whose password this node has to set, or that there is none. Durable on return.
    pub fn set_new_password(&self, user: Option<&NewUser>) -> Result<(), StorageError> {
        if let Some(user) = user {
            return self.write_meta(NEW_PASSWORD, user);
        }
        self.change_meta("commit the meta table", |meta| {
            let removed = meta.remove(NEW_PASSWORD).map(drop);
            removed.map_err(StorageError::database("write the meta table"))
        })
    }

    /// The addresses that host names last had.
    pub fn host_addresses(&self) -> Result<HostAddresses, StorageError> {
        Ok(self.read_meta(HOST_ADDRESSES)?.unwrap_or_default())
    }

    /// Stores the addresses of host names. Durable on return.
    pub fn set_host_addresses(&self, addresses: &HostAddresses) -> Result<(), StorageError> {
        self.write_meta(HOST_ADDRESSES, addresses)
    }

    /// The first failed write. redb accepts no further write until the database is opened again, so the node must stop.
    pub fn failure(&self) -> Option<&str> {
        self.failure.get().map(String::as_str)
    }

    pub(super) fn begin_write(&self) -> Result<WriteTransaction, StorageError> {
        self.redb
            .begin_write()
            .map_err(StorageError::database("begin to write"))
    }

    fn read_meta<T: Wire>(&self, key: &'static str) -> Result<Option<T>, StorageError> {
        self.read_bytes(key, |bytes| decode_value(key, bytes))
    }

    fn read_bytes<T>(
        &self,
        key: &'static str,
        decode: impl FnOnce(&[u8]) -> Result<T, StorageError>,
    ) -> Result<Option<T>, StorageError> {
        blocking(|| {
            let transaction = self.redb.begin_read();
            let transaction = transaction.map_err(StorageError::database("begin to read"))?;
            let meta = transaction
                .open_table(META)
                .map_err(StorageError::database("open the meta table"))?;
            let value = ReadableTable::get(&meta, key)
                .map_err(StorageError::database("read the meta table"))?;
            value.map(|value| decode(value.value())).transpose()
        })
    }

    fn write_meta(&self, key: &'static str, value: &impl Wire) -> Result<(), StorageError> {
        self.change_meta("commit to node.redb", |meta| put_meta(meta, key, value))
    }

    /// Makes `change` in one durable transaction. `verb` names its commit in an error.
    fn change_meta(
        &self,
        verb: &'static str,
        change: impl FnOnce(&mut MetaTable<'_>) -> Result<(), StorageError>,
    ) -> Result<(), StorageError> {
        let changed = blocking(|| {
            let transaction = self.begin_write()?;
            change(&mut open_meta(&transaction)?)?;
            transaction.commit().map_err(StorageError::database(verb))
        });
        changed.inspect_err(|error| _ = self.failure.set(error.to_string()))
    }
}

impl fmt::Debug for Database {
    /// Omits the content, which contains user data.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Database").finish_non_exhaustive()
    }
}

/// A new database under a temporary name. redb creates a file in several steps, and cannot open one
/// that was interrupted between them.
#[derive(Debug)]
pub(super) struct NewDatabase {
    file: File,
    temp: PathBuf,
    path: PathBuf,
}

impl NewDatabase {
    /// Creates the database that will be `path`, and opens it.
    pub(super) fn create(files: &dyn Files, path: &Path) -> Result<(Self, Database), StorageError> {
        let temp = path.with_extension("tmp");
        remove(files, &temp)?;
        let file = create(files, &temp)?;
        let redb = builder().create(&temp).map_err(failed("create", &temp))?;
        let database = Database::prepare(redb)?;
        let path = path.to_path_buf();
        Ok((Self { file, temp, path }, database))
    }

    /// Gives the database its final name. It must be closed.
    pub(super) fn publish(self, files: &dyn Files) -> Result<(), StorageError> {
        publish(files, &self.file, &self.temp, &self.path)
    }
}

/// The meta table, open for writing.
type MetaTable<'a> = redb::Table<'a, &'static str, &'static [u8]>;

fn open_meta(transaction: &WriteTransaction) -> Result<MetaTable<'_>, StorageError> {
    let meta = transaction.open_table(META);
    meta.map_err(StorageError::database("open the meta table"))
}

fn put_meta(meta: &mut MetaTable<'_>, key: &str, value: &impl Wire) -> Result<(), StorageError> {
    put_bytes(meta, key, &encode_value(value))
}

fn put_versions(meta: &mut MetaTable<'_>, log_version: u32) -> Result<(), StorageError> {
    let schema = if log_version > OLDEST_LOG {
        SCHEMA_VERSION
    } else {
        PREVIOUS_SCHEMA
    };
    put_bytes(meta, SCHEMA, &schema.to_le_bytes())?;
    put_bytes(meta, LOG_VERSION, &log_version.to_le_bytes())
}

fn put_bytes(meta: &mut MetaTable<'_>, key: &str, bytes: &[u8]) -> Result<(), StorageError> {
    let inserted = meta.insert(key, bytes).map(drop);
    inserted.map_err(StorageError::database("write the meta table"))
}

/// For `map_err`: reports an error of redb as that of an operation on a file.
fn failed(verb: &'static str, path: &Path) -> impl FnOnce(DatabaseError) -> StorageError {
    move |error| StorageError::io(verb, path)(io::Error::other(error))
}

fn builder() -> Builder {
    let mut builder = redb::Database::builder();
    builder
        .set_cache_size(CACHE_BYTES)
        .set_check_integrity_on_open(true)
        .set_repair_callback(|session| {
            tracing::debug!(progress = session.progress(), "checking node.redb");
        });
    builder
}

#[cfg(test)]
mod tests;
