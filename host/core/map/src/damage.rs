//! Remembers that a file is damaged, in memory and on disk.
//!
//! The record on disk is an empty file beside the map, which a full disk has room for. A map with such a marker is checked
//! completely before it is used again. So a restart does not forget damage, and a file that was repaired is accepted.
//!
//! A failed write or sync is remembered in memory only: the file still has its last commit.

use std::io;
use std::sync::{Arc, OnceLock};

use crate::MapError;
use crate::home::Home;

/// The first damage that was found in one open file.
#[derive(Debug)]
pub(crate) struct Damage {
    reason: OnceLock<String>,
    failed_write: OnceLock<Arc<io::Error>>,
    /// Where to create the marker file. `None` if damage is recorded in memory only.
    home: Option<Home>,
}

impl Damage {
    pub(crate) fn new(home: Option<&Home>) -> Self {
        Self {
            reason: OnceLock::new(),
            failed_write: OnceLock::new(),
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

    /// Changes or syncs the file, unless an earlier call has failed. redb discards the errors of some writes. And after a
    /// failed sync the OS may have dropped the data, so that the next sync would report success.
    pub(crate) fn unless_failed(&self, change: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        let first = match self.failed_write.get() {
            Some(first) => first,
            None => match change() {
                Ok(()) => return Ok(()),
                Err(error) => self.failed_write.get_or_init(|| Arc::new(error)),
            },
        };
        Err(io::Error::new(first.kind(), Arc::clone(first)))
    }

    /// Fails once damage or a failed write was recorded.
    pub(crate) fn check(&self) -> Result<(), MapError> {
        match (self.reason.get(), self.failed_write.get()) {
            (Some(reason), _) => Err(MapError::damaged(reason)),
            (None, Some(error)) => Err(MapError::Unwritable(Arc::clone(error))),
            (None, None) => Ok(()),
        }
    }

    /// Records `error` if it reports damage. Returns the first failure, since redb reports only "previous I/O error" later.
    pub(crate) fn explain(&self, error: MapError) -> MapError {
        if let (MapError::Damaged(reason), None) = (&error, self.failed_write.get()) {
            self.record(reason);
        }
        self.check().err().unwrap_or(error)
    }
}
