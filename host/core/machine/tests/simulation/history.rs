//! The history of a run: human-readable lines, and the kinds of events for the coverage tests.

use std::collections::BTreeSet;
use std::fmt::Display;

/// The number of lines that a failure prints.
const SHORT: usize = 40;

/// The kinds of events that must occur in the runs of `GATE`.
#[rustfmt::skip]
pub(crate) const KINDS: &[&str] = &[
    // Commands.
    "note", "add", "remove", "answer", "timer", "tick", "refuse", "panic", "eat", "break writing", "break reading", "mend",
    "repetition", "flood", "full", "pause",
    // Administration.
    "upload", "remove module", "add machine", "add machine again", "remove machine", "migrate", "reset", "forced reset",
    "roll back", "previous", "from snapshot", "foreign engine", "drop previous", "rights", "checkpoint", "hold",
    "raise", "set aside", "restore kept", "delete kept",
    // Events on a single replica.
    "new leader", "hand over", "work", "settle", "trapping query", "shutdown", "kill", "power failure", "start",
    "begin snapshot", "begin backup", "snapshot", "snapshot held", "restore", "install",
    "join by log", "join by snapshot",
    // Comparisons and replies.
    "equal digests", "Done", "Response", "Refused", "Trapped", "NoModule", "Rejected", "Activated", "Unapplied",
    "AlreadyApplied", "KeyReused", "RightsChanged",
];

/// The kinds of events that must occur in the runs of `GATE_WITH_MAPS`.
#[rustfmt::skip]
pub(crate) const KINDS_WITH_MAPS: &[&str] = &[
    "hidden", "bad timer", "held clock", "OverQuota", "repetition", "rights",
    "adoption", "refused adoption", "into a map", "out of a map", "previous map", "previous kind", "reset",
    "drop previous", "from no base",
    "flush", "torn flush", "lost map", "repair", "shutdown", "restore", "install",
];

/// The kinds of events that must occur in the runs of `GATE_WITH_DISKS`.
#[rustfmt::skip]
pub(crate) const KINDS_WITH_DISKS: &[&str] = &[
    "due checkpoint", "due snapshot", "short disk", "full disk", "full install", "flipped bit",
    "set back", "refused copy", "disk pressure", "alarm",
    #[cfg(feature = "failpoints")]
    "halt for memory",
];

/// The history of a run. Contains nothing that differs between two runs of a seed, such as paths or times.
#[derive(Debug, Default)]
pub(crate) struct History {
    lines: Vec<String>,
    kinds: BTreeSet<&'static str>,
}

impl History {
    pub(crate) fn add(&mut self, kind: &'static str, details: impl Display) {
        self.count(kind);
        self.lines.push(format!("{kind:>18}  {details}"));
    }

    /// Records a kind of event without a line, for events that are too frequent to list.
    pub(crate) fn count(&mut self, kind: &'static str) {
        self.kinds.insert(kind);
    }

    pub(crate) fn lines(&self) -> &[String] {
        &self.lines
    }

    pub(crate) fn kinds(&self) -> impl Iterator<Item = &'static str> {
        self.kinds.iter().copied()
    }

    /// The last lines, or all of them.
    pub(crate) fn end(&self, is_whole: bool) -> String {
        let shown = if is_whole { usize::MAX } else { SHORT };
        let skipped = self.lines.len().saturating_sub(shown);
        self.lines[skipped..].join("\n")
    }
}
