//! Freezes the states of all machines after the same entry, for a snapshot.

use super::Machines;
use crate::executor::Frozen;
use crate::handle::FsmHandle;
use crate::state::FsmError;

impl Machines {
    /// Freezes the states of all machines after the same entry, the main one first: the last checkpoint that asked for a
    /// snapshot if `is_due` and that was not written yet, or else the present one.
    pub(crate) async fn freeze(&self, is_due: bool) -> Result<Vec<(FsmHandle, Frozen)>, FsmError> {
        let cluster = self.shared.cluster.lock().await;
        if cluster.is_none() {
            // With the lock held, so that it is still alone in the frozen state.
            let frozen = self.main.actor.call(|worker| match is_due {
                true => worker.snapshots.open_due(&mut worker.executor),
                false => worker.snapshots.open_present(&mut worker.executor),
            });
            let frozen = frozen.await.map_err(|error| self.main.blame(error))?;
            return Ok(vec![(self.main.clone(), frozen)]);
        }
        let machines = self.all();
        if is_due {
            drop(cluster);
            if let Some(frozen) = self.freeze_due(&machines).await? {
                return Ok(frozen);
            }
            return Box::pin(self.freeze(false)).await;
        }
        // Passed to all before any later entry.
        let waiting: Vec<_> = machines
            .iter()
            .map(|machine| machine.queue.freeze())
            .collect();
        drop(cluster);
        let mut frozen = Vec::new();
        let mut failure = None;
        for (machine, answer) in machines.into_iter().zip(waiting) {
            match answer.await.unwrap_or(Err(FsmError::Ended)) {
                Ok(state) => frozen.push((machine, state)),
                Err(error) => failure = failure.or(Some(machine.blame(error))),
            }
        }
        match failure {
            None => Ok(frozen),
            Some(error) => {
                release(&frozen).await?;
                Err(error)
            }
        }
    }

    /// The states at the last checkpoint that asked for a snapshot, if all machines still have them.
    async fn freeze_due(
        &self,
        machines: &[FsmHandle],
    ) -> Result<Option<Vec<(FsmHandle, Frozen)>>, FsmError> {
        let Some(index) = *self.main.snapshots_due().borrow() else {
            return Ok(None);
        };
        if self.shared.stores.snapshots.indexes().last() >= Some(&index) {
            return Ok(None);
        }
        let mut frozen = Vec::with_capacity(machines.len());
        for machine in machines {
            machine.wait_applied(index).await;
            let open = machine
                .actor
                .call(|worker| Ok(worker.snapshots.open_due_at(index)));
            match open.await {
                Ok(Some(state)) => frozen.push((machine.clone(), state)),
                unusable => {
                    release(&frozen).await?;
                    return unusable.map(|_| None);
                }
            }
        }
        // One that was removed after the checkpoint would be missing in the file.
        let (_, main) = &frozen[0];
        if main.host.cluster.machines.len() + 1 != frozen.len() {
            release(&frozen).await?;
            return Ok(None);
        }
        Ok(Some(frozen))
    }
}

/// Lets modules free their frozen states. A machine that was removed has none.
pub(crate) async fn release(frozen: &[(FsmHandle, Frozen)]) -> Result<(), FsmError> {
    for (machine, state) in frozen {
        let ticket = state.ticket;
        match machine.actor.call(|worker| worker.close(ticket)).await {
            Ok(()) | Err(FsmError::Ended) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}
