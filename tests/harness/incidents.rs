//! Finds quarantines and repairs in the logs of a cluster.
//!
//! A repair hides a wrong state: afterwards the digests are equal, and a restart resets the counter
//! in `/stats`. Only the logs still show the repair, also for nodes that are gone.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{BufRead, BufReader, Seek, SeekFrom};
use std::path::{Path, PathBuf};

use serde_json::Value;

use crate::cluster::Cluster;
use crate::views::MAIN;

/// Parts of the daemon's messages.
const MESSAGES: [(&str, IncidentKind); 3] = [
    ("the state machine has halted", IncidentKind::Quarantine),
    ("this node is quarantined", IncidentKind::Quarantine),
    ("this node's state was replaced", IncidentKind::Repair),
];

/// What has happened to a state machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IncidentKind {
    /// The machine's state was missing or wrong.
    Quarantine,
    /// The machine's state was replaced by that of another node.
    Repair,
}

/// A log line that reports a quarantine or a repair.
#[derive(Debug, Clone)]
pub struct Incident {
    /// The node that has logged it.
    pub node: u64,
    /// The machine. [`MAIN`] if the line names none, which is always the case for repairs.
    pub machine: String,
    /// What has happened.
    pub kind: IncidentKind,
    /// The whole line.
    pub line: String,
}

/// Reads the logs of all nodes that a cluster has ever had.
#[derive(Debug)]
pub struct Incidents {
    folder: PathBuf,
    /// The bytes that were read, by node.
    read: BTreeMap<u64, u64>,
}

impl Incidents {
    /// Begins at the start of the logs in the [folder of a cluster](Cluster::folder).
    pub fn in_folder(folder: &Path) -> Self {
        Self {
            folder: folder.to_owned(),
            read: BTreeMap::new(),
        }
    }

    /// The incidents that were logged since the last call.
    ///
    /// # Panics
    ///
    /// If a log cannot be read.
    pub fn take(&mut self) -> Vec<Incident> {
        let mut incidents = Vec::new();
        for entry in fs::read_dir(&self.folder).expect("the folder of a cluster") {
            let path = entry.expect("an entry").path();
            let Some(node) = node_of(&path) else { continue };
            let read = self.read.entry(node).or_default();
            let mut log = BufReader::new(File::open(&path).expect("a log"));
            log.seek(SeekFrom::Start(*read)).expect("a log");
            let mut line = Vec::new();
            // A line without a newline is still being written.
            while log.read_until(b'\n', &mut line).expect("a log") > 0 && line.ends_with(b"\n") {
                *read += line.len() as u64;
                incidents.extend(incident(node, String::from_utf8_lossy(&line).trim_end()));
                line.clear();
            }
        }
        incidents
    }
}

impl Cluster {
    /// Checks that no state machine was ever quarantined or repaired, on any node.
    ///
    /// # Panics
    ///
    /// If a log or the statistics of a running node report a quarantine or a repair.
    pub async fn assert_no_repairs(&mut self) {
        let incidents = Incidents::in_folder(self.folder()).take();
        assert!(incidents.is_empty(), "{incidents:#?}");
        for id in self.running() {
            for (name, machine) in self.client(id).stats().await.all_machines() {
                let is_sound = machine.repairs == 0 && machine.quarantine.is_none();
                assert!(is_sound, "{name} on node {id}: {machine:?}");
            }
        }
    }
}

fn node_of(log: &Path) -> Option<u64> {
    let name = log.file_name()?.to_str()?;
    name.strip_prefix("node-")?
        .strip_suffix(".log")?
        .parse()
        .ok()
}

fn incident(node: u64, line: &str) -> Option<Incident> {
    let (_, kind) = MESSAGES.iter().find(|(text, _)| line.contains(text))?;
    let fields: Value = serde_json::from_str(line).unwrap_or_default();
    Some(Incident {
        node,
        machine: fields["machine"].as_str().unwrap_or(MAIN).to_owned(),
        kind: *kind,
        line: line.to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn occurs_in(folder: &Path, text: &str) -> bool {
        let mut entries = fs::read_dir(folder).expect("the daemon's sources");
        entries.any(|entry| match entry.expect("an entry").path() {
            path if path.is_dir() => occurs_in(&path, text),
            path => fs::read_to_string(path).is_ok_and(|source| source.contains(text)),
        })
    }

    /// Without this test, rewording a message would silently disable the check.
    #[test]
    fn every_incident_message_pattern_occurs_in_the_daemon_source() {
        let sources = Path::new(env!("CARGO_MANIFEST_DIR")).join("../host");
        for (text, _) in MESSAGES {
            assert!(occurs_in(&sources, text), "no source has '{text}'");
        }
    }

    #[test]
    fn an_incident_is_reported_once_and_only_after_its_log_line_is_complete() {
        let folder = tempfile::tempdir().expect("a folder");
        let log = folder.path().join("node-7.log");
        let line = r#"{"message":"this node is quarantined","machine":"jobs"}"#;
        let mut incidents = Incidents::in_folder(folder.path());
        fs::write(&log, format!("started\n{line}")).expect("a log");
        assert!(incidents.take().is_empty());
        fs::write(&log, format!("started\n{line}\n")).expect("a log");
        let found = incidents.take();
        assert_eq!(found.len(), 1);
        assert_eq!((found[0].node, &found[0].machine[..]), (7, "jobs"));
        assert!(incidents.take().is_empty());
    }
}
