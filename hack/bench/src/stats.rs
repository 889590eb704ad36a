//! The fields of `GET /stats` that the scenarios need. They are defined independently of the
//! server, so a renamed field fails.

use serde::Deserialize;

/// Statistics of a node. Indexes are null if there is no such entry.
#[derive(Debug, Deserialize)]
pub(crate) struct Stats {
    pub(crate) state: String,
    pub(crate) committed_index: Option<u64>,
    pub(crate) applied_index: Option<u64>,
    pub(crate) snapshot_index: Option<u64>,
    pub(crate) voters: Vec<u64>,
    pub(crate) fsm: FsmStats,
}

/// The state machine.
#[derive(Debug, Deserialize)]
pub(crate) struct FsmStats {
    /// Linear memory of the guest, in bytes.
    pub(crate) memory_bytes: u64,
    /// All 0 for a memory machine.
    #[serde(default)]
    pub(crate) map: MapStats,
    /// Commands that trapped since the process started.
    /// The digest of the results of all applied commands.
    pub(crate) digest: Option<Mark>,
}

/// The map of a stored machine, in bytes.
#[derive(Debug, Default, Deserialize)]
pub(crate) struct MapStats {
    pub(crate) used_bytes: u64,
    pub(crate) file_bytes: u64,
}

/// A digest and the log index up to which it applies.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub(crate) struct Mark {
    pub(crate) index: u64,
    pub(crate) digest: String,
}

impl Stats {
    /// Entries that were applied after the newest snapshot.
    pub(crate) fn entries_behind_snapshot(&self) -> u64 {
        entries_between(self.snapshot_index, self.applied_index)
    }
}

/// The number of entries after `earlier`, up to `later`.
pub(crate) fn entries_between(earlier: Option<u64>, later: Option<u64>) -> u64 {
    // There is an entry with index 0.
    let count = |index: Option<u64>| index.map_or(0, |index| index + 1);
    count(later).saturating_sub(count(earlier))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stats(applied: &str, snapshot: &str) -> Stats {
        let json = format!(
            r#"{{"id":1,"state":"Leader","committed_index":9,"applied_index":{applied},
                "snapshot_index":{snapshot},"voters":[1],
                "fsm":{{"memory_bytes":65536,"module":"x","traps":0,"digest":null}}}}"#
        );
        serde_json::from_str(&json).unwrap()
    }

    #[test]
    fn without_a_snapshot_all_log_entries_count_as_entries_since_the_snapshot() {
        assert_eq!(stats("9", "null").entries_behind_snapshot(), 10);
        assert_eq!(stats("null", "null").entries_behind_snapshot(), 0);
    }

    #[test]
    fn the_count_of_log_entries_since_a_snapshot_excludes_its_last_included_entry() {
        assert_eq!(stats("9", "9").entries_behind_snapshot(), 0);
        assert_eq!(stats("9", "4").entries_behind_snapshot(), 5);
    }

    #[test]
    fn a_missing_counter_is_an_error() {
        assert!(serde_json::from_str::<Stats>(r#"{"state":"Leader","voters":[]}"#).is_err());
    }
}
