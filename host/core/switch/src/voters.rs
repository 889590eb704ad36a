//! Which voters an activation waits for.
//!
//! A majority must have the module compiled. Any other node finds the module in the log or in a snapshot, and compiles it when
//! it reaches the activation. If it then lacks the state that the activation starts from, it takes the state of a peer.

use std::time::{Duration, Instant};

use rkv_raft::NodeStatus;
use rkv_types::ModuleId;
use rkv_wire::StateSource;

use crate::SwitchError;
use crate::plan::Aim;
use crate::switches::Target;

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
    /// The voter does not have the module yet, or lacks the kept state.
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
    let count = |readiness| voters.iter().filter(|voter| **voter == readiness).count();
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

impl Target<'_> {
    /// Waits until enough voters, including this node, are ready for the activation. Returns the
    /// status of the ready voters.
    pub(crate) async fn voters_ready_for(
        &self,
        aim: &Aim,
        force: bool,
    ) -> Result<Vec<NodeStatus>, SwitchError> {
        let (module, uploaded) = (aim.module, self.node.machines.dispatched());
        let fingerprint = ModuleId(self.handle.registry().fingerprint());
        let has_state = |node: &NodeStatus| {
            let (Some(kept), machine) = (&aim.source, node.machine(self.handle.name())) else {
                return true;
            };
            machine.is_some_and(|machine| {
                machine.digest.is_some_and(|at| at.index >= kept.until)
                    && !machine.missing_states.contains(&kept.until)
            })
        };
        let readiness_of = |node: &NodeStatus| {
            let main = &node.fsm;
            if main.fingerprint != fingerprint {
                Readiness::Unable
            } else if main.ready.contains(&module) {
                if has_state(node) {
                    Readiness::Ready
                } else {
                    Readiness::Behind
                }
            } else if main.failed.contains_key(&module) {
                Readiness::Unable
            } else if main.compiling.contains(&module) || node.applied_index >= uploaded {
                // A voter that has applied the upload may not have begun to compile.
                Readiness::Compiling
            } else {
                Readiness::Behind
            }
        };
        // A quarantined leader keeps no state at a reset, and a missing voter may have the last copy.
        let needs_all =
            aim.state == StateSource::Reset && !force && self.handle.quarantine().is_some();
        let started = Instant::now();
        loop {
            let voters = self.node.view().voters();
            let (mut all, mut ready, mut missing) = (Vec::new(), Vec::new(), Vec::new());
            for node in self.switches.consensus.node.member_statuses().await {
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
            let needs = if needs_all {
                voters.len()
            } else {
                voters.len() / 2 + 1
            };
            match decide(&all, needs, started.elapsed()) {
                Decision::Activate if !missing.contains(&self.node.local.id) => return Ok(ready),
                Decision::Wait => tokio::time::sleep(READY_POLL_INTERVAL).await,
                _ => return Err(SwitchError::NotReady(missing)),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Decision::{Activate, Refuse, Wait};
    use super::Readiness::{Behind, Compiling, Ready, Silent, Unable};
    use super::*;

    #[test]
    fn a_module_is_activated_with_a_ready_majority_unless_a_voter_cannot_run_it() {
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
