//! The forward lane on the leader's side.

use std::io;

use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};

use rkv_types::MachineName;

use crate::base::{ClientCommand, ProposeError};
use crate::consensus::Consensus;
use crate::peers::forward::{
    ForwardedOutcome, MAX_SHARING, MAX_SHARING_BYTES, Outcome, PART, write_with_id,
};
use crate::peers::frame::{Connection, WRITE_BATCH_BYTES, decode_message, flush_or_read};
use crate::peers::message::Envelope;

/// The most commands of one connection that run at once. This is twice the follower's limit, because the
/// follower gives a command up a moment before the leader does.
const MAX_RUNNING: usize = 2 * MAX_SHARING;

/// The most bytes of these commands.
const MAX_RUNNING_BYTES: usize = MAX_RUNNING * MAX_SHARING_BYTES;

/// The size of the parts of the response to a batch, which can exceed a frame.
const PART_BYTES: usize = 1 << 20;

/// Proposes the commands of a connection and answers with their outcomes.
pub(super) async fn serve_forwards(
    connection: Connection,
    consensus: &Consensus,
) -> io::Result<()> {
    run_commands(connection, |command| propose(command, consensus)).await
}

async fn propose(command: ClientCommand, consensus: &Consensus) -> Outcome {
    let name = command.machine.as_deref().map(str::parse).transpose();
    let machine = name
        .ok()
        .and_then(|name| consensus.machine(&name.unwrap_or_else(MachineName::main)));
    let Some(machine) = machine else {
        let reason = "there is no such state machine";
        return Err(ProposeError::Rejected(reason.to_owned()));
    };
    // The waits of a command can add up to more than its timeout, after which the follower no longer counts the command.
    let timeout = command.timeout();
    let proposed = tokio::time::timeout(timeout, machine.commands.propose_here(&command)).await;
    proposed.unwrap_or_else(|_| {
        let reason = format!("no result within {timeout:?}");
        Err(ProposeError::Unknown(reason))
    })
}

/// Runs the commands concurrently, until the connection fails or the follower closes it.
async fn run_commands<F: Future<Output = Outcome>>(
    mut connection: Connection,
    start: impl Fn(ClientCommand) -> F,
) -> io::Result<()> {
    let mut running = FuturesUnordered::new();
    let mut running_bytes = 0;
    loop {
        let may_read = connection.write_buffer().len() < WRITE_BATCH_BYTES;
        tokio::select! {
            // All commands that have arrived are read before the first one starts, so that they are proposed as one batch.
            biased;
            frame = flush_or_read(&mut connection, may_read) => {
                let Some(frame) = frame? else { continue };
                let bytes = frame.len();
                let request: Envelope<ClientCommand> = decode_message(frame)?;
                let (id, is_batch) = (request.id, !request.message.batch.is_empty());
                if running.len() < MAX_RUNNING && running_bytes + bytes <= MAX_RUNNING_BYTES {
                    running_bytes += bytes;
                    let sent = (id, bytes, is_batch);
                    running.push(start(request.message).map(move |outcome| (sent, outcome)));
                } else {
                    let refusal = ProposeError::Overloaded { limit: MAX_RUNNING };
                    answer(&mut connection, id, Err(refusal))?;
                }
            }
            mut ready = running.next(), if !running.is_empty() => {
                // The outcomes that are ready together share the next flush.
                while let Some(((id, bytes, is_batch), mut outcome)) = ready {
                    running_bytes -= bytes;
                    while is_batch && let Ok(response) = &mut outcome && response.len() > PART_BYTES {
                        answer(&mut connection, id | PART, Ok(response.split_to(PART_BYTES)))?;
                    }
                    answer(&mut connection, id, outcome)?;
                    ready = running.next().now_or_never().flatten();
                }
            }
        }
    }
}

/// Adds an outcome to the write buffer. A response that is too long for a frame fails only its own command.
fn answer(connection: &mut Connection, id: u64, outcome: Outcome) -> io::Result<()> {
    let written = write_with_id(connection, id, ForwardedOutcome(outcome));
    written.or_else(|error| {
        let unknown = ProposeError::Unknown(error.to_string());
        write_with_id(connection, id, ForwardedOutcome(Err(unknown)))
    })
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use futures::SinkExt;

    use super::*;
    use crate::peers::frame::MAX_HANDSHAKE_BYTES;
    use crate::peers::testing::connections;

    async fn execute(command: ClientCommand) -> Outcome {
        match &command.bytes[..] {
            b"stuck" => std::future::pending().await,
            b"long" => Ok(vec![0; MAX_HANDSHAKE_BYTES].into()),
            _ => Ok(command.bytes.clone()),
        }
    }

    /// Sends the commands together, with their positions as ids, and returns the first `count` answers.
    async fn exchange(texts: &[&'static str], count: usize) -> Vec<(u64, Outcome)> {
        let (mut follower, leader) = connections().await;
        for (id, text) in (0..).zip(texts) {
            let command = ClientCommand {
                bytes: Bytes::from_static(text.as_bytes()),
                ..ClientCommand::default()
            };
            write_with_id(&mut follower, id, command).unwrap();
        }
        let answers = async move {
            SinkExt::<Bytes>::flush(&mut follower).await.unwrap();
            let answers = follower.take(count).map(|frame| {
                let answer: Envelope<ForwardedOutcome> = decode_message(frame.unwrap()).unwrap();
                (answer.id, answer.message.0)
            });
            answers.collect::<Vec<_>>().await
        };
        tokio::join!(answers, run_commands(leader, execute)).0
    }

    #[tokio::test]
    async fn a_stuck_command_or_a_long_response_does_not_affect_other_commands() {
        let mut answers = exchange(&["stuck", "long", "a"], 2).await;
        answers.sort_by_key(|(id, _)| *id);
        assert!(matches!(answers[0], (1, Err(ProposeError::Unknown(_)))));
        assert_eq!(answers[1], (2, Ok(Bytes::from_static(b"a"))));
    }

    #[tokio::test]
    async fn a_forwarded_command_beyond_the_concurrency_limit_is_refused_as_overloaded() {
        let answers = exchange(&["stuck"; MAX_RUNNING + 1], 1).await;
        let refusal = ProposeError::Overloaded { limit: MAX_RUNNING };
        assert_eq!(answers, [(MAX_RUNNING as u64, Err(refusal))]);
    }
}
