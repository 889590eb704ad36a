//! Keeps a tool that runs as root from leaving files that the node's user cannot read.

use std::fs;
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, lchown};
use std::path::{Path, PathBuf, absolute};

use rkv_storage::foreign_files;

use super::error::RecoveryError;
use super::report::line;

/// Runs a tool on a data directory. Afterwards, files that root created are given to the owner of
/// the directory or, if the directory is new, to the owner of its nearest existing ancestor.
///
/// # Errors
/// That of the tool, or if the owner cannot be changed.
pub(crate) fn for_owner<T>(
    dir: &Path,
    tool: impl FnOnce(&mut io::Stdout) -> Result<T, RecoveryError>,
) -> Result<T, RecoveryError> {
    let dir = absolute(dir)?;
    let mut top = dir.as_path();
    let mut owner = None;
    for folder in dir.ancestors() {
        owner = fs::metadata(folder)
            .ok()
            .map(|found| (found.uid(), found.gid()));
        if owner.is_some() {
            break;
        }
        top = folder;
    }
    let out = &mut io::stdout();
    // Also after a failure, which may have left files.
    let result = tool(out);
    let is_root = rustix::process::geteuid().is_root();
    if let (Some(owner @ (uid @ 1.., _)), true, Ok(top)) = (owner, is_root, top.canonicalize()) {
        let foreign = foreign_files(&dir.canonicalize().unwrap_or_else(|_| dir.clone()))?;
        if hand_over(&top, owner, &foreign)? {
            let text = format!("the new files belong to user {uid}, as their folder does");
            line(out, "owner", text)?;
        }
    }
    out.flush()?;
    result
}

/// Changes the owner of root's files below `path`, and returns whether there were any. Follows no
/// links, because the owner could have planted them.
fn hand_over(path: &Path, (uid, gid): (u32, u32), foreign: &[PathBuf]) -> io::Result<bool> {
    if foreign.iter().any(|other| other == path) {
        return Ok(false);
    }
    let found = fs::symlink_metadata(path)?;
    let mut has_changed = false;
    if found.is_dir() {
        for entry in fs::read_dir(path)? {
            has_changed |= hand_over(&entry?.path(), (uid, gid), foreign)?;
        }
    }
    if found.uid() == 0 && (found.is_dir() || found.is_file() && found.nlink() == 1) {
        lchown(path, Some(uid), Some(gid))?;
        has_changed = true;
    }
    Ok(has_changed)
}
