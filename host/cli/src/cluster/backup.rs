//! `rkv backup`.

use std::fs;
use std::io::{self, IsTerminal};
use std::num::NonZeroUsize;
use std::path::Path;

use anyhow::{Context, bail};
use rkv_archive::BackupState;
use rkv_client::Client;
use serde_json::json;
use time::OffsetDateTime;

use crate::common::output::Output;
use crate::common::secret::{SecretFile, is_stdout};
use crate::{Misuse, Outcome};

/// The file that gets a backup.
pub(crate) struct Destination<'a> {
    pub(crate) file: SecretFile,
    pub(crate) path: &'a Path,
    force: bool,
}

impl<'a> Destination<'a> {
    pub(crate) fn open(path: &'a Path, force: bool) -> anyhow::Result<Self> {
        if is_stdout(path) && io::stdout().is_terminal() {
            bail!(Misuse(
                "a backup is not for a terminal: name a file, or use a pipe"
            ));
        }
        let file = SecretFile::create(path)?;
        Ok(Self { file, path, force })
    }

    /// Gives the backup its name. Without `force`, it replaces only an earlier backup of the same cluster: a node that has lost
    /// its disk starts an empty cluster, and cron would replace the last copy of the data.
    pub(crate) fn publish(mut self) -> anyhow::Result<()> {
        if !self.force
            && let Some((old, new)) = self.file.replacement()?
        {
            let new = BackupState::of(new).context("the node has sent no backup of rkv")?;
            let obstacle = match BackupState::of(old) {
                None => "is no backup of rkv".to_owned(),
                Some(old) if old.cluster != new.cluster => {
                    format!(
                        "is a backup of the cluster {:032x}, and this one is of {:032x}",
                        old.cluster, new.cluster
                    )
                }
                Some(old) if old.index > new.index => {
                    format!(
                        "has the log up to entry {}, and this backup only up to {}",
                        old.index, new.index
                    )
                }
                Some(_) => return self.file.publish(),
            };
            bail!(
                "{} {obstacle}, so it was not replaced: name another file, or pass --force",
                self.path.display()
            );
        }
        self.file.publish()
    }
}

pub(crate) async fn write(
    client: &Client,
    output: Output,
    mut destination: Destination<'_>,
) -> anyhow::Result<Outcome> {
    let path = destination.path;
    // A backup may take very long, so its request never gives up on a node that hangs. This one finds a node that answers.
    client.members().await?;
    let mut backup = client.backup().await?;
    let mut bytes = 0;
    while let Some(piece) = backup.next().await? {
        destination.file.write(&piece)?;
        bytes += piece.len();
    }
    destination.publish()?;
    if !is_stdout(path) {
        output.print(&json!({ "bytes": bytes }), |_| format!("{bytes} bytes"))?;
    }
    Ok(Outcome::Done)
}

/// Adds a backup to a folder. Only once that backup is complete, deletes the oldest of the others.
pub(crate) async fn rotate(
    client: &Client,
    output: Output,
    folder: &Path,
    keep: NonZeroUsize,
) -> anyhow::Result<Outcome> {
    if !folder.is_dir() {
        bail!(Misuse("with --keep, name a folder that exists"));
    }
    let cluster = client.cluster_id().await?;
    let cluster = cluster.context("the node has not joined a cluster: name a member")?;
    let newest = name_at(cluster, OffsetDateTime::now_utc());
    let path = folder.join(&newest);
    let outcome = write(client, output, Destination::open(&path, false)?).await?;
    let deleted = delete_oldest(folder, &newest, keep);
    deleted.context("the backup is written, but older ones were not deleted")?;
    Ok(outcome)
}

/// The names of one cluster sort by their time.
fn name_at(cluster: u64, time: OffsetDateTime) -> String {
    let (year, month, day) = (time.year(), u8::from(time.month()), time.day());
    let (hour, minute, second) = time.to_hms();
    format!(
        "backup-{year:04}{month:02}{day:02}T{hour:02}{minute:02}{second:02}Z-{cluster:016x}.rkv"
    )
}

/// Keeps `newest` even if the clock was ahead when other backups were named. Never deletes the backups of another cluster:
/// if all disks are lost, an orchestrator starts an empty cluster, whose backups must not displace the real ones.
fn delete_oldest(folder: &Path, newest: &str, keep: NonZeroUsize) -> io::Result<()> {
    let pattern = |name: &str| {
        let (time, cluster) = name.rsplit_once('-')?;
        Some((
            time.replace(|c: char| c.is_ascii_digit(), "0"),
            cluster.to_owned(),
        ))
    };
    let mut others = Vec::new();
    for entry in fs::read_dir(folder)? {
        let name = entry?.file_name().into_string().ok();
        others.extend(name.filter(|name| name != newest && pattern(name) == pattern(newest)));
    }
    others.sort_unstable();
    let index = |name: &str| Some(BackupState::of(fs::File::open(folder.join(name)).ok()?)?.index);
    let newest_index = index(newest);
    if let Some(later) = others.iter().find(|name| index(name) > newest_index) {
        return Err(io::Error::other(format!(
            "{later} has a later state than the cluster has now. Restore that backup, or move it out of the folder"
        )));
    }
    let mut outdated = others.iter().rev().skip(keep.get() - 1);
    outdated.try_for_each(|name| fs::remove_file(folder.join(name)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_oldest_backups_of_the_same_cluster_are_deleted() {
        let folder = tempfile::tempdir().expect("a folder");
        let name = |(cluster, day): (u64, i64)| {
            name_at(
                cluster,
                OffsetDateTime::from_unix_timestamp(day * 86_400).unwrap(),
            )
        };
        let names = [(7, 1), (7, 40), (7, 400), (7, 4_000), (8, 0)].map(name);
        for name in &names {
            fs::write(folder.path().join(name), "").unwrap();
        }
        assert_eq!(names[1], "backup-19700210T000000Z-0000000000000007.rkv");
        delete_oldest(folder.path(), &names[1], NonZeroUsize::new(2).unwrap()).unwrap();
        let left = names.map(|name| folder.path().join(name).exists());
        assert_eq!(left, [false, true, false, true, true]);
    }
}
