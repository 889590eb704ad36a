//! What nodes tell each other about kept backups.

use rkv_machine::View;
use rkv_types::{LogIndex, MachineName};
use serde::{Deserialize, Serialize};

/// A state that is about to be destroyed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Endangered {
    /// The machine.
    pub machine: MachineName,
    /// Identifies the state, so that a repeated request finds its backup.
    pub index: LogIndex,
    /// Whether the state is the rollback state that the activation at `index` has kept. Otherwise it is the present state.
    pub is_rollback_state: bool,
}

impl Endangered {
    /// The rollback state of a machine, if that state is the last copy of its data.
    pub fn last_copy(machine: &MachineName, view: &View) -> Option<Self> {
        let kept = view.previous.as_ref()?;
        view.way_back().is_last_copy().then(|| Self {
            machine: machine.clone(),
            index: kept.until,
            is_rollback_state: true,
        })
    }
}

/// A kept backup in the status of a node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct KeptStatus {
    /// The name of the file in the folder `kept` of the data directory.
    pub file: String,
    /// The machine whose state was destroyed. The backup has all machines.
    pub machine: String,
    /// The size of the file.
    pub bytes: u64,
    /// When the node deletes the file, in ms since 1970.
    pub until_ms: u64,
}
