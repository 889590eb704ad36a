//! A member with a name tells the leader its addresses, and asks to become a voter.

use std::collections::BTreeSet;

use super::{BEGIN_AGAIN, Complaints, RETRY_PAUSE};
use crate::base::{ChangeError, Declined, MemberChange};
use crate::members::{CHANGE_DEADLINE, Members};
use crate::peers::inquiry::{Inquiry, Response, inquire};

impl Members {
    /// Repeats the request until the membership describes this node, and the node votes or awaits its promotion.
    ///
    /// # Errors
    /// If this node cannot be a member any more. The text says what to do.
    pub async fn announce(&self) -> Result<(), String> {
        let mut complaints = Complaints::default();
        loop {
            match self.announce_once().await {
                Ok(()) => return Ok(()),
                Err(error) if error.kind == Declined::NoMember => {
                    return Err(self.node.local.removal_advice());
                }
                Err(error) => {
                    let mut reason = error.reason;
                    let is_new = self.node.is_forming() || self.node.view().voters().is_empty();
                    if is_new && error.kind == Declined::NoLeader {
                        reason = format!("{reason}: start the other nodes. {BEGIN_AGAIN}");
                    }
                    complaints.log("the leader has not admitted this node yet", &reason);
                }
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    async fn announce_once(&self) -> Result<(), ChangeError> {
        let (local, view) = (&self.node.local, self.node.view());
        let cluster = local.cluster();
        let cluster = cluster.ok_or(Declined::NoMember.because("it has never joined"))?;
        let (id, raft_addr) = (local.id, local.raft_addr.clone());
        if view.leader().is_some() {
            return self
                .request(MemberChange::Announce { id, raft_addr })
                .await
                .map(drop);
        }
        // The leader may not know where this node is, so ask through the others.
        let listed = local.listed.iter().flat_map(|listed| listed.nodes.values());
        let members = view.membership().nodes().map(|(_, node)| &node.raft_addr);
        let others = listed
            .chain(members)
            .filter(|addr| **addr != local.raft_addr);
        let others: BTreeSet<String> = others.cloned().collect();
        let inquiry = Inquiry::Announce {
            cluster,
            id,
            instance: local.instance,
            raft_addr,
        };
        let mut failure = Declined::NoLeader.because("no leader is known to this node");
        for addr in others {
            match inquire(&local.tls, &addr, &inquiry, CHANGE_DEADLINE).await {
                Ok(Response::Announced) => return Ok(()),
                Err(error) if error.kind == Declined::NoMember => return Err(error),
                Err(error) if error.kind != Declined::Unknown => failure = error,
                _ => {}
            }
            if self.node.view().leader().is_some() {
                break;
            }
        }
        Err(failure)
    }
}
