//! Backups: the state of this node in one file.

use std::fs::File;
use std::io::{self, Read};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;

use rkv_etcd_file::{Export, Now, Source, without_bcrypt};
use rkv_machine::{MachineError, MainState, Operation, Provenance, Purpose, Shortage};
use rkv_raft::{Consensus, RaftNode, ReadError};
use rkv_storage::SnapshotFile;
use rkv_types::clock;
use rkv_types::{ClusterId, LogIndex};

/// Besides the backup, a snapshot for etcd needs temporary files of up to this many times the size of the backup. The
/// worst case is a long history of short keys.
const FOR_ETCD_FACTOR: u64 = 4;

/// How long a backup waits for disk space that other work of the node is using, and the pause between its attempts.
const MAX_ROOM_WAIT: Duration = Duration::from_secs(600);
const ROOM_PAUSE: Duration = Duration::from_millis(500);

/// The most users that a warning names.
const NAMED_USERS: usize = 20;

/// Why no backup was written. Nothing was changed, and the request can be repeated.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// The read index could not be confirmed, or this node's state is not usable.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// The disk of this node has no room for the file.
    #[error(transparent)]
    NoRoom(Shortage),

    /// This node could not write the file.
    #[error("the backup cannot be written: {0}")]
    Node(MachineError),
    /// The state of the machine `main` could not be converted.
    #[error("no snapshot for etcd can be written: {0}; `rkv backup` saves the state of any module")]
    NotForEtcd(String),
}

impl From<MachineError> for BackupError {
    fn from(error: MachineError) -> Self {
        match error {
            MachineError::Quarantined(reason) => ReadError::Quarantined(reason).into(),
            MachineError::NoRoom(shortage) => Self::NoRoom(shortage),
            error => Self::Node(error),
        }
    }
}

/// A backup on this node's disk. Clones share the file, which is deleted when the last one is dropped.
#[derive(Debug, Clone)]
pub struct BackupFile {
    content: Content,
    size: u64,
    index: Option<LogIndex>,
    cluster: ClusterId,
}

#[derive(Debug, Clone)]
enum Content {
    Backup(SnapshotFile),
    ForEtcd(Arc<File>),
}

/// Writes backups.
#[derive(Debug, Clone)]
pub struct Backups {
    pub(crate) node: Arc<RaftNode>,
    pub(crate) consensus: Arc<Consensus>,
}

impl Backups {
    /// Writes the backups of this node.
    pub fn of(consensus: &Arc<Consensus>) -> Self {
        Self {
            node: Arc::clone(&consensus.node),
            consensus: Arc::clone(consensus),
        }
    }

    /// Writes a backup of this node's state. Unless `is_stale`, it contains every write acknowledged before this
    /// call.
    ///
    /// # Errors
    /// Why no backup was written.
    pub async fn write(&self, is_stale: bool) -> Result<BackupFile, BackupError> {
        let (file, cluster) = self.after_other_work(|| self.try_write(is_stale)).await?;
        Ok(BackupFile::of(file, cluster))
    }

    /// Repeats `write` while it lacks the space that a snapshot for a peer or the shrinking of a map may soon free.
    async fn after_other_work<T, F>(&self, write: impl Fn() -> F) -> Result<T, BackupError>
    where
        F: Future<Output = Result<T, BackupError>>,
    {
        let (node, started) = (&self.node, Instant::now());
        let is_busy =
            || node.network.copies.has_copy() || node.machines.budget().has_reservations();
        let mut was_busy = false;
        loop {
            // One more attempt follows the end of the work, because the system takes a while to free a file.
            let is_busy_now = is_busy();
            let may_end = std::mem::replace(&mut was_busy, is_busy_now) || is_busy_now;
            match write().await {
                Err(BackupError::NoRoom(_))
                    if (may_end || is_busy()) && started.elapsed() < MAX_ROOM_WAIT => {}
                written => return written,
            }
            tokio::time::sleep(ROOM_PAUSE).await;
        }
    }

    async fn try_write(&self, is_stale: bool) -> Result<(SnapshotFile, ClusterId), BackupError> {
        if !is_stale {
            self.consensus.catch_up().await?;
        }
        let provenance = self.provenance()?;
        let (cluster, purpose) = (provenance.cluster, Purpose::Copy(Some(provenance)));
        let file = self.node.machines.write_snapshot(purpose).await?;
        tracing::info!(backup = %file.id(), "wrote a backup");
        Ok((file, cluster))
    }

    /// Writes a backup that shows the kept state `id`: see [`Machines::write_backup_of_kept`](rkv_machine::Machines::write_backup_of_kept).
    ///
    /// # Errors
    /// Why no backup was written.
    pub async fn write_of_kept(&self, id: LogIndex) -> Result<BackupFile, BackupError> {
        let provenance = self.provenance()?;
        let cluster = provenance.cluster;
        let file = self
            .node
            .machines
            .write_backup_of_kept(id, provenance)
            .await?;
        Ok(BackupFile::of(
            file.ok_or(MachineError::NoPrevious(id))?,
            cluster,
        ))
    }

