//! How the nodes of a cluster get certificates for each other.
//!
//! The certificate authorities are replicated state, and each node uses them to issue its own
//! certificate. Until all nodes have one, a peer without a certificate is called with the proof for
//! joins, or else without TLS. Then a log entry makes the certificates mandatory, permanently, which
//! closes all other connections.
//!
//! A rotation replaces the authorities in steps. Nodes that are one step apart still accept each other, so a step that
//! changes the signing CA or the trusted CAs waits until every member has taken the previous step.

use std::time::{Duration, Instant};

use futures::future::join_all;
use rkv_auth::{AuthError, Authorities, Kind, Rotation, Stage};
use rkv_net::authority::found_pair;
use rkv_storage::random_secret;
use rkv_types::NodeId;
use rkv_wire::{Proposal, Reply};

use crate::base::{MembershipError, ProposeError};
use crate::node::RaftNode;
use crate::peers::dial::{Protection, dial_with};
use crate::peers::{Lane, Target};

/// How long members that answer may take for a step of a rotation.
const STEP_TIMEOUT: Duration = Duration::from_secs(3);

const POLL_INTERVAL: Duration = Duration::from_millis(50);

impl RaftNode {
    /// Advances the CA rotation to the stage `wanted`, on the leader. Does nothing if the rotation
    /// is already there.
    ///
    /// # Errors
    /// If that is not the next stage, or a member has not reached the present one.
    pub async fn rotate_to(&self, wanted: Stage) -> Result<(), ProposeError> {
        let rejected = |reason: &str| ProposeError::Rejected(reason.to_owned());
        // A node that joins meanwhile would not have been asked.
        let _guard = self
            .begin_change()
            .await
            .map_err(MembershipError::into_proposal)?;
        let present = self.cluster().auth.authorities.clone();
        let (Some(present), Some(cluster)) = (present, self.local.cluster()) else {
            return Err(rejected(&AuthError::NoAuthorities.to_string()));
        };
        let next = match (present.stage(), wanted) {
            (Stage::Steady, Stage::Prepared) => {
                // The new keys are sent only with TLS, so a member without a certificate could never catch up.
                if !present.are_required {
                    let behind = self.members_behind(&present).await;
                    if !behind.is_empty() {
                        return Err(rejected(&format!(
                            "nodes {behind:?} may have no certificate yet, and the new keys are sent only with TLS: \
                             start them, or remove them with `rkv node rm`"
                        )));
                    }
                }
                let next = found_pair(cluster, Some(&present));
                Some(next.map_err(|error| rejected(&error.to_string()))?)
            }
            (Stage::Prepared, Stage::Switched) | (Stage::Switched, Stage::Steady) => {
                let behind = self.members_behind(&present).await;
                if !behind.is_empty() {
                    return Err(rejected(&format!(
                        "nodes {behind:?} do not answer, or have not taken the last step of the rotation. This one could \
                         shut them out: start them, or remove them with `rkv node rm`"
                    )));
                }
                None
            }
            (Stage::Steady, Stage::Switched) => {
                return Err(rejected(
                    "there is no new CA to switch to: `rkv ca prepare` makes one",
                ));
            }
            (Stage::Prepared, Stage::Steady) => {
                return Err(rejected(
                    "the old CA still signs: run `rkv ca switch` first",
                ));
            }
            _ => return Ok(()),
        };
        let after = present.steps;
        self.wait_formed(self.request_timeout).await?;
        if wanted == Stage::Steady {
            // First, because repeating a finished rotation does nothing.
            self.rotate_secret().await?;
        }
        self.change_authorities(Kind::Rotate(Rotation { after, next }))
            .await
    }

    /// Replaces the cluster's secret. It is in the same files as the keys of the CAs, and so leaks with them.
    async fn rotate_secret(&self) -> Result<(), ProposeError> {
        if !self.cluster().can_rotate_secret {
            tracing::warn!(
                "the cluster keeps its secret, because its upgrade is not finished: run `rkv upgrade finish`, and replace the CAs \
                 again"
            );
            return Ok(());
        }
        let secret = random_secret().map_err(|error| ProposeError::Rejected(error.to_string()))?;
        self.propose(Proposal::Secret(secret)).await?;
        tracing::info!("replaced the cluster's secret");
        Ok(())
    }

    /// The members that do not use these authorities yet, or do not answer. Members that answer get
    /// `STEP_TIMEOUT` to catch up.
    pub async fn members_behind(&self, authorities: &Authorities) -> Vec<NodeId> {
        let deadline = Instant::now() + STEP_TIMEOUT;
        loop {
            let view = self.view();
            let asked =
                view.membership()
                    .nodes()
                    .map(async |(id, node)| match *id == self.local.id {
                        true => (*id, Some(self.local.security.lock().steps)),
                        false => (
                            *id,
                            self.peer_status(*id, node).await.ok().map(|it| it.ca_steps),
                        ),
                    });
            let mut behind = join_all(asked).await;
            behind.retain(|(_, steps)| steps.flatten() < Some(authorities.steps));
            if behind.iter().all(|(_, answer)| answer.is_none()) || Instant::now() >= deadline {
                return behind.into_iter().map(|(id, _)| id).collect();
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Proposes a change of the authorities, on the leader.
    ///
    /// # Errors
    /// If the members cannot apply it, or the change is refused.
    pub async fn change_authorities(&self, kind: Kind) -> Result<(), ProposeError> {
        match self.propose(Proposal::Auth(kind.into())).await? {
            Reply::Done => Ok(()),
            Reply::Refused(failure) => Err(ProposeError::Refused(failure, Default::default())),
            _ => Err(ProposeError::Unknown("the reply was lost".to_owned())),
        }
    }

    /// Whether this node has a secret or a certificate for joins, and so uses TLS before the cluster has its CAs.
    pub fn has_join_proof(&self) -> bool {
        self.local.tls.join().is_some()
    }

    /// Whether the cluster has other members than this node.
    pub fn has_peers(&self) -> bool {
        let view = self.view();
        view.membership()
            .nodes()
            .any(|(id, _)| *id != self.local.id)
    }

    /// The reason for each other member that does not answer with a certificate of this cluster.
    pub async fn members_without_certificates(&self) -> Vec<String> {
        self.members_without(Protection::Cluster).await
    }

    /// If this node has a proof for joins, the reason for each other member that does not answer with such a proof.
    pub async fn members_without_join_proof(&self) -> Vec<String> {
        match self.local.tls.join() {
            Some(_) => self.members_without(Protection::Join).await,
            None => Vec::new(),
        }
    }

    async fn members_without(&self, protection: Protection) -> Vec<String> {
        let view = self.view();
        let members = view.membership().nodes();
        // A member that has not started gets the authorities when it joins.
        let others = members.filter(|(id, node)| **id != self.local.id && !node.is_unstarted());
        let failures = others.map(async |(id, node)| {
            let target = Target::of(*id, node);
            let dialled = dial_with(&self.local, &target, Lane::Control, protection).await;
            dialled.err().map(|error| format!("node {id}: {error}"))
        });
        join_all(failures).await.into_iter().flatten().collect()
    }
}
