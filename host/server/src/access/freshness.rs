//! When a check of rights counts. This node may be behind, and rights may change while a command is on its way.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use rkv_auth::Auth;
use rkv_raft::{ClientCommand, Commands, Consensus, ProposeError};

use super::Refused;

/// How long a node tries to learn the newest changes of users. After that it decides by those that it knows: a cluster
/// without a leader must remain open to repair.
const CATCH_UP: Duration = Duration::from_secs(2);

/// Users, roles and tokens with all changes that were acknowledged, if this node can learn those in time.
pub(crate) async fn current(consensus: &Consensus) -> Arc<Auth> {
    catch_up(consensus).await;
    consensus.auth()
}

/// Returns whether it has succeeded.
async fn catch_up(consensus: &Consensus) -> bool {
    // Boxed, or every request would have room for this future.
    let caught_up = Box::pin(tokio::time::timeout(CATCH_UP, consensus.catch_up())).await;
    matches!(caught_up, Ok(Ok(())))
}

/// Runs a check. A refusal counts only after this node has caught up: the user, token or right may be new.
pub(crate) async fn confirmed<T>(
    consensus: &Consensus,
    check: impl Fn(Arc<Auth>) -> Result<T, Refused>,
) -> Result<T, Refused> {
    match check(consensus.auth()) {
        Ok(allowed) => Ok(allowed),
        Err(_) => afresh(consensus, check).await,
    }
}

/// Runs a check after this node has tried to catch up. If it could not, it denies nobody a right: another node may know
/// better. Unknown credentials stay unknown, so that clients go on with their passwords.
pub(super) async fn afresh<T>(
    consensus: &Consensus,
    check: impl Fn(Arc<Auth>) -> Result<T, Refused>,
) -> Result<T, Refused> {
    let is_current = catch_up(consensus).await;
    check(consensus.auth()).map_err(|refused| match refused {
        Refused::Denied | Refused::Revoked if !is_current => Refused::Behind,
        refused => refused,
    })
}

/// Proposes the command that `checked` makes, with the revision of rights at which it was checked. The log refuses it if
/// they have changed since, and then it is checked and proposed again.
pub(crate) async fn propose_checked<E, F>(
    consensus: &Consensus,
    commands: &Commands,
    checked: impl Fn() -> F,
) -> Result<Bytes, E>
where
    E: From<ProposeError>,
    F: Future<Output = Result<ClientCommand, E>>,
{
    loop {
        let command = checked().await?;
        match commands.propose(command).await {
            Err(ProposeError::RightsChanged) if catch_up(consensus).await => {}
            proposed => return Ok(proposed?),
        }
    }
}
