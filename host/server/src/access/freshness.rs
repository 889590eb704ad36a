//! Guards checks of rights against stale state: this node may be behind the log, and rights may change while a command
//! is in flight.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use rkv_auth::{Auth, Kind};
use rkv_raft::{ClientCommand, Commands, Consensus, ProposeError};

use super::Refused;

/// How long a node tries to catch up with changes to users. After that it uses the rights that it knows, so that a
/// cluster without a leader can still be repaired.
const CATCH_UP: Duration = Duration::from_secs(2);

/// Users, roles and tokens including all acknowledged changes, or the local state if catching up times out.
pub(crate) async fn current(consensus: &Consensus) -> Arc<Auth> {
    catch_up(consensus).await;
    consensus.auth()
}

/// Returns whether this node caught up in time.
pub(crate) async fn catch_up(consensus: &Consensus) -> bool {
    // Boxed to keep the future of the common path small.
    let caught_up = Box::pin(tokio::time::timeout(CATCH_UP, consensus.catch_up())).await;
    matches!(caught_up, Ok(Ok(())))
}

/// Runs a check. If it fails, catches up and runs it again, because the user, token or right may be new.
pub(crate) async fn confirmed<T>(
    consensus: &Consensus,
    check: impl Fn(Arc<Auth>) -> Result<T, Refused>,
) -> Result<T, Refused> {
    match check(consensus.auth()) {
        Ok(allowed) => Ok(allowed),
        Err(_) => afresh(consensus, check).await,
    }
}

/// Tries to catch up, then runs a check. If catching up fails, a denial becomes [`Refused::Behind`], so that the client
/// tries another node. [`Refused::Unknown`] is kept, so that clients log in again with their passwords.
pub(super) async fn afresh<T>(
    consensus: &Consensus,
    check: impl Fn(Arc<Auth>) -> Result<T, Refused>,
) -> Result<T, Refused> {
    let is_current = catch_up(consensus).await;
    check(consensus.auth()).map_err(|refused| match refused {
        Refused::Denied | Refused::Closed | Refused::Revoked if !is_current => Refused::Behind,
        refused => refused,
    })
}

/// Proposes the command that `checked` returns, which carries the auth revision at which it was authorized. If rights
/// changed since then, the log rejects the command, and it is checked and proposed again.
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

/// Proposes a change that this node makes by itself, for no caller.
pub(super) async fn propose_own(consensus: &Consensus, kind: Kind) -> Result<Bytes, ProposeError> {
    let command = ClientCommand {
        change: Some(Box::new(kind.into())),
        auth_revision: consensus.auth().checked_revision(),
        is_small: true,
        ..ClientCommand::default()
    };
    consensus.main.commands.propose(command).await
}
