//! Backups: snapshot files with a section about their origin.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use openraft::Membership;
use sha2::{Digest, Sha256};

use super::Provenance;
use crate::catalog::{Contents, Kind, Label, LogSuffixWriter, MapName};
use crate::cluster::{ClusterState, MAIN, MachineEntry};
use crate::error::MachineError;
use crate::meta::{Header, KeptState, MachineMeta};
use rkv_map::{ImportCheck, MapError};
use rkv_storage::{SnapshotFile, SnapshotStore, SnapshotWriter, StorageError};
use rkv_types::{LogIndex, MachineName, ModuleId, NodeId, NodeInfo, Secret};
use rkv_wire::{LogId, Proposal, SnapshotMeta, StoredMembership};
use rkv_wire::{Wire, versions};

/// Why a backup cannot be restored.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// The file is damaged, truncated, too new, or cannot be read.
    #[error(transparent)]
    Machine(#[from] MachineError),
    /// The sections of the file do not match.
    #[error("{path} is incomplete: {reason}")]
    Parts {
        /// The file.
        path: String,
        /// What is wrong.
        reason: String,
    },
}

impl From<StorageError> for BackupError {
    fn from(error: StorageError) -> Self {
        Self::Machine(error.into())
    }
}

/// A backup or snapshot that was checked completely.
#[derive(Debug)]
pub struct Backup {
    pub(super) contents: Contents,
    covered: LogId,
    provenance: Option<Provenance>,
    cluster: ClusterState,
    /// The metadata of each machine, keyed by the index of the entry that added the machine.
    metas: BTreeMap<LogIndex, MachineMeta>,
}

impl Backup {
    /// How often [`Backup::verify`] reads a file.
    pub const PASSES: u64 = 2;

    /// Opens a file, and checks its checksums and that it has everything that its state needs. Calls `on_read`
    /// with the number of bytes after each read.
    ///
    /// # Errors
    /// Why it cannot be restored.
    pub fn open(path: &Path, on_read: impl FnMut(u64)) -> Result<Self, BackupError> {
        Self::verify(SnapshotFile::open(path)?, on_read)
    }

    /// As [`Backup::open`], for a file that is open.
    ///
    /// # Errors
    /// Why it cannot be restored.
    pub fn verify(file: SnapshotFile, mut on_read: impl FnMut(u64)) -> Result<Self, BackupError> {
        file.verify_checksum(&mut on_read)?;
        let contents = Contents::of(file)?;
        let covered = contents.covered();
        let covered = covered.ok_or_else(|| incomplete(&contents, "it covers no log entry"))?;
        let cluster = contents.cluster()?;
        let modules = verify_sections(&contents, on_read)?;
        let is_there = |(module, size)| modules.get(module) == Some(size);
        if !cluster.modules.iter().all(is_there) {
            let reason = "its modules are not those in its head";
            return Err(incomplete(&contents, reason));
        }
        let mut metas = BTreeMap::new();
        for (name, since) in cluster.machines.iter() {
            metas.insert(*since, verify_machine(&contents, name, *since, &modules)?);
        }
        let provenance = match contents.section(MAIN, Kind::Provenance) {
            Some(section) => Provenance::read(section.read_all()?.into()).map(Some),
            None => Ok(None),
        };
        let unreadable =
            |error| incomplete(&contents, format!("its origin cannot be read: {error}"));
        Ok(Self {
            provenance: provenance.map_err(unreadable)?,
            contents,
            covered,
            cluster,
            metas,
        })
    }

    /// The maps that the file refers to without containing their pairs, as a node's own snapshots do.
    ///
    /// # Errors
    /// If the file cannot be read.
    pub fn maps(&self) -> Result<Vec<MapName>, StorageError> {
        self.contents.maps()
    }

