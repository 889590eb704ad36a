//! The code under test behind a synchronous interface. No other file uses `rkv_machine`.

use std::fs;
use std::path::Path;
use std::pin::pin;
use std::sync::Arc;
use std::sync::mpsc::channel;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};

use anyhow::{Context as _, bail};
use bytes::Bytes;
pub(crate) use rkv_machine::{Actions, Mismatch};
use rkv_machine::{
    Backup, Divergence, MachineError, MachineHandle, MachineStatus, Machines, NodeMemory, Observed,
    Pace, Policy, Progress, Provenance, QueryError, Registry, Responder, SnapshotJob, Stores, View,
    maps_of,
};
use rkv_storage::{
    MachineFolders, ModuleStore, Restoration, SnapshotFile, SnapshotId, SnapshotStore,
};
use rkv_types::config::{MAX_MODULE_BYTES, SnapshotPolicy};
use rkv_types::{LogIndex, NodeInfo};
use rkv_wasm::Engine;
use rkv_wire::{Checkpoint, Entry, LogId, Reply};

use crate::Checked;
use crate::store::{CLUSTER, Store};

/// Far more steps than any snapshot here has chunks.
pub(crate) const MAX_JOB_STEPS: usize = 10_000;

/// Small limits, so that several snapshots become due in each run.
const SNAPSHOTS: SnapshotPolicy = SnapshotPolicy {
    entries: 40,
    bytes: 256 << 10,
    keep_entries: 0,
};

/// What a snapshot is written for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    Kept,
    Backup,
    Peer,
}

/// The bytes of a snapshot or backup, as they are sent to another node.
pub(crate) struct Transfer {
    id: SnapshotId,
    bytes: Vec<u8>,
}

impl Transfer {
    fn of(file: &SnapshotFile) -> Checked<Self> {
        let mut bytes = vec![0; usize::try_from(file.size())?];
        file.read_at(0, &mut bytes)?;
        let id = file.id();
        Ok(Self { id, bytes })
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// The last entry that the snapshot covers.
    pub(crate) fn index(&self) -> LogIndex {
        self.id.last_log_id.map_or(0, |id| id.index)
    }
}

/// The result of a step of a [`Job`].
pub(crate) enum JobStep {
    Pending,
    Done(Transfer),
    /// The node may add no snapshot at present.
    Pinned,
    Failed(String),
}

/// A snapshot that is being written. Must be dropped before its node is dropped or installs a snapshot.
pub(crate) struct Job {
    purpose: Purpose,
    machines: Machines,
    writing: Result<SnapshotJob, String>,
}

impl Job {
    fn begin(machines: &Machines, purpose: Purpose) -> Result<SnapshotJob, String> {
        let purpose = match purpose {
            Purpose::Kept => rkv_machine::Purpose::Keep,
            Purpose::Peer => rkv_machine::Purpose::Transfer,
            Purpose::Backup => rkv_machine::Purpose::Copy(Some(Provenance {
                cluster: CLUSTER,
                node: 1,
                time_ms: 0,
                version: "simulated".to_owned(),
            })),
        };
        block_on(machines.begin_snapshot(purpose)).map_err(|error| error.to_string())
    }

    /// Writes the rest of a snapshot for a peer.
    pub(crate) fn finish(mut self) -> Checked<Transfer> {
        for _ in 0..MAX_JOB_STEPS {
            match self.step() {
                JobStep::Pending | JobStep::Pinned => {}
                JobStep::Done(transfer) => return Ok(transfer),
                JobStep::Failed(reason) => bail!("no snapshot for a peer: {reason}"),
            }
        }
        bail!("a snapshot for a peer does not end")
    }

    pub(crate) fn step(&mut self) -> JobStep {
        let writing = self.writing.as_mut().map_err(|reason| reason.clone());
        match writing.and_then(|writing| writing.step().map_err(|error| error.to_string())) {
            Ok(Progress::Pending) => JobStep::Pending,
            Ok(Progress::Outdated) => {
                self.writing = Self::begin(&self.machines, self.purpose);
                JobStep::Pending
            }
            Ok(Progress::Done(file)) => {
                let failed = |error: anyhow::Error| JobStep::Failed(error.to_string());
                Transfer::of(&file).map_or_else(failed, JobStep::Done)
            }
            Err(reason) if reason == MachineError::Pinned.to_string() => JobStep::Pinned,
            Err(reason) => JobStep::Failed(reason),
        }
    }
}

/// The part of a node's process that applies the log. Dropping it simulates the end of the process.
pub(crate) struct Node {
    machines: Machines,
    snapshots: SnapshotStore,
    policy: Policy,
    pub(crate) store: Store,
}

impl Node {
    /// Starts from the newest snapshot. Also returns the last entry that the snapshot covers.
    pub(crate) fn open(store: Store, engine: &Engine) -> Checked<(Self, Option<LogIndex>)> {
        let last = store.log.last().map(|id| id.index);
        let modules = ModuleStore::open(&store.dir)?;
        let snapshots = SnapshotStore::open(&store.dir)?;
        store.purge(None, snapshots.purge_floor())?;
        let engine = engine.with_own_messages();
        let memory = NodeMemory {
            each: u64::MAX,
            total: u64::MAX,
        };
        let stores = Stores {
            registry: Registry::new(engine, modules, MAX_MODULE_BYTES, memory),
            snapshots: snapshots.clone(),
            maps: store.maps.clone(),
            log: store.log.clone(),
            database: store.database.clone(),
            folders: MachineFolders::new(&store.dir, last),
        };
        stores.check_files()?;
        let machines = Machines::open(stores, Pace::ByHand)?;
        let node = Self {
            policy: Policy::new(&SNAPSHOTS),
            machines,
            snapshots,
            store,
        };
        let newest = node.snapshots.newest_good()?;
        let applied = newest.as_ref().and_then(|file| file.meta().last_log_id);
        if let Some(file) = newest {
            node.take_state(file)?;
        }
        Ok((node, applied.map(|id| id.index)))
    }

