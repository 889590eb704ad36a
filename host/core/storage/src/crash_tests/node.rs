//! The stores of a node, and what they have acknowledged.

use std::sync::OnceLock;

use fastrand::Rng;

use super::IMAGES;
use crate::testing::{Fault, TestFiles, meta, seeds};
use crate::*;
use rkv_types::LogIndex;

/// The content of the snapshot at `index`.
fn state(origin: &str, index: LogIndex) -> Vec<u8> {
    // Longer than a sector, so that it can be written in part.
    format!("{origin} {index} ").repeat(200).into_bytes()
}

fn write(mut writer: SnapshotWriter, state: &[u8]) -> Result<SnapshotFile, StorageError> {
    for chunk in state.chunks(1_000) {
        writer.write_chunk(chunk)?;
    }
    writer.finish()
}

fn content(file: &SnapshotFile) -> Result<Vec<u8>, StorageError> {
    let chunks: Result<Vec<_>, _> = file.chunks().collect();
    Ok(chunks?.concat())
}

/// Two snapshots of another node: one from the leader that is ahead of all of ours, and one for a
/// repair.
fn donated() -> &'static (SnapshotFile, SnapshotFile) {
    static DONATED: OnceLock<(SnapshotFile, SnapshotFile)> = OnceLock::new();
    DONATED.get_or_init(|| {
        let donor = Stores::open(&TestFiles::new()).unwrap().snapshots;
        let give = |origin, index| {
            let writer = donor.begin(meta(index), Vec::new()).unwrap();
            write(writer, &state(origin, index)).unwrap()
        };
        (give("leader", 40), give("good", 35))
    })
}

/// The open stores of a node.
struct Stores {
    dir: DataDir,
    snapshots: SnapshotStore,
    modules: ModuleStore,
}

