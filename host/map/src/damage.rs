//! Remembers that a file is damaged, in memory and on disk.
//!
//! The record on disk is an empty file beside the map, which a full disk has room for. A map with such a marker is checked
//! completely before it is used again. So a restart does not forget damage, and a file that was repaired is accepted.

use std::sync::OnceLock;

use crate::MapError;
use crate::home::Home;

/// The first damage that was found in one open file.
#[derive(Debug)]
pub(crate) struct Damage {
    reason: OnceLock<String>,
    /// Where to create the marker file. `None` if damage is recorded in memory only.
    home: Option<Home>,
}

impl Damage {
    pub(crate) fn new(home: Option<&Home>) -> Self {
        Self {
            reason: OnceLock::new(),
            home: home.cloned(),
        }
    }

    pub(crate) fn record(&self, reason: &str) {
        self.reason.get_or_init(|| {
            let Some(home) = &self.home else {
                return reason.to_owned();
            };
            tracing::error!(map = %home.id, reason, "a map is damaged: check the disk of this node");
            if let Err(error) = home.folder.create(&home.id.marker_name()) {
                tracing::warn!(map = %home.id, %error, "cannot record the damage on disk");
            }
            format!("maps/{}: {reason}", home.name())
        });
    }

    /// Fails once damage was recorded.
    pub(crate) fn check(&self) -> Result<(), MapError> {
        let reason = self.reason.get();
        reason.map_or(Ok(()), |reason| Err(MapError::damaged(reason)))
    }

    /// Records `error` if it reports damage. Returns the first damage, since redb reports only "previous I/O error" later.
    pub(crate) fn explain(&self, error: MapError) -> MapError {
        if let MapError::Damaged(reason) = &error {
            self.record(reason);
        }
        self.check().err().unwrap_or(error)
    }
}
