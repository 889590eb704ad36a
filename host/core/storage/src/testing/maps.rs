//! A simulated folder for the files of maps. Directory entries are durable at once, because the
//! real folder syncs them.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use fastrand::Rng;
use parking_lot::Mutex;
use redb::StorageBackend;
use rkv_map::{Folder, Space};

use super::{Fault, TestBackend};

/// The folder as one process uses it. Clones belong to the same process.
#[derive(Debug, Clone, Default)]
pub(crate) struct TestFolder {
    files: Arc<Mutex<BTreeMap<String, TestBackend>>>,
    /// The fault that newly created files are armed with.
    armed: Arc<Mutex<Option<(usize, Fault)>>>,
    /// The free space to report instead of the usual amount.
    free: Arc<Mutex<Option<u64>>>,
}

impl TestFolder {
    /// The files with their names.
    pub(crate) fn files(&self) -> BTreeMap<String, TestBackend> {
        self.files.lock().clone()
    }

    /// Arms all existing and future files: see [`TestBackend::arm`].
    pub(crate) fn arm(&self, operations: usize, fault: Fault) {
        *self.armed.lock() = Some((operations, fault));
        for file in self.files.lock().values() {
            file.arm(operations, fault);
        }
    }

    pub(crate) fn report_free(&self, bytes: Option<u64>) {
        *self.free.lock() = bytes;
    }

    /// Kills the process. The next one sees everything that was written.
    pub(crate) fn kill(&self) -> Self {
        self.next_with(TestBackend::kill)
    }

    /// Kills the process, and keeps a random part of what was not synced.
    pub(crate) fn power_failure(&self, rng: &mut Rng) -> Self {
        // The names are random, so their order must not decide what survives.
        let seed = rng.u64(..);
        let image = |file: &TestBackend| file.kill().power_failure(&mut Rng::with_seed(seed));
        self.next_with(|file| TestBackend::holding(image(file)))
    }

    fn next_with(&self, mut next: impl FnMut(&TestBackend) -> TestBackend) -> Self {
        let files = self.files().into_iter();
        let files = files.map(|(name, file)| (name, next(&file)));
        Self {
            files: Arc::new(Mutex::new(files.collect())),
            ..Self::default()
        }
    }

    fn file(&self, name: &str) -> io::Result<TestBackend> {
        let file = self.files.lock().get(name).cloned();
        file.ok_or_else(|| io::ErrorKind::NotFound.into())
    }
}

impl Folder for TestFolder {
    fn create(&self, name: &str) -> io::Result<Box<dyn StorageBackend>> {
        let file = TestBackend::default();
        if let Some((operations, fault)) = *self.armed.lock() {
            file.arm(operations, fault);
        }
        self.files.lock().insert(name.to_owned(), file.clone());
        Ok(Box::new(file))
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn StorageBackend>> {
        let file = self.file(name)?;
        file.sync_data()?;
        Ok(Box::new(file))
    }

    fn replace(&self, name: &str, by: &str) -> io::Result<()> {
        let file = self.file(by)?;
        self.remove(by)?;
        self.files.lock().insert(name.to_owned(), file);
        Ok(())
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.files.lock().remove(name);
        Ok(())
    }

    fn list(&self) -> io::Result<Vec<String>> {
        Ok(self.files().into_keys().collect())
    }

    fn allocated(&self, name: &str) -> io::Result<u64> {
        StorageBackend::len(&self.file(name)?)
    }

    /// Small, so that small files are shrunk.
    fn space(&self) -> io::Result<Space> {
        Ok(Space {
            total: 64 << 20,
            free: self.free.lock().unwrap_or(48 << 20),
            foreign: 0,
        })
    }
}