    /// Fails if the file cannot be restored without the data directory that it comes from.
    ///
    /// # Errors
    /// What to do instead.
    pub fn expect_whole(&self) -> Result<(), BackupError> {
        if self.contents.all_maps()?.is_empty() {
            return Ok(());
        }
        let reason = "it is a node's own snapshot, whose state is in that node's folder `maps`: restore a file of `rkv \
                     backup`, or run `rkvd recover` on a copy of the whole data directory";
        Err(incomplete(&self.contents, reason))
    }

    /// The last entry that the backup covers.
    pub fn covered(&self) -> LogId {
        self.covered
    }

    /// The origin of the backup. `None` for a snapshot that was copied from a data directory.
    pub fn provenance(&self) -> Option<&Provenance> {
        self.provenance.as_ref()
    }

    /// The cluster state in the backup.
    pub fn cluster(&self) -> &ClusterState {
        &self.cluster
    }

    /// The metadata of the main state machine.
    pub fn main(&self) -> &MachineMeta {
        &self.metas[&MAIN]
    }

    /// The names and metadata of all state machines. For a machine that lags, [`MachineMeta::applied`] is earlier than
    /// the backup's last entry.
    pub fn machines(&self) -> impl Iterator<Item = (&MachineName, &MachineMeta)> {
        let names = self.cluster.machines.iter();
        names.filter_map(|(name, since)| Some((name, self.metas.get(since)?)))
    }

    /// The wall clock of the last command of any state machine, in ms since 1970.
    pub fn written_ms(&self) -> u64 {
        let times = self.metas.values().map(|meta| meta.time.wall_ms);
        times.max().unwrap_or_default()
    }

    /// Size of the main module's state in bytes.
    pub fn state_bytes(&self) -> u64 {
        let state = self.contents.section(MAIN, Kind::State);
        state.map_or(0, |state| state.bytes)
    }

    /// The entry at `index`, if a state machine that lags has yet to apply it.
    ///
    /// # Errors
    /// If the file cannot be read.
    pub fn pending(&self, index: LogIndex) -> Result<Option<Proposal>, StorageError> {
        let mut found = None;
        for (name, since) in self.cluster.machines.iter() {
            for_each_entry(&self.contents, *since, |entry| {
                if entry.index() == index {
                    found = entry.proposal.map(|proposal| proposal.for_machine(name));
                }
                Ok(())
            })?;
        }
        Ok(found)
    }

    /// The file.
    pub fn file(&self) -> &SnapshotFile {
        &self.contents.file
    }

    /// Makes a cluster that is created from this backup begin at the newest log version. `secret` must be random. The entries
    /// that a lagging machine has yet to apply keep their own versions.
    pub fn raise_log_version(&mut self, secret: Secret) {
        self.cluster.raise(versions::FOUNDING_LOG, secret);
    }

    /// Writes the snapshot from which a new cluster of one node starts, on an engine with this `fingerprint`. The
    /// new log continues after `last`, which must not be lower than [`Self::covered`].
    ///
    /// # Errors
    /// If the disk fails.
    pub fn found(
        &self,
        snapshots: &SnapshotStore,
        node: (NodeId, NodeInfo),
        last: LogId,
        fingerprint: [u8; 32],
        on_read: impl FnMut(u64),
    ) -> Result<SnapshotFile, StorageError> {
        let mut cluster = self.cluster.clone();
        let alone = Membership::from(BTreeMap::from([node]));
        cluster.membership = StoredMembership::new(*cluster.membership.log_id(), alone);
        // The new cluster has not used any id yet.
        cluster.retired = Arc::default();
        cluster.alarms = Arc::default();
        self.rewrite(snapshots, cluster, Founding { last, fingerprint }, on_read)
    }