impl Stores {
    fn open(files: &TestFiles) -> Result<Self, StorageError> {
        let dir = files.data_dir("nodes/1")?;
        Ok(Self {
            snapshots: SnapshotStore::open(&dir)?,
            modules: ModuleStore::open(&dir)?,
            dir,
        })
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
enum Repair {
    #[default]
    No,
    Begun,
    Done,
}

/// The acknowledged state, which must survive every fault.
#[derive(Clone, Debug, Default)]
struct Known {
    newest: Option<LogIndex>,
    /// The last purged log entry, and whether two snapshots cover it.
    purged: Option<LogIndex>,
    two: bool,
    modules: Vec<&'static [u8]>,
    repair: Repair,
}

/// A node, from its first start.
pub(super) struct Node {
    /// The fault that is tested, for error messages.
    fault: String,
    pub(super) files: TestFiles,
    stores: Option<Stores>,
    known: Known,
    /// Whether the fault has happened.
    pub(super) failed: bool,
}

pub(super) type Step = fn(&mut Node) -> Result<(), StorageError>;

const STEPS: &[(&str, Step)] = &[
    ("start", Node::start),
    ("put a module", |node| node.put(b"first module")),
    ("first snapshot", |node| node.snapshot("own", 10)),
    ("second snapshot", |node| node.snapshot("own", 20)),
    ("third snapshot", |node| node.snapshot("own", 30)),
    ("the same snapshot", |node| node.snapshot("own", 30)),
    ("put the module again", |node| node.put(b"first module")),
    ("put another module", |node| node.put(b"second module")),
    ("receive a snapshot", Node::receive),
    ("repair", Node::repair),
    ("snapshot after repair", |node| node.snapshot("good", 50)),
    ("another snapshot", |node| node.snapshot("good", 60)),
];

impl Node {
    pub(super) fn new(fault: String) -> Self {
        Self {
            fault,
            files: TestFiles::new(),
            stores: None,
            known: Known::default(),
            failed: false,
        }
    }

    /// Runs the steps until one fails, and returns that step.
    pub(super) fn run_until_failure(&mut self) -> Option<Step> {
        for (name, step) in STEPS {
            if let Err(error) = step(self) {
                self.expect_fault(name, &error);
                return Some(*step);
            }
        }
        self.failed = self.files.fired().is_some();
        None
    }

    /// Runs all steps. Repeats one that fails until it succeeds.
    pub(super) fn run_all(&mut self) {
        for (name, step) in STEPS {
            while let Err(error) = step(self) {
                self.expect_fault(name, &error);
                self.files.repair();
            }
        }
        self.failed |= self.files.fired().is_some();
        self.files.repair();
        self.stores = None;
        self.check(&self.files, "after all");
    }

    /// A step may only fail because of the fault, and only once.
    fn expect_fault(&mut self, step: &str, error: &StorageError) {
        let struck = self.files.fired().is_some() && !self.failed;
        assert!(struck, "{}: cannot {step}: {error}", self.fault);
        self.failed = true;
    }

    /// Kills the process, checks the files, and starts another process.
    pub(super) fn restart(&mut self) {
        self.files = self.files.kill();
        self.stores = None;
        self.check(&self.files, "after a kill");
        self.start().unwrap();
        self.update_known();
    }

    /// Treats everything that the stores report as acknowledged.
    fn update_known(&mut self) {
        let Some(stores) = &self.stores else { return };
        let newest = stores.snapshots.newest_good().unwrap();
        self.known.newest = newest.and_then(|file| Some(file.meta().last_log_id?.index));
        for module in [&b"first module"[..], b"second module"] {
            let id = module_id(module);
            if stores.modules.get(id).unwrap().is_some() && !self.known.modules.contains(&module) {
                self.known.modules.push(module);
            }
        }
        self.purge();
    }

    /// Lets the power fail, and checks the files for several random outcomes.
    pub(super) fn power_failures(&mut self) {
        self.files = self.files.kill();
        self.stores = None;
        for seed in seeds(IMAGES) {
            let left = self.files.power_failure(&mut Rng::with_seed(seed));
            self.check(&left, &format!("power failure, seed {seed}"));
            self.check_usable(&left).unwrap();
        }
    }

    fn start(&mut self) -> Result<(), StorageError> {
        self.stores = None;
        self.stores = Some(Stores::open(&self.files)?);
        Ok(())
    }

    fn stores(&self) -> &Stores {
        self.stores.as_ref().expect("it was started")
    }

    pub(super) fn put(&mut self, module: &'static [u8]) -> Result<(), StorageError> {
        self.stores().modules.put(module)?;
        self.known.modules.push(module);
        Ok(())
    }

    fn snapshot(&mut self, origin: &str, index: LogIndex) -> Result<(), StorageError> {
        let writer = self
            .stores()
            .snapshots
            .begin(meta(index), b"head".to_vec())?;
        write(writer, &state(origin, index))?;
        self.known.newest = Some(index);
        self.purge();
        Ok(())
    }

    /// Purges the log as far as the snapshots allow.
    fn purge(&mut self) {
        if let PurgeFloor::Upto(floor) = self.stores().snapshots.purge_floor() {
            self.known.purged = self.known.purged.max(Some(floor.index));
            self.known.two = true;
        }
    }

    /// Receives a snapshot in two transfers, as if the connection was interrupted.
    fn receive(&mut self) -> Result<(), StorageError> {
        let received = self.transfer(&donated().0)?;
        self.again(|store| store.keep(received.clone()))?;
        self.known.newest = Some(40);
        self.purge();
        Ok(())
    }

    fn transfer(&self, file: &SnapshotFile) -> Result<SnapshotFile, StorageError> {
        let mut bytes = vec![0; file.size() as usize];
        file.read_at(0, &mut bytes)?;
        let store = &self.stores().snapshots;
        let mut incoming = store.incoming(file.id())?;
        for limit in [bytes.len() / 2, bytes.len()] {
            while (incoming.offset() as usize) < limit {
                let start = incoming.offset() as usize;
                incoming.write_at_end(&bytes[start..limit.min(start + 700)])?;
            }
            incoming = store.incoming(file.id())?;
        }
        incoming.finish()
    }

    /// Calls `call`, and repeats it if it failed once.
    fn again<T>(
        &self,
        call: impl Fn(&SnapshotStore) -> Result<T, StorageError>,
    ) -> Result<T, StorageError> {
        let store = &self.stores().snapshots;
        call(store).or_else(|error| match self.files.fired() {
            Some(Fault::Once) => {
                let second = call(store);
                Ok(second.unwrap_or_else(|error| panic!("{}, called again: {error}", self.fault)))
            }
            _ => Err(error),
        })
    }

    fn repair(&mut self) -> Result<(), StorageError> {
        let store = self.stores().snapshots.clone();
        let begun = store.begin(meta(38), Vec::new())?;
        let received = self.transfer(&donated().1)?;
        self.known.repair = Repair::Begun;
        self.known.two = false;
        let applied = meta(45).last_log_id;
        self.again(|store| store.replace_by(&received, applied))?;
        self.known.repair = Repair::Done;
        self.known.newest = Some(35);
        let late = write(begun, &state("own", 38));
        assert!(
            late.is_err() || self.files.fired().is_some(),
            "{}: {late:?}",
            self.fault
        );
        Ok(())
    }

    /// Opens the stores in `files`, and compares them with what must survive.
    fn check(&self, files: &TestFiles, when: &str) {
        if let Err(violation) = self.compare(files) {
            panic!("{}, {when}: {violation}\n{:?}", self.fault, self.known);
        }
    }

    pub(super) fn compare(&self, files: &TestFiles) -> Result<(), String> {
        let text = |error: StorageError| error.to_string();
        let ensure = |right: bool, what: String| if right { Ok(()) } else { Err(what) };
        let stores = Stores::open(files).map_err(text)?;
        let known = &self.known;

        let newest = stores.snapshots.newest_good().map_err(text)?;
        let indexes = stores.snapshots.indexes();
        for index in &indexes {
            let file = stores.snapshots.at(*index).map_err(text)?;
            let content = content(&file.ok_or("a snapshot is gone")?).map_err(text)?;
            let repaired = content == state("good", *index);
            ensure(
                repaired || content == state("own", *index) || content == state("leader", *index),
                format!("snapshot {index} says something else"),
            )?;
            ensure(
                repaired || known.repair != Repair::Done,
                format!("snapshot {index} was replaced"),
            )?;
        }
        let newest = newest.and_then(|file| Some(file.meta().last_log_id?.index));
        ensure(
            newest >= known.newest || known.repair == Repair::Begun,
            format!("the newest snapshot is {newest:?}"),
        )?;
        ensure(
            newest >= known.purged && (!known.two || indexes.len() == 2),
            format!("snapshots {indexes:?} do not reach the log"),
        )?;
        ensure(
            !known.two || indexes.first().copied() >= known.purged,
            format!("the older of {indexes:?} does not reach the log"),
        )?;

        for module in &known.modules {
            let id = module_id(module);
            let stored = stores.modules.get(id).map_err(text)?;
            ensure(
                stored.as_deref() == Some(*module),
                format!("no module {id}"),
            )?;
        }
        self.check_leftovers(&stores)
            .map_err(|what| format!("left over: {what}"))?;
        Ok(())
    }

    /// Checks that unfinished files are deleted and no file was found damaged.
    fn check_leftovers(&self, stores: &Stores) -> Result<(), String> {
        let mut counts = [("snap", 2), ("partial", 1), ("wasm", 3)];
        for folder in [stores.dir.snapshots(), stores.dir.modules()] {
            for entry in std::fs::read_dir(folder).unwrap() {
                let path = entry.unwrap().path();
                let extension = path.extension().and_then(|extension| extension.to_str());
                let count = counts
                    .iter_mut()
                    .find(|(known, _)| Some(*known) == extension);
                match count {
                    Some((_, left)) if *left > 0 => *left -= 1,
                    _ => return Err(path.display().to_string()),
                }
            }
        }
        Ok(())
    }

    /// Checks that the stores can be used.
    fn check_usable(&self, files: &TestFiles) -> Result<(), StorageError> {
        let stores = Stores::open(files)?;
        let writer = stores.snapshots.begin(meta(90), Vec::new())?;
        let file = write(writer, &state("later", 90))?;
        drop(stores);
        let stores = Stores::open(files)?;
        let newest = stores.snapshots.newest_good()?.map(|found| found.id());
        assert_eq!(newest, Some(file.id()), "{}", self.fault);
        Ok(())
    }
}
