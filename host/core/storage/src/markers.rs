//! The marker files, which keep a node from starting.
//!
//! ```text
//! RESTORING        empty                     until a restore has created node.redb
//! SECOND_CLUSTER   the reason, as text       until an operator deletes it
//! SET_BACK         a finding and a cluster   until `rkvd recover` changes the id of the cluster
//! ```
//!
//! A marker is durable, with its name, when the function that writes it returns. Only a missing file means that there is no
//! marker: one that cannot be read or understood is an error.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::StorageError;
use super::files::{Files, create, remove, sync_dir};
use rkv_types::{ClusterId, NodeId};

/// A temporary database cannot mark a restore, because the first start of a node also has one.
pub(super) const RESTORING: &str = "RESTORING";
pub(super) const SECOND_CLUSTER: &str = "SECOND_CLUSTER";
pub(super) const SET_BACK: &str = "SET_BACK";

/// Whose data directories were set back. In both cases, the node that detects it must stop taking
/// part in Raft.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SetBack {
    /// The node's own directory.
    Node,
    /// The directories of the voters that elected the node's leader.
    Majority,
}

impl SetBack {
    /// Describes the finding of node `id`, and the remedy.
    pub fn reason(self, id: NodeId) -> String {
        match self {
            Self::Node => format!(
                "the data directory of node {id} was set back: it lacks log entries or votes that the node had confirmed, so the \
                 node must not take part any more. Run `rkv node rm {id}`, then start it with a new --id, an empty --data-dir and \
                 --join. If the other voters are not a majority even when all of them run, use `rkvd recover` on one of them"
            ),
            Self::Majority => format!(
                "node {id} has committed log entries that the leader lacks, so the data directories of other members were \
                 set back, and node {id} must not follow them. To keep its writes, stop all nodes and use `rkvd recover` on \
                 node {id}. To keep the state of the others instead, run `rkv node rm {id}`, then start it with a new --id, an \
                 empty --data-dir and --join"
            ),
        }
    }

    /// The text of the marker, up to the id of the cluster.
    fn prefix(self) -> &'static str {
        match self {
            Self::Node => "this node of cluster ",
            Self::Majority => "a majority of cluster ",
        }
    }
}

/// The content of the markers that earlier runs of a node have written.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Recorded {
    /// The reason, if the directory has founded a second cluster.
    pub second_cluster: Option<String>,
    /// The finding that a directory was set back, and the node's cluster at that time.
    pub set_back: Option<(SetBack, ClusterId)>,
}

impl Recorded {
    /// The finding that still applies to a node of `cluster`.
    pub fn set_back_in(&self, cluster: Option<ClusterId>) -> Option<SetBack> {
        let (found, recorded) = self.set_back?;
        (cluster == Some(recorded)).then_some(found)
    }
}

/// The markers of one data directory.
#[derive(Debug, Clone)]
pub struct Markers {
    files: Arc<dyn Files>,
    dir: PathBuf,
}

impl Markers {
    pub(super) fn new(files: Arc<dyn Files>, dir: &Path) -> Self {
        let dir = dir.to_owned();
        Self { files, dir }
    }

    /// Reads the markers that a node writes.
    ///
    /// # Errors
    /// [`StorageError::UnreadableMarker`].
    pub fn read(&self) -> Result<Recorded, StorageError> {
        let reason = |text: &str| (!text.is_empty()).then(|| text.to_owned());
        let finding = |text: &str| {
            let parse = |finding: SetBack| {
                Some((finding, text.strip_prefix(finding.prefix())?.parse().ok()?))
            };
            parse(SetBack::Node).or(parse(SetBack::Majority))
        };
        Ok(Recorded {
            second_cluster: self.parse(SECOND_CLUSTER, reason)?,
            set_back: self.parse(SET_BACK, finding)?,
        })
    }

    /// The file that [`Self::record_second_cluster`] writes.
    pub fn second_cluster_file(&self) -> PathBuf {
        self.dir.join(SECOND_CLUSTER)
    }

    /// Records that the directory has founded a second cluster.
    pub fn record_second_cluster(&self, reason: &str) -> Result<(), StorageError> {
        self.write(SECOND_CLUSTER, reason)
    }

