//! The past of a memory machine, for running one of its calls again.

use std::io;
use std::path::Path;
use std::sync::Arc;

use super::Memory;
use super::past::Past;
use crate::spool::Spool;
use crate::{Command, Rules, Saved};

/// The last snapshot of a memory machine, and the commands that have not trapped since.
#[derive(Debug, Clone)]
pub struct History(Past);

impl Memory {
    /// The history up to now.
    pub fn history(&self) -> History {
        History(self.shared.past.lock().without_shortcut())
    }
}

impl History {
    /// The snapshot. `None` for an empty state.
    pub fn origin(&self) -> Option<&Saved> {
        self.0.origin.as_ref()
    }

    /// The last command that is known to be part of the snapshot, or 0.
    pub fn covered(&self) -> u64 {
        self.0.covered
    }

    /// The size of the snapshot and the commands.
    pub fn bytes(&self) -> u64 {
        let commands: u64 = self.0.journals().map(|journal| journal.bytes()).sum();
        commands + self.origin().map_or(0, Saved::bytes)
    }

    /// Copies the snapshot, which would otherwise keep the node's whole snapshot file on the disk.
    pub fn detached(mut self, scratch: Option<Arc<Path>>) -> io::Result<Self> {
        if let Some(origin) = &mut self.0.origin {
            let mut spool = Spool::new(scratch);
            for chunk in origin.chunks() {
                spool.push(chunk?.into());
            }
            *origin = Saved::spooled(origin.description().clone(), spool, None);
        }
        Ok(self)
    }

    /// Calls `take` with each run of commands, and the rules that it was applied by.
    pub fn runs<E: From<io::Error>>(
        &self,
        mut take: impl FnMut(&[Command], Rules) -> Result<(), E>,
    ) -> Result<(), E> {
        self.0.journals().try_for_each(|journal| {
            journal.replay(|run, _| {
                take(
                    run.commands,
                    Rules {
                        isolates_draws: run.isolates_draws,
                        ..Rules::NEWEST
                    },
                )
            })
        })
    }
}
