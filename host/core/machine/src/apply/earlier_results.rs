//! Compares the outcomes of a replay with those that this node has computed before.
//!
//! A replay of a memory machine starts in a new instance. If the module's results depend on memory outside its snapshot, the
//! state then differs from what clients were told. So the crash record has the newest digest, and the state is not used until the
//! replay has reached the same digest.

use rkv_storage::DigestAt;
use rkv_wire::LogId;

use super::Machine;
use crate::cluster::MachineEntry;
use crate::error::MachineError;

impl Machine {
    /// The digest that the machine had at an entry which it has yet to apply again.
    fn awaited_digest(&self) -> Option<DigestAt> {
        let earlier = self.crashes.digest();
        earlier.filter(|earlier| self.meta.applied < Some(earlier.id))
    }

    /// Fails while the state may differ from the one that clients have seen.
    pub(super) fn expect_confirmed(&self) -> Result<(), MachineError> {
        match self.awaited_digest() {
            Some(earlier) => Err(MachineError::Unconfirmed(earlier.id.index)),
            None => Ok(()),
        }
    }

    /// Ends a run at the entry whose digest is to be compared.
    pub(super) fn up_to_awaited_digest<'a>(
        &mut self,
        run: &'a [MachineEntry],
    ) -> &'a [MachineEntry] {
        let Some(earlier) = self.awaited_digest() else {
            return run;
        };
        if run.iter().any(|entry| self.is_left_out(entry.index())) {
            // An operator may have skipped an entry that had an outcome.
            self.crashes.forget_digest();
            return run;
        }
        let last = run.iter().position(|entry| entry.id == earlier.id);
        last.map_or(run, |last| &run[..=last])
    }

    /// Records that the entries up to `last` are applied. `used_memory` is whether they have called a memory machine.
    pub(super) fn end_run(&mut self, last: LogId, used_memory: bool) -> Result<(), MachineError> {
        let digest = self.meta.digest;
        let earlier = self.crashes.digest().filter(|earlier| earlier.id == last);
        if used_memory {
            self.crashes.done_with(DigestAt { id: last, digest });
        } else {
            self.crashes.done(last.index + 1);
        }
        match earlier {
            Some(earlier) if earlier.digest != digest => Err(MachineError::Changed(last.index)),
            _ => Ok(()),
        }
    }
}
