//! Keeps a backup of a last copy that is in the map of its machine.
//!
//! The map drops such a rollback state by its age or size, which no request announces. A rollback must not wait for a backup,
//! so each node writes the backup in the background, as soon as it has such a state.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use rkv_machine::View;
use rkv_types::MachineName;

use super::Safekeeping;
use crate::base::Endangered;

const INTERVAL: Duration = Duration::from_secs(1);

/// The pause after a failure doubles up to this, because an attempt can cost a whole backup.
const MAX_PAUSE: Duration = Duration::from_secs(3_600);

enum Progress {
    Due { at: Instant, pause: Duration },
    Done,
}

fn expiring(machine: &MachineName, view: &View) -> Option<Endangered> {
    view.previous.as_ref().filter(|it| it.is_in_map)?;
    Endangered::last_copy(machine, view)
}

impl Safekeeping {
    /// Begins the backup at once, if the machine has a last copy that can expire.
    pub fn begin_if_expiring(&self, machine: &MachineName, view: &View) {
        if let Some(state) = expiring(machine, view) {
            // `keep_expiring` repeats the question, and reports a failure.
            let _ = self.poll(&state);
        }
    }

    /// Runs for as long as the node.
    pub(crate) async fn keep_expiring(self) {
        let mut known = BTreeMap::new();
        loop {
            let mut before = std::mem::take(&mut known);
            let cluster = self.backups.node.cluster();
            let machines = cluster.machines.iter();
            for state in machines.filter_map(|(name, it)| expiring(name, &it.view())) {
                let key = (state.machine.clone(), state.index);
                let progress = before.remove(&key).unwrap_or(Progress::Due {
                    at: Instant::now(),
                    pause: INTERVAL,
                });
                known.insert(key, self.advance(&state, progress));
            }
            drop(cluster);
            tokio::time::sleep(INTERVAL).await;
        }
    }

    fn advance(&self, state: &Endangered, progress: Progress) -> Progress {
        let pause = match progress {
            Progress::Due { at, pause } if at <= Instant::now() => pause,
            progress => return progress,
        };
        match self.poll(state) {
            Ok(true) => Progress::Done,
            Ok(false) => progress,
            Err(reason) => {
                let machine = state.machine.as_str();
                tracing::warn!(
                    machine,
                    reason,
                    "cannot keep a backup of a rollback state that expires within a day: save it with `rkv backup`"
                );
                Progress::Due {
                    at: Instant::now() + pause,
                    pause: (pause * 2).min(MAX_PAUSE),
                }
            }
        }
    }
}