    /// Opens a backup that 0.4.0 has kept on this node. `None` if there is none of that name.
    ///
    /// # Errors
    /// If the file cannot be read.
    pub async fn kept(&self, name: String) -> Result<Option<BackupFile>, BackupError> {
        let (kept, cluster) = (self.node.kept.clone(), self.provenance()?.cluster);
        let opened = tokio::task::spawn_blocking(move || kept.open(&name)).await;
        let opened = opened.map_err(|panic| MachineError::Fault(panic.to_string()))?;
        let file = opened.map_err(MachineError::from)?;
        Ok(file.map(|file| BackupFile::of(file, cluster)))
    }

    /// Writes a snapshot that etcd can restore, and that also contains a backup. Like etcd, falls back to this node's own
    /// state if no majority responds.
    ///
    /// # Errors
    /// Why no snapshot was written.
    pub async fn write_for_etcd(&self) -> Result<BackupFile, BackupError> {
        self.after_other_work(|| self.try_write_for_etcd()).await
    }

    async fn try_write_for_etcd(&self) -> Result<BackupFile, BackupError> {
        if let Err(error) = self.consensus.catch_up().await {
            tracing::warn!(%error, "a snapshot for etcd may lack the latest writes");
        }
        let (machines, provenance) = (&self.node.machines, self.provenance()?);
        let (cluster, size) = (provenance.cluster, FOR_ETCD_FACTOR * machines.copy_bytes());
        let reserve = |size| machines.budget().reserve(Operation::Backup { size });
        // The backup reserves its own space later. Ask for both first, so that a refusal names all that is needed.
        drop(reserve(size + machines.copy_bytes()).map_err(BackupError::NoRoom)?);
        let _reserved = reserve(size).map_err(BackupError::NoRoom)?;
        let (backup, main) = machines.write_backup_with_main(provenance).await?;
        let users: Vec<&str> = without_bcrypt(&main.auth).take(NAMED_USERS).collect();
        if !users.is_empty() {
            tracing::warn!(
                ?users,
                "etcd cannot check the passwords of these users: before you move to etcd, set them with hashedPassword"
            );
        }
        let inner = BackupFile::of(backup.clone(), cluster);
        let converted = tokio::task::spawn_blocking(move || convert(backup, main)).await;
        let converted = converted.unwrap_or_else(|panic| Err(io::Error::other(panic)));
        let failed = |error: io::Error| BackupError::NotForEtcd(error.to_string());
        let file = converted.map_err(failed)?;
        let size = file.size().map_err(failed)?;
        tracing::info!(index = inner.index, size, "wrote a snapshot for etcd");
        Ok(BackupFile {
            content: Content::ForEtcd(Arc::new(file)),
            size,
            ..inner
        })
    }

    fn provenance(&self) -> Result<Provenance, ReadError> {
        let local = &self.node.local;
        Ok(Provenance {
            // A node without a cluster has no state either.
            cluster: local.cluster().ok_or(ReadError::NoModule)?,
            node: local.id,
            time_ms: clock::now_ms(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
        })
    }
}

/// Writes the file for etcd. Blocks on the disk and on the module.
fn convert(backup: SnapshotFile, main: MainState) -> io::Result<File> {
    let auth = Arc::clone(&main.auth);
    let now = Now {
        steady_ms: main.meta.time.steady_ms,
        state_since: main.meta.set_back_at,
    };
    let mut export = Export::new(&main.scratch, now).map_err(io::Error::other)?;
    let read = main.read(|chunk| export.write(chunk).map_err(io::Error::other));
    read.map_err(io::Error::other)?;
    let size = backup.size();
    let file = export.finish(&auth, Reader { backup, offset: 0 }, size);
    file.map_err(io::Error::other)
}

/// Reads a backup from its start.
struct Reader {
    backup: SnapshotFile,
    offset: u64,
}

impl Read for Reader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let filled = self.backup.read_at(self.offset, buffer)?;
        self.offset += filled as u64;
        Ok(filled)
    }
}

impl BackupFile {
    fn of(file: SnapshotFile, cluster: ClusterId) -> Self {
        Self {
            size: file.size(),
            index: file.meta().last_log_id.map(|id| id.index),
            content: Content::Backup(file),
            cluster,
        }
    }

    /// The index of the last entry that the backup covers.
    pub fn index(&self) -> Option<LogIndex> {
        self.index
    }

    /// The cluster that was backed up.
    pub fn cluster(&self) -> ClusterId {
        self.cluster
    }

    /// The size of the file in bytes.
    pub fn size(&self) -> u64 {
        self.size
    }

    /// Reads `bytes` bytes at `offset`.
    ///
    /// # Errors
    /// An error of the disk, or [`io::ErrorKind::UnexpectedEof`] if the file ends before.
    pub async fn read_at(&self, offset: u64, bytes: usize) -> io::Result<Bytes> {
        let content = self.content.clone();
        let read = move || {
            let mut buffer = vec![0; bytes];
            match content {
                Content::Backup(backup) => Reader { backup, offset }.read_exact(&mut buffer),
                Content::ForEtcd(file) => file.fill(offset, &mut buffer),
            }
            .map(|()| Bytes::from(buffer))
        };
        tokio::task::spawn_blocking(read).await?
    }
}