    /// Creates a data directory at `path` as `rkvd restore` does. Its log continues after `last`.
    pub(crate) fn restore(backup: &Transfer, path: &Path, last: LogId, engine: &Engine) -> Checked {
        let file = path.with_extension("backup");
        fs::write(&file, &backup.bytes)?;
        let backup = Backup::open(&file, |_| {})?;
        let restoration = Restoration::begin(path, 1)?;
        let (node, fingerprint) = ((1, NodeInfo::default()), engine.fingerprint());
        let first = backup.found(restoration.snapshots(), node, last, fingerprint, |_| {});
        Ok(restoration.finish(&first?)?)
    }

    /// Shuts down cleanly.
    pub(crate) fn shut_down(&mut self) {
        block_on(self.machines.close());
    }

    /// Dispatches entries that are already in the log: applies them to the cluster state, and queues them for the
    /// machines.
    pub(crate) fn hand_over(
        &mut self,
        entries: &[Entry],
        on_reply: impl Fn(LogIndex, Reply) + Clone + Send + 'static,
    ) -> Checked {
        if let Some(last) = entries.last() {
            self.store.commit(last.log_id)?;
        }
        let applicable = move |entry: &Entry| {
            let (index, on_reply) = (entry.log_id.index, on_reply.clone());
            let responder: Responder = Box::new(move |reply| on_reply(index, reply));
            (entry.clone(), Some(responder))
        };
        let entries = entries.iter().map(applicable).collect();
        Ok(block_on(self.machines.apply(entries))?)
    }

    /// Appends one entry, applies it, and returns its reply.
    pub(crate) fn apply(&mut self, entry: Entry) -> Checked<Reply> {
        let (entries, (sender, replies)) = ([entry], channel());
        self.store.append(&entries)?;
        self.hand_over(&entries, move |_, reply| drop(sender.send(reply)))?;
        self.settle()?;
        Ok(replies.try_recv()?)
    }

    /// Lets one machine apply one batch. Returns whether a batch was queued.
    pub(crate) fn work(&mut self, machine: &str) -> Checked<bool> {
        let has_worked = block_on(self.machine(machine)?.work());
        self.machines.expect_running()?;
        Ok(has_worked)
    }

    /// Lets all machines apply all their queued entries.
    pub(crate) fn settle(&mut self) -> Checked {
        block_on(self.machines.settle());
        Ok(self.machines.expect_running()?)
    }

    pub(crate) fn begin_snapshot(&mut self, purpose: Purpose) -> Job {
        Job {
            purpose,
            machines: self.machines.clone(),
            writing: Job::begin(&self.machines, purpose),
        }
    }

    pub(crate) fn observe(&self) -> Checked<Observed> {
        let disk = self.machines.budget().disk();
        Ok(self.machines.observe(&self.policy, self.covered(), disk)?)
    }

    /// One decision of the snapshot policy.
    pub(crate) fn decide(&mut self, is_leader: bool) -> Checked<Actions> {
        let observed = Observed {
            is_leader,
            ..self.observe()?
        };
        let actions;
        (actions, self.policy) = self.policy.decide(&observed);
        Ok(actions)
    }

    /// Purges the log as a node does after a snapshot.
    pub(crate) fn purge(&mut self) -> Checked {
        let newest = self.snapshots.newest_good()?;
        let upto = newest.and_then(|file| file.meta().last_log_id);
        self.store.purge(upto, self.snapshots.purge_floor())
    }

    /// The last entry that the newest snapshot covers.
    pub(crate) fn covered(&self) -> Option<LogIndex> {
        self.snapshots.indexes().last().copied()
    }

    /// The snapshot that this node would send to a node that is behind.
    pub(crate) fn snapshot_for_peer(&mut self) -> Checked<Option<Transfer>> {
        let Some(file) = self.snapshots.newest_good()? else {
            return Ok(None);
        };
        if maps_of(&file)?.is_empty() {
            return Transfer::of(&file).map(Some);
        }
        self.begin_snapshot(Purpose::Peer).finish().map(Some)
    }

