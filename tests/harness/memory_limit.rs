//! Limits the memory of a process.

use std::fs;
use std::path::{Path, PathBuf};
use std::process;
use std::sync::atomic::{AtomicU32, Ordering};

/// Mount points of cgroups and the file with the memory limit: version 2, then version 1.
const HIERARCHIES: [(&str, &str); 2] = [
    ("/sys/fs/cgroup", "memory.max"),
    ("/sys/fs/cgroup/memory", "memory.limit_in_bytes"),
];

/// A cgroup that is removed when dropped. Its processes must have ended by then.
#[derive(Debug)]
pub struct MemoryLimit(PathBuf);

impl MemoryLimit {
    /// Creates a cgroup with this memory limit.
    ///
    /// # Panics
    ///
    /// If that is not permitted: it needs root.
    pub fn new(mebibytes: u64) -> Self {
        static NUMBER: AtomicU32 = AtomicU32::new(0);
        let number = NUMBER.fetch_add(1, Ordering::Relaxed);
        let name = format!("rkv-test-{}-{number}", process::id());
        for (mounted, file) in HIERARCHIES {
            let folder = Path::new(mounted).join(&name);
            if fs::create_dir(&folder).is_err() {
                continue;
            }
            let group = Self(folder);
            let limit = group.0.join(file);
            // Without version 2, `/sys/fs/cgroup` is an ordinary folder.
            if limit.exists() && fs::write(limit, (mebibytes << 20).to_string()).is_ok() {
                return group;
            }
        }
        panic!("a cgroup with a limit on memory needs root");
    }

    /// The file to which a process writes its id to join the group.
    pub fn members(&self) -> PathBuf {
        self.0.join("cgroup.procs")
    }
}

impl Drop for MemoryLimit {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir(&self.0) {
            eprintln!("remove {}: {error}", self.0.display());
        }
    }
}
