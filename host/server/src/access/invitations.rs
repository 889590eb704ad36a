//! Invitations. Each lets one node join a cluster that has its own certificate authorities.

use rkv_auth::{AuthError, Claim, Invitation, Kind};
use rkv_net::authority::fingerprint;
use rkv_raft::{ClientCommand, Consensus, ProposeError};
use rkv_types::{InstanceId, NodeId, clock};

use super::{Access, AccessError, digest, new_secret};

/// How long an invitation of a node is valid, in ms.
const INVITATION_MS: u64 = 30 * 60 * 1_000;

/// The node that uses an invitation.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Joiner {
    pub(crate) id: NodeId,
    pub(crate) instance: InstanceId,
}

impl Access {
    /// Creates an invitation. Returns its secret and its expiry time in ms since 1970.
    pub(crate) async fn invite(&self, client: ClientCommand) -> Result<(String, u64), AccessError> {
        let (secret, invitation) = new_invitation()?;
        let expires_ms = invitation.expires_ms;
        self.change(Kind::Invite(invitation), client).await?;
        Ok((secret, expires_ms))
    }

    /// Whether an invitation is open, so that a node without a certificate may connect.
    pub(crate) fn expects_node(&self) -> bool {
        let auth = self.auth();
        auth.invitations
            .values()
            .any(|expires_ms| *expires_ms > clock::now_ms())
    }

    /// Consumes an invitation, unless the node could not join anyway. The same node may reuse it until the node is a
    /// member, because the response can get lost.
    pub(crate) async fn use_invitation(
        &self,
        secret: &str,
        Joiner { id, instance }: Joiner,
        client: ClientCommand,
    ) -> Result<(), AccessError> {
        let digest = digest(secret);
        // A digest never contains a space, so no secret can hash to this key.
        let claimed = format!("{digest} {id} {instance}");
        // Catch up first: another node may have just created the invitation.
        let auth = self.current().await;
        let is_valid = |key: &String| auth.invitations.get(key) > Some(&clock::now_ms());
        if !is_valid(&claimed) && !is_valid(&digest) {
            return Err(AuthError::UnknownInvitation.into());
        }
        let node = &self.consensus.node;
        if node.is_retired(id) || node.view().membership().get_node(&id).is_some() {
            return Err(ProposeError::Rejected(format!(
                "node {id} is or was a member: start this one with a new --id and an empty --data-dir. The invitation \
                 is not used up by this attempt"
            )).into());
        }
        let change = Kind::ClaimInvitation(Claim { digest, claimed });
        self.change(change, client).await
    }
}

/// Creates an invitation and returns the argument for `rkvd --join`. `None` on failure.
pub async fn invite(consensus: &Consensus) -> Option<String> {
    let (secret, new) = new_invitation().ok()?;
    let invite = Kind::Invite(new);
    consensus.node.change_authorities(invite).await.ok()?;
    invitation(consensus, &secret)
}

/// A new secret, and the invitation that stores its digest.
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

/// Formats the argument for `rkvd --join` from an invitation's secret.
pub(crate) fn invitation(consensus: &Consensus, secret: &str) -> Option<String> {
    let auth = consensus.auth();
    let fingerprint = fingerprint(&auth.authorities.as_ref()?.clients.certificate)?;
    let addr = &consensus.node.local.http_addr;
    Some(format!("{addr}/{fingerprint}/{secret}"))
}
