//! The forward lane on the leader's side.

use std::io;

use futures::StreamExt;
use tokio::io::{AsyncRead, AsyncWrite};

use rkv_types::MachineName;

use crate::base::{ClientCommand, ProposeError};
use crate::consensus::Consensus;
use crate::peers::forward::ForwardedOutcome;
use crate::peers::frame::{self, Connection, decode_message};

/// Proposes the commands of a connection, one after the other, and answers with their outcomes.
pub(super) async fn serve_forwards<S>(
    mut connection: Connection<S>,
    consensus: &Consensus,
) -> io::Result<()>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    while let Some(frame) = connection.next().await {
        let command: ClientCommand = decode_message(frame?)?;
        let proposed = async {
            let name = command.machine.as_deref().map(str::parse).transpose();
            let machine = name
                .ok()
                .and_then(|name| consensus.machine(&name.unwrap_or_else(MachineName::main)));
            match machine {
                Some(machine) => machine.commands.propose_here(&command).await,
                None => Err(ProposeError::Rejected(
                    "there is no such state machine".to_owned(),
                )),
            }
        };
        let outcome = tokio::select! {
            outcome = proposed => outcome,
            // The follower has closed the connection, because its client has stopped waiting.
            _ = connection.next() => return Ok(()),
        };
        frame::send(&mut connection, &ForwardedOutcome(outcome)).await?;
    }
    Ok(())
}
