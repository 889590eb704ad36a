//! Which voters an activation waits for.
//!
//! A majority must have the module compiled. Any other node finds the module in the log or in a snapshot, and compiles it when
//! it reaches the activation. If it then lacks the state that the activation starts from, it takes the state of a peer.

use std::time::{Duration, Instant};

use rkv_raft::NodeStatus;
use rkv_types::{LogIndex, ModuleId, NodeId};

use crate::{ActivateRequest, Activations, Conflict, StartWith, SwitchError};

/// How long an activation waits for voters that answer but are behind.
pub(crate) const READY_TIMEOUT: Duration = Duration::from_secs(2);

/// How long an activation waits for voters that are still compiling the module. A Python module
/// takes 20 s on a fast processor.
const COMPILE_TIMEOUT: Duration = Duration::from_secs(120);

pub(crate) const READY_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Whether a voter is ready for an activation, or why not.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Readiness {
    Ready,
    Compiling,
    /// The voter does not have the module yet, or lacks the rollback state.
    Behind,
    Silent,
    /// The voter has another engine, or cannot compile the module. No repair would help it after
    /// the activation.
    Unable,
}

#[derive(Debug, PartialEq, Eq)]
enum Decision {
    Activate,
    Wait,
    Refuse,
}

/// Decides about an activation that `needs` this many ready voters, and has `waited` for them.
fn decide(voters: &[Readiness], needs: usize, waited: Duration) -> Decision {
    let count = |readiness| voters.iter().filter(|it| **it == readiness).count();
    if count(Readiness::Unable) > 0 || voters.len() - count(Readiness::Silent) < needs {
        Decision::Refuse
    } else if count(Readiness::Compiling) > 0 && waited < COMPILE_TIMEOUT
        || count(Readiness::Behind) > 0 && waited < READY_TIMEOUT
    {
        Decision::Wait
    } else if count(Readiness::Ready) >= needs {
        Decision::Activate
    } else {
        Decision::Refuse
    }
}

impl Activations {
    /// Waits until enough voters, including this node, are ready for the activation. Returns the
    /// status of the ready voters.
    pub(crate) async fn voters_ready_for(
        &self,
        request: &ActivateRequest,
        fingerprint: [u8; 32],
    ) -> Result<Vec<NodeStatus>, SwitchError> {
        let previous = match request.start {
            StartWith::Previous => Some(self.previous_until()?),
            _ => None,
        };
        let (module, uploaded) = (request.module, self.node.machines.dispatched());
        let readiness_of = |node: &NodeStatus| {
            let (main, machine) = (&node.fsm, node.machine(self.handle.name()));
            let has_state = previous.is_none() || machine.and_then(|it| it.previous) == previous;
            match main.ready.contains(&module) {
                _ if main.fingerprint != ModuleId(fingerprint) => Readiness::Unable,
                true if has_state => Readiness::Ready,
                true => Readiness::Behind,
                false if main.failed.contains_key(&module) => Readiness::Unable,
                // A voter that has applied the upload may not have begun to compile.
                false if main.compiling.contains(&module) || node.applied_index >= uploaded => {
                    Readiness::Compiling
                }
                false => Readiness::Behind,
            }
        };
        let started = Instant::now();
        loop {
            let voters = self.node.view().voters();
            let (mut all, mut ready, mut missing) = (Vec::new(), Vec::new(), Vec::new());
            for node in self.status.cluster().await {
                if !voters.contains(&node.id) {
                    continue;
                }
                let readiness = node.stats.as_ref().map_or(Readiness::Silent, readiness_of);
                all.push(readiness);
                match readiness {
                    Readiness::Ready => ready.extend(node.stats),
                    _ => missing.push(node.id),
                }
            }
            let needs = match self.needs_every_voter(request) {
                true => voters.len(),
                false => voters.len() / 2 + 1,
            };
            match decide(&all, needs, started.elapsed()) {
                Decision::Activate if !missing.contains(&self.node.local.id) => return Ok(ready),
                Decision::Wait => tokio::time::sleep(READY_POLL_INTERVAL).await,
                _ => return Err(SwitchError::NotReady(missing)),
            }
        }
    }

    fn needs_every_voter(&self, request: &ActivateRequest) -> bool {
        match request.start {
            // A quarantined leader keeps no rollback state, and a missing voter may have the last
            // copy of the state.
            StartWith::Nothing => !request.force && self.handle.quarantine().is_some(),
            StartWith::State | StartWith::First | StartWith::Previous | StartWith::Snapshot => {
                false
            }
        }
    }

    /// A warning about the voters that an activation has not waited for.
    pub(crate) fn warning_of_missing(&self, ready: &[NodeStatus]) -> Option<String> {
        let mut missing: Vec<NodeId> = self.node.view().voters();
        missing.retain(|id| ready.iter().all(|node| node.id != *id));
        (!missing.is_empty()).then(|| {
            format!(
                "nodes {missing:?} are down or behind, and switch to the module when they catch up. It is not known whether \
                 they can run it within these limits: check `rkv status` when they are back"
            )
        })
    }

    fn previous_until(&self) -> Result<LogIndex, SwitchError> {
        let previous = self
            .handle
            .view()
            .previous
            .clone()
            .ok_or(Conflict::NoRollbackState)?;
        Ok(previous.until)
    }
}

#[cfg(test)]
mod tests {
    use super::Decision::{Activate, Refuse, Wait};
    use super::Readiness::{Behind, Compiling, Ready, Silent, Unable};
    use super::*;

    #[test]
    fn a_majority_suffices_unless_a_voter_cannot_run_the_module() {
        let at_once = Duration::ZERO;
        for (voters, needs, waited, expected) in [
            ([Ready, Ready, Silent], 2, at_once, Activate),
            ([Ready, Ready, Silent], 3, at_once, Refuse),
            ([Compiling, Silent, Silent], 2, at_once, Refuse),
            ([Ready, Ready, Unable], 2, at_once, Refuse),
            ([Ready, Compiling, Silent], 2, READY_TIMEOUT, Wait),
            ([Ready, Compiling, Silent], 2, COMPILE_TIMEOUT, Refuse),
            ([Ready, Ready, Compiling], 2, READY_TIMEOUT, Wait),
            ([Ready, Ready, Compiling], 2, COMPILE_TIMEOUT, Activate),
            ([Ready, Ready, Behind], 2, at_once, Wait),
            ([Ready, Ready, Behind], 2, READY_TIMEOUT, Activate),
            ([Ready, Behind, Behind], 2, READY_TIMEOUT, Refuse),
        ] {
            let decision = decide(&voters, needs, waited);
            assert_eq!(decision, expected, "{voters:?}, {needs}, {waited:?}");
        }
    }
}
