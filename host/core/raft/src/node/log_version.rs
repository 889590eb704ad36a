//! The log version of the cluster: see [`rkv_wire::versions`].

use futures::future::join_all;
use rkv_storage::random_secret;
use rkv_types::NodeId;
use rkv_wire::{Reply, versions};

use super::RaftNode;
use crate::base::{MembershipError, ProposeError};

impl RaftNode {
    /// The log version in use.
    pub fn log_version(&self) -> u32 {
        self.cluster().log_version
    }

    /// Fails unless the cluster has reached the log version `needed`.
    pub fn expect_log_version(&self, needed: u32) -> Result<(), ProposeError> {
        if self.log_version() < needed {
            return Err(ProposeError::UnfinishedUpgrade { needed });
        }
        Ok(())
    }

    /// Raises the log version to the newest that this build knows, and returns the version now in
    /// use.
    pub async fn finish_upgrade(&self) -> Result<u32, ProposeError> {
        self.raise_log_version(versions::newest_log()).await?;
        Ok(self.log_version())
    }

    /// Raises the log version of the cluster, if every member, learners included, can apply its entries.
    pub async fn raise_log_version(&self, version: u32) -> Result<(), ProposeError> {
        // A node that joins meanwhile would not have been asked.
        let _guard = self
            .begin_change()
            .await
            .map_err(MembershipError::into_proposal)?;
        if self.log_version() >= version {
            return Ok(());
        }
        let view = self.view();
        let others = view.membership().nodes();
        let others = others.filter(|(id, _)| **id != self.local.id);
        let unable = join_all(others.map(async |(id, node)| {
            let status = self.peer_status(*id, node).await;
            let is_able = status.is_ok_and(|status| status.newest_log_version >= version);
            (!is_able).then_some(*id)
        }));
        let unable: Vec<NodeId> = unable.await.into_iter().flatten().collect();
        if !unable.is_empty() {
            return Err(ProposeError::Rejected(format!(
                "this needs log version {version}, and nodes {unable:?} do not answer or run an older \
                 rkvd: update them first"
            )));
        }
        let secret = random_secret().map_err(|error| ProposeError::Rejected(error.to_string()))?;
        for raise in versions::raising(self.log_version(), version, secret) {
            let (_, reply) = self.write(raise.into(), self.request_timeout).await?;
            if reply != Reply::Done {
                return Err(ProposeError::Unknown(format!("{reply:?}")));
            }
        }
        tracing::info!(version, "raised the log version of the cluster");
        Ok(())
    }
}
