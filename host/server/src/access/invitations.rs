//! Invitations: each lets one node join a cluster with certificates of its own.

use rkv_auth::{AuthError, Claim, Invitation, Kind};
use rkv_net::authority::fingerprint;
use rkv_raft::{ClientCommand, Consensus, ProposeError};
use rkv_types::{InstanceId, NodeId, clock};

use super::{Access, AccessError, digest, new_secret};

/// How long an invitation of a node is valid, in ms.
const INVITATION_MS: u64 = 30 * 60 * 1_000;

/// The node that uses an invitation. Older ones do not tell.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Joiner {
    pub(crate) id: NodeId,
    pub(crate) instance: InstanceId,
}

impl Access {
    /// Invites a node. Returns a secret, and when it ends.
    pub(crate) async fn invite(&self, client: ClientCommand) -> Result<(String, u64), AccessError> {
        let (secret, invitation) = new_invitation()?;
        let expires_ms = invitation.expires_ms;
        self.change(Kind::Invite(invitation), client).await?;
        Ok((secret, expires_ms))
    }

    /// Whether a node may come that has no certificate yet.
    pub(crate) fn expects_node(&self) -> bool {
        let auth = self.auth();
        auth.invitations
            .values()
            .any(|expires_ms| *expires_ms > clock::now_ms())
    }

    /// Uses an invitation up, unless the node could not join anyway. The same node may use it again until it is a member,
    /// as the answer can get lost.
    pub(crate) async fn use_invitation(
        &self,
        secret: &str,
        joiner: Option<Joiner>,
        client: ClientCommand,
    ) -> Result<(), AccessError> {
        let digest = digest(secret);
        // No digest has a space, so no secret stands for this.
        let claimed = joiner.map(|it| format!("{digest} {} {}", it.id, it.instance));
        // Another node may have made it a moment ago.
        let auth = self.current().await;
        let is_valid = |key: &String| auth.invitations.get(key) > Some(&clock::now_ms());
        if !claimed.iter().chain([&digest]).any(is_valid) {
            return Err(AuthError::UnknownInvitation.into());
        }
        let node = &self.consensus.node;
        if let Some(Joiner { id, .. }) = joiner
            && (node.is_retired(id) || node.view().membership().get_node(&id).is_some())
        {
            return Err(ProposeError::Rejected(format!(
                "node {id} is or was a member: start this one with a new --id and an empty --data-dir. The invitation \
                 is not used up by this attempt"
            )).into());
        }
        let change = match claimed.filter(|_| self.has_lifetimes()) {
            Some(claimed) => Kind::ClaimInvitation(Claim { digest, claimed }),
            None => Kind::EndInvitation(digest),
        };
        self.change(change, client).await
    }
}

/// Invites a node into a cluster with certificates of its own. Returns the text for `rkvd --join`, unless that fails.
pub async fn invite(consensus: &Consensus) -> Option<String> {
    let (secret, new) = new_invitation().ok()?;
    let invite = Kind::Invite(new);
    consensus.node.change_authorities(invite).await.ok()?;
    invitation(consensus, &secret)
}

/// A secret for one node, and what the state knows of it.
fn new_invitation() -> Result<(String, Invitation), ProposeError> {
    let secret = new_secret::<32>()?;
    let now_ms = clock::now_ms();
    let invitation = Invitation {
        digest: digest(&secret),
        expires_ms: now_ms + INVITATION_MS,
        now_ms,
    };
    Ok((secret, invitation))
}

/// The text for `rkvd --join`, with the secret of an invitation.
pub(crate) fn invitation(consensus: &Consensus, secret: &str) -> Option<String> {
    let auth = consensus.auth();
    let fingerprint = fingerprint(&auth.authorities.as_ref()?.clients.certificate)?;
    let addr = &consensus.node.local.http_addr;
    Some(format!("{addr}/{fingerprint}/{secret}"))
}
