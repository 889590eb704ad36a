//! A map that is no longer written.

use super::{Below, Map};
use crate::{MapError, MapId, View};

/// A map that is no longer written. Its file stays on the disk for as long as a clone exists.
#[derive(Debug, Clone)]
pub struct Retired(Below);

impl Map {
    /// This map, for reading only. It must be at a flush point with metadata, and must not be written again.
    pub fn retire(&self) -> Retired {
        Retired(match &self.below {
            Below::File(_) => self.below.clone(),
            Below::Fixed(_) => Below::Fixed(self.view().into()),
        })
    }
}

impl Retired {
    /// The pairs and the rollback states.
    pub fn view(&self) -> View {
        match &self.0 {
            Below::File(file) => View::clone(&file.view()),
            Below::Fixed(view) => View::clone(view),
        }
    }

    /// Waits until the whole map is in its file, and returns the map's id. `None` if the map has no lasting file.
    pub fn flushed(&self) -> Result<Option<MapId>, MapError> {
        match &self.0 {
            Below::File(file) => file.last_flush_point().flushed_in_turn(),
            Below::Fixed(_) => Ok(None),
        }
    }

    /// Fails if damage has been found in the file.
    pub fn check(&self) -> Result<(), MapError> {
        match &self.0 {
            Below::File(file) => file.check(),
            Below::Fixed(_) => Ok(()),
        }
    }
}
