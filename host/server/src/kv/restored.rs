//! Makes the revision jump after a restore or a recovery.
//!
//! The store skips the lost revisions at its next command. Until then, it would accept a watch from a lost revision, and the
//! watcher would keep values that no longer exist. So the node sends a command without waiting for a client.

use std::time::Duration;

use rkv_kv_api::snapshot::revision_after_loss;
use rkv_kv_api::{Command, Message, PROTOCOL, StatusQuery, command, query};

use super::{Error, Service};
use crate::machines::Consistency;
use rkv_raft::ClientCommand;
use rkv_types::LogIndex;

/// The pause between two looks at the state machine.
const INTERVAL: Duration = Duration::from_millis(200);

impl Service {
    /// Runs for as long as the node does.
    pub(super) async fn follow_restores(self) {
        let mut handled = 0;
        loop {
            let view = self.consensus.main.handle.view();
            // A rollback or a reset sets both indexes.
            let restored_at = view.set_back_at;
            if restored_at > view.state_since.max(handled) && view.speaks(PROTOCOL) == Some(true) {
                match self.skip_lost_revisions(restored_at).await {
                    Ok(()) => handled = restored_at,
                    Err(error) => tracing::debug!(%error, "the revision has not jumped yet"),
                }
            }
            drop(view);
            tokio::time::sleep(INTERVAL).await;
        }
    }

    async fn skip_lost_revisions(&self, restored_at: LogIndex) -> Result<(), Error> {
        let status = query::Kind::Status(StatusQuery {}).into();
        let (revision, _) = self.ask_unguarded(status, Consistency::Stale).await?;
        let revision = revision.cast_unsigned();
        if revision < revision_after_loss(revision, restored_at) {
            let nothing = Command::from(command::Kind::Txn(Default::default()));
            let command = ClientCommand {
                is_small: true,
                bytes: nothing.encode_to_vec().into(),
                protocol: Some(PROTOCOL.to_owned()),
                auth_revision: self.consensus.auth().checked_revision(),
                ..ClientCommand::default()
            };
            self.write(command).await?;
        }
        Ok(())
    }
}