    /// Records a finding, unless there is one for this cluster.
    pub fn record_set_back(&self, found: SetBack, cluster: ClusterId) -> Result<(), StorageError> {
        match self.read() {
            Ok(recorded) if recorded.set_back_in(Some(cluster)).is_some() => Ok(()),
            _ => self.write(SET_BACK, &format!("{}{cluster}", found.prefix())),
        }
    }

    pub(super) fn is_restoring(&self) -> bool {
        self.has(RESTORING)
    }

    /// Returns the open marker.
    pub(super) fn begin_restore(&self) -> Result<File, StorageError> {
        self.create(RESTORING)
    }

    /// Need not be durable, because the marker has no effect beside a database.
    pub(super) fn end_restore(&self) -> Result<(), StorageError> {
        remove(&*self.files, &self.dir.join(RESTORING))
    }

    /// A link counts even if it leads nowhere.
    fn has(&self, name: &str) -> bool {
        let found = self.dir.join(name).symlink_metadata();
        !found.is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
    }

    fn parse<T>(
        &self,
        name: &str,
        parse: impl FnOnce(&str) -> Option<T>,
    ) -> Result<Option<T>, StorageError> {
        if !self.has(name) {
            return Ok(None);
        }
        let path = self.dir.join(name);
        let damaged = || io::Error::other("its content is damaged");
        let parsed =
            fs::read_to_string(&path).and_then(|text| parse(text.trim()).ok_or_else(damaged));
        parsed
            .map(Some)
            .map_err(|source| StorageError::UnreadableMarker { path, source })
    }

    fn create(&self, name: &str) -> Result<File, StorageError> {
        let file = create(&*self.files, &self.dir.join(name))?;
        sync_dir(&*self.files, &self.dir).map(|()| file)
    }

    /// Writes in place, so that an interrupted write or a full disk also leaves a marker.
    fn write(&self, name: &str, line: &str) -> Result<(), StorageError> {
        let (files, file) = (&self.files, self.create(name)?);
        files
            .truncate(&file, 0)
            .and_then(|()| files.write(&file, format!("{line}\n").as_bytes()))
            .and_then(|()| files.sync(&file))
            .map_err(StorageError::io("write", &self.dir.join(name)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::TestFiles;

    fn markers(files: &TestFiles) -> Markers {
        Markers::new(Arc::new(files.clone()), &files.root())
    }

    #[test]
    fn marker_files_keep_their_released_format_and_survive_a_power_failure() {
        let (files, old, new) = (TestFiles::new(), ClusterId([1; 16]), ClusterId([2; 16]));
        let survives = |name: &str, text: &str| {
            for seed in 0..16 {
                let left = files.power_failure(&mut fastrand::Rng::with_seed(seed));
                assert_eq!(fs::read_to_string(left.root().join(name)).unwrap(), text);
            }
        };
        let markers = markers(&files);
        markers.record_second_cluster("it was called").unwrap();
        survives("SECOND_CLUSTER", "it was called\n");
        for (found, cluster, who) in [
            (SetBack::Majority, old, "a majority"),
            (SetBack::Node, new, "this node"),
        ] {
            markers.record_set_back(found, cluster).unwrap();
            survives("SET_BACK", &format!("{who} of cluster {cluster}\n"));
            assert_eq!(markers.read().unwrap().set_back, Some((found, cluster)));
        }
    }

    #[test]
    fn an_unreadable_marker_file_is_an_error_and_not_treated_as_missing() {
        let damages: [fn(&Path) -> io::Result<()>; 4] = [
            |path| fs::write(path, ""),
            |path| fs::write(path, [0xff]),
            |path| fs::create_dir(path),
            |path| std::os::unix::fs::symlink("nowhere", path),
        ];
        for name in [SECOND_CLUSTER, SET_BACK] {
            for damage in damages {
                let files = TestFiles::new();
                assert_eq!(markers(&files).read().unwrap(), Recorded::default());
                damage(&files.root().join(name)).unwrap();
                let error = markers(&files).read().unwrap_err().to_string();
                assert!(
                    error.contains(name) && error.contains("new --id"),
                    "{error}"
                );
            }
        }
    }
}
