//! Processes the events of a machine, and resumes after a restart.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use crate::watch::{Event, Heard, Listener};
use crate::{Client, Error};

/// Follows the events of the state machine, and remembers in a file which of them are done.
///
#[doc = "```no_run"]
#[doc = include_str!("../examples/machine.rs")]
#[doc = "```"]
#[derive(Debug)]
pub struct Worker {
    listener: Listener,
    place: PathBuf,
}

impl Worker {
    /// Waits for the next event.
    ///
    /// The first start, and a start after a very long pause, begin with [`Heard::Gap`]: read the state to find the
    /// pending work. An event is delivered again after a restart unless [`done`](Self::done) was called, so its work
    /// can run twice.
    ///
    /// # Errors
    /// As [`Watch::next`](crate::watch::Watch::next).
    pub async fn next(&mut self) -> Result<Heard, Error> {
        self.listener.next().await
    }

    /// Stores that the work for this event and all before it is done.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn done(&mut self, event: &Event) -> io::Result<()> {
        // Write to a temporary file and rename it, so that a crash cannot leave a partial position.
        let part = self.place.with_added_extension("part");
        let mut file = File::create(&part)?;
        file.write_all(event.id.as_bytes())?;
        file.sync_all()?;
        #[allow(
            clippy::disallowed_methods,
            reason = "the file is synced, and a lost name repeats an event"
        )]
        fs::rename(&part, &self.place)
    }
}

impl Client {
    /// Processes the events whose keys have a prefix. The position is stored in the file `place`, which is created if
    /// it is missing.
    ///
    /// # Errors
    /// If the file cannot be read.
    pub fn worker(&self, prefix: &str, place: &Path) -> io::Result<Worker> {
        let position = match fs::read_to_string(place) {
            Ok(position) => Some(position),
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => return Err(error),
        };
        let listener = match &position {
            Some(position) => self.listen(prefix, Some(position)),
            None => self.listen(prefix, None).with_first_gap(),
        };
        let place = place.to_owned();
        Ok(Worker { listener, place })
    }
}
