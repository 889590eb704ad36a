//! A file system that a test can fill.

use std::ffi::CString;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use rustix::mount::{MountFlags, UnmountFlags, mount, unmount};

/// A tmpfs that is unmounted when dropped.
#[derive(Debug)]
pub struct SmallDisk(PathBuf);

impl SmallDisk {
    /// Mounts a tmpfs of this size on `path`.
    ///
    /// # Panics
    ///
    /// If that is not permitted: it needs root.
    pub fn mount(path: &Path, mebibytes: u32) -> Self {
        fs::create_dir_all(path).expect("a mount point");
        let options = CString::new(format!("size={mebibytes}m,mode=0700")).expect("no zero byte");
        let mounted = mount(
            "tmpfs",
            path,
            "tmpfs",
            MountFlags::NOSUID,
            options.as_c_str(),
        );
        mounted.expect("mounting a tmpfs needs root");
        Self(path.to_owned())
    }

    /// Fills the disk with one file and returns its path. Deleting the file frees the space.
    ///
    /// # Panics
    ///
    /// If writing fails for another reason than lack of space.
    pub fn fill(&self) -> PathBuf {
        let path = self.0.join("filler");
        let mut file = File::create(&path).expect("a file");
        for size in [1 << 16, 1 << 12, 1] {
            let block = vec![0; size];
            let full = loop {
                if let Err(error) = file.write_all(&block) {
                    break error;
                }
            };
            assert_eq!(full.kind(), io::ErrorKind::StorageFull);
        }
        path
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // Detach, because after a failed test the node may still have files open.
        if let Err(error) = unmount(&self.0, UnmountFlags::DETACH) {
            eprintln!("unmount {}: {error}", self.0.display());
        }
    }
}