    /// As [`Self::found`], for a survivor of the old cluster with a new `membership`. The other members are retired.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn recover(
        &self,
        snapshots: &SnapshotStore,
        (last, membership): (LogId, Membership<NodeId, NodeInfo>),
        fingerprint: [u8; 32],
    ) -> Result<SnapshotFile, StorageError> {
        let mut cluster = self.cluster.clone();
        cluster.set_membership(StoredMembership::new(Some(last), membership));
        self.rewrite(snapshots, cluster, Founding { last, fingerprint }, drop)
    }

    fn rewrite(
        &self,
        snapshots: &SnapshotStore,
        cluster: ClusterState,
        founding: Founding,
        mut on_read: impl FnMut(u64),
    ) -> Result<SnapshotFile, StorageError> {
        let contents = &self.contents;
        let meta = SnapshotMeta {
            last_log_id: Some(founding.last),
            last_membership: cluster.membership.clone(),
        };
        let mut writer = snapshots.begin(meta, Header::of(cluster).to_wire())?;
        for (since, meta) in &self.metas {
            let lags = contents.section(*since, Kind::SuffixStart).is_some();
            let meta = founding.meta(meta, lags);
            Label::of(*since, Kind::Meta).write(&mut writer, &meta.to_wire())?;
        }
        for section in contents.sections() {
            let (mut label, since) = (section.label, section.label.machine.unwrap_or(MAIN));
            if let Kind::State | Kind::Previous = label.kind {
                label.machine = Some(since);
            }
            match label.kind {
                Kind::Provenance | Kind::Meta => {}
                Kind::LogSuffix => self.rewrite_log_suffix(&mut writer, since, founding)?,
                _ => {
                    for piece in section {
                        let piece = piece?;
                        on_read(piece.len() as u64);
                        label.write(&mut writer, &piece)?;
                    }
                }
            }
        }
        writer.finish()
    }

    fn rewrite_log_suffix(
        &self,
        writer: &mut SnapshotWriter,
        since: LogIndex,
        founding: Founding,
    ) -> Result<(), StorageError> {
        let mut log_suffix = LogSuffixWriter::new(writer, since);
        for_each_entry(&self.contents, since, |mut entry| {
            if let Some(Proposal::Activate(activation)) = &mut entry.proposal {
                activation.fingerprint = founding.fingerprint;
            }
            log_suffix.add(&entry)
        })?;
        let log_version = self.cluster.log_version;
        log_suffix.add(&MachineEntry::empty(founding.last, log_version))?;
        log_suffix.finish()
    }
}

/// The parameters of a new cluster that is created from a snapshot.
#[derive(Debug, Clone, Copy)]
struct Founding {
    /// The new log continues after this entry.
    last: LogId,
    /// The new cluster's engine, which replaces the recorded one so that a backup can be restored after an upgrade of
    /// rkvd. This is safe because all new nodes get their state from the same file.
    fingerprint: [u8; 32],
}

impl Founding {
    fn meta(self, old: &MachineMeta, lags: bool) -> MachineMeta {
        let mut meta = old.clone();
        // The old cluster may have applied commands after this backup, and clients have seen their results. For a
        // machine that lags, the last entry of its log suffix sets this field.
        if !lags {
            meta.set_back_at = self.last.index;
        }
        if let Some(active) = &mut meta.active {
            Arc::make_mut(active).fingerprint = self.fingerprint;
        }
        let mut shelf = meta.shelf();
        for kept in shelf.iter_mut() {
            kept.active.fingerprint = self.fingerprint;
        }
        meta.set_shelf(shelf);
        meta
    }
}

fn incomplete(contents: &Contents, reason: impl Into<String>) -> BackupError {
    BackupError::Parts {
        path: contents.file.path().display().to_string(),
        reason: reason.into(),
    }
}