    /// The map files that the node's snapshots refer to. The names differ between two runs of a seed, but their
    /// order does not.
    pub(crate) fn named_maps(&self) -> Checked<Vec<String>> {
        let mut names = Vec::new();
        for file in self.snapshots.unverified() {
            let maps = maps_of(&file)?;
            names.extend(maps.iter().map(|map| map.id.file_name()));
        }
        Ok(names)
    }

    /// Writes the pending flush points of all maps, and runs one step of their other background work. Returns
    /// whether there was any work.
    pub(crate) fn flush(&self) -> bool {
        self.machines.maps().work()
    }

    /// Receives a snapshot that is ahead of the log, and continues after it.
    pub(crate) fn install(&mut self, transfer: &Transfer) -> Checked {
        self.take_state(self.receive(transfer)?)
    }

    /// Rebuilds a machine from a snapshot, which must not be ahead of any machine.
    pub(crate) fn repair(&mut self, machine: &str, transfer: &Transfer) -> Checked {
        let (machine, file) = (self.machine(machine)?, self.receive(transfer)?);
        Ok(block_on(machine.repair(file))?)
    }

    fn receive(&self, transfer: &Transfer) -> Checked<SnapshotFile> {
        if let Some(covered) = transfer.id.last_log_id {
            self.store.follow_leader_of(covered)?;
        }
        let mut incoming = self.snapshots.incoming(transfer.id)?;
        incoming.write_at_end(&transfer.bytes)?;
        Ok(incoming.finish()?)
    }

    fn take_state(&self, file: SnapshotFile) -> Checked {
        Ok(block_on(self.machines.install(file))?)
    }

    pub(crate) fn query(&mut self, machine: &str, query: &'static [u8]) -> Checked<Bytes> {
        let machine = self.machine(machine)?;
        let answers = machine.query(None, vec![Bytes::from_static(query)], 0);
        let mut answers = block_on(answers)?;
        Ok(answers.remove(0)?)
    }

    /// False if a machine that is not quarantined refuses queries.
    pub(crate) fn answers(&mut self, machine: &str, query: &'static [u8]) -> Checked<bool> {
        let machine = self.machine(machine)?;
        let answers = block_on(machine.query(None, vec![Bytes::from_static(query)], 0));
        Ok(!matches!(answers, Err(QueryError::Quarantined(_))) || machine.quarantine().is_some())
    }

    pub(crate) fn alarms(&self) -> std::collections::BTreeSet<u64> {
        (*self.machines.cluster().alarms).clone()
    }

    /// The names of all machines.
    pub(crate) fn names(&self) -> Vec<String> {
        let all = self.machines.all();
        all.iter().map(|handle| handle.name().to_string()).collect()
    }

    pub(crate) fn status(&self, machine: &str) -> Checked<MachineStatus> {
        Ok(MachineStatus::of(&self.machine(machine)?))
    }

    pub(crate) fn view(&self, machine: &str) -> Checked<Arc<View>> {
        Ok(self.machine(machine)?.view())
    }

    /// The difference from the leader that a checkpoint has shown, if any.
    pub(crate) fn divergence(&self, machine: &str) -> Checked<Option<Divergence>> {
        Ok(*self.machine(machine)?.divergences().borrow())
    }

    /// The digests that a leader puts into a checkpoint for this machine.
    pub(crate) fn checkpoint(&self, machine: &str) -> Checked<Checkpoint> {
        let view = self.view(machine)?;
        let is_correct = view.quarantine().is_none();
        Ok(Checkpoint {
            outcomes: view.newest_checkpoint().filter(|_| is_correct),
            state: view.newest_snapshot().filter(|_| is_correct),
            ..Checkpoint::default()
        })
    }

    /// The list that a leader puts into [`rkv_wire::Activation::skip`].
    pub(crate) fn left_out_after(
        &mut self,
        machine: &str,
        base: LogIndex,
    ) -> Checked<Vec<LogIndex>> {
        let machine = self.machine(machine)?;
        Ok(block_on(machine.left_out_after(base))?)
    }

    fn machine(&self, name: &str) -> Checked<MachineHandle> {
        let mut all = self.machines.all().into_iter();
        let found = all.find(|handle| handle.name().as_str() == name);
        found.with_context(|| format!("there is no machine {name}"))
    }
}

/// Waits for a future without a runtime. Only the log writer has its own thread. The `block_on` of `futures` cannot be
/// nested, and a flush calls it.
fn block_on<T>(future: impl Future<Output = T>) -> T {
    struct Unpark(Thread);
    impl Wake for Unpark {
        fn wake(self: Arc<Self>) {
            self.0.unpark();
        }
    }
    let waker = Waker::from(Arc::new(Unpark(thread::current())));
    let mut future = pin!(future);
    loop {
        match future.as_mut().poll(&mut Context::from_waker(&waker)) {
            Poll::Ready(output) => return output,
            Poll::Pending => thread::park(),
        }
    }
}
