//! The one reader of the log: the steps of a state machine after its part of a snapshot, as it got them the first time.

use rkv_types::LogIndex;
use rkv_wire::LogId;

use super::{Contents, Shelf, TailReader};
use crate::cluster::{ClusterState, Router, Step};
use crate::error::FsmError;

/// The steps of a state machine up to an entry. A clone continues at the same place.
#[derive(Debug, Clone)]
pub(crate) struct Script {
    shelf: Shelf,
    since: LogIndex,
    /// The first entry that is not read.
    end: LogIndex,
    tail: Option<TailReader>,
    /// The cluster after the last entry that was read.
    router: Router,
    /// Steps that were given back.
    unread: Vec<Step>,
    /// The last entry that is left out.
    after: Option<LogIndex>,
}

impl Script {
    /// For the machine that was added at `since`, from its part of `base`, or from the beginning of the log.
    pub(crate) fn open(
        shelf: &Shelf,
        since: LogIndex,
        base: Option<&Contents>,
        end: LogIndex,
    ) -> Result<Self, FsmError> {
        let cluster = base.map_or_else(|| Ok(ClusterState::default()), Contents::cluster)?;
        Ok(Self {
            shelf: shelf.clone(),
            since,
            end,
            tail: base.map(|base| base.tail(since)),
            router: shelf.router(cluster),
            unread: Vec::new(),
            after: None,
        })
    }

    /// Leaves out the steps up to an entry.
    #[must_use]
    pub(crate) fn after(mut self, entry: Option<LogId>) -> Self {
        self.after = entry.map(|id| id.index);
        self
    }

    /// The log version of the cluster, as far as it has read.
    pub(crate) fn log_version(&self) -> u32 {
        self.router.cluster.log_version
    }

    /// The next steps, at least one. `None` at the end.
    pub(crate) fn next(&mut self) -> Result<Option<Vec<Step>>, FsmError> {
        let mut steps = std::mem::take(&mut self.unread);
        while steps.is_empty() {
            let next = self.router.cluster.applied.map_or(0, |id| id.index + 1);
            match &mut self.tail {
                Some(tail) => {
                    steps = tail.next()?;
                    steps.retain(|step| step.index() < self.end);
                    self.tail.take_if(|_| steps.is_empty());
                }
                None if next < self.end => steps = self.read(next)?,
                None => return Ok(None),
            }
            steps.retain(|step| Some(step.index()) > self.after);
        }
        Ok(Some(steps))
    }

    /// Makes the rest of the last steps the next ones.
    pub(crate) fn give_back(&mut self, steps: Vec<Step>) {
        self.unread = steps;
    }

    fn read(&mut self, next: LogIndex) -> Result<Vec<Step>, FsmError> {
        let stores = &self.shelf.stores;
        let entries = stores.log.read_blocking(next, self.end)?;
        if entries
            .first()
            .is_none_or(|first| first.log_id.index != next)
        {
            return Err(FsmError::MissingEntry(next));
        }
        let mut steps = Vec::new();
        for entry in entries {
            let index = entry.log_id.index;
            let routed = self.router.route(entry)?;
            if let Some(module) = &routed.upload {
                stores.registry.store(module, index)?;
            }
            match routed.addressee() {
                Some(since) if since == self.since => steps.push(routed.into_step()),
                _ => steps.extend(routed.step_of(self.since)),
            }
        }
        Ok(steps)
    }
}