/// Reads all sections, and checks the modules and maps among them. Returns the size of each module.
fn verify_sections(
    contents: &Contents,
    mut on_read: impl FnMut(u64),
) -> Result<BTreeMap<ModuleId, u64>, BackupError> {
    let mut modules = BTreeMap::new();
    for section in contents.sections() {
        let (kind, bytes, mut sha256) = (section.label.kind, section.bytes, Sha256::new());
        let since = section.label.machine.unwrap_or(MAIN);
        let mut map = has_map(contents, since, kind)?.then(ImportCheck::default);
        let wrong_map =
            |error: MapError| incomplete(contents, format!("a stored machine: {error}"));
        for piece in section {
            let piece = piece?;
            on_read(piece.len() as u64);
            if matches!(kind, Kind::Module(_)) {
                sha256.update(&piece);
            }
            if let Some(map) = &mut map {
                map.write(&piece).map_err(wrong_map)?;
            }
        }
        map.map_or(Ok(()), ImportCheck::finish).map_err(wrong_map)?;
        if let Kind::Module(module) = kind {
            if sha256.finalize()[..] != module.0 {
                let reason = format!("module {module} does not match its checksum");
                return Err(incomplete(contents, reason));
            }
            modules.insert(module, bytes);
        }
    }
    Ok(modules)
}

/// Checks that the file has all that a machine needs, and returns the machine's metadata.
fn verify_machine(
    contents: &Contents,
    name: &MachineName,
    since: LogIndex,
    modules: &BTreeMap<ModuleId, u64>,
) -> Result<MachineMeta, BackupError> {
    let of = |reason: String| match name.beside_main() {
        Some(name) => incomplete(contents, format!("the state machine {name}: {reason}")),
        None => incomplete(contents, reason),
    };
    if since != MAIN && contents.section(since, Kind::Meta).is_none() {
        return Err(of("it is missing".into()));
    }
    let part = contents.part(since)?;
    let mut needed = Vec::from_iter(part.meta.active.as_ref().map(|active| active.module));
    needed.extend(
        part.meta
            .rules
            .values()
            .flat_map(rkv_wire::Rule::loaded_modules),
    );
    let mut unknown = None;
    for_each_entry(contents, since, |entry| {
        if entry.proposal == Some(Proposal::Unknown) && !versions::is_next() {
            unknown = Some(entry.log_version);
        }
        needed.extend(entry.activated_module());
        Ok(())
    })?;
    // A restore writes the entries again, and would lose the content of this one.
    if let Some(needed) = unknown {
        return Err(MachineError::OldBuild { needed }.into());
    }
    if let Some(module) = needed.iter().find(|module| !modules.contains_key(module)) {
        return Err(of(format!("the active module {module} is missing")));
    }
    // A missing kept state is allowed, because the writing node may not have had it. A partial one is not.
    let is_cut = |id: &LogIndex| {
        contents.kept_kind(since, *id).is_some()
            && contents.saved_kept(since, &part.meta, *id).is_none()
    };
    if let Some(id) = part.meta.kept().filter_map(KeptState::data_id).find(is_cut) {
        return Err(of(format!(
            "the state from before the activation at log index {id} is truncated"
        )));
    }
    Ok(part.meta)
}

/// Whether a section has the pairs of a map.
fn has_map(contents: &Contents, since: LogIndex, kind: Kind) -> Result<bool, StorageError> {
    let meta = || contents.part(since).map(|part| part.meta);
    Ok(match kind {
        Kind::State => meta()?.is_stored(),
        Kind::Previous => meta()?
            .previous
            .is_some_and(|kept| kept.active.description.stored),
        Kind::Kept(id) => meta()?
            .kept()
            .any(|kept| kept.data_id() == Some(id) && kept.active.description.stored),
        _ => false,
    })
}

pub(super) fn for_each_entry(
    contents: &Contents,
    since: LogIndex,
    mut take: impl FnMut(MachineEntry) -> Result<(), StorageError>,
) -> Result<(), StorageError> {
    let mut log_suffix = contents.log_suffix(since);
    loop {
        let entries = log_suffix.next()?;
        if entries.is_empty() {
            return Ok(());
        }
        entries.into_iter().try_for_each(&mut take)?;
    }
}
