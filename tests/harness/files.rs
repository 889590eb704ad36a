//! Files that a test writes, copies or damages.

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::process::Command;

use crate::cluster::Cluster;
use crate::process::Process;

impl Cluster {
    /// Writes a file into the [folder](Self::folder), and returns its path as an argument for a program.
    pub fn write_file(&self, name: &str, content: impl AsRef<[u8]>) -> String {
        let path = self.folder().join(name);
        fs::write(&path, content).expect("the file is written");
        path.to_str().expect("a path in UTF-8").to_owned()
    }

    /// Downloads a backup from a node with [`Self::write_file`].
    pub async fn save_backup(&self, id: u64, name: &str) -> String {
        let backup = self.client(id).get("/backup").await.expect(200);
        self.write_file(name, backup.body)
    }

    /// Starts a program whose output goes to the file `log` in the [folder](Self::folder).
    pub fn spawn(&self, command: Command, log: &str) -> Process {
        Process::spawn(command, &self.folder().join(log)).expect("it starts")
    }
}

/// Copies a folder recursively.
pub fn copy_folder(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("a new folder");
    for entry in fs::read_dir(from).expect("a folder") {
        let entry = entry.expect("a readable entry");
        let target = to.join(entry.file_name());
        if entry.path().is_dir() {
            copy_folder(&entry.path(), &target);
        } else {
            fs::copy(entry.path(), target).expect("a copy");
        }
    }
}

/// Changes the byte at position `at`.
pub fn flip_byte(path: &Path, at: u64) {
    let file = fs::OpenOptions::new().read(true).write(true).open(path);
    let file = file.expect("open");
    let mut byte = [0];
    file.read_exact_at(&mut byte, at).expect("read");
    file.write_all_at(&[byte[0] ^ 0x10], at).expect("write");
}
