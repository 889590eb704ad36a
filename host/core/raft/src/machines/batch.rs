//! Batches: commands that travel to the leader together, and enter the log in their order.
//!
//! Each command gets an entry of its own, so neither the log nor a machine knows of batches. To [`Commands::propose`] and
//! to the forward lane, a batch is one command, whose response has the outcomes of all its commands.

use bytes::Bytes;
use rkv_wire::versions::BATCH_LOG;
use rkv_wire::{Proposal, Reply};
use tokio::time::{Instant, timeout_at};

use super::admission::Class;
use super::commands::{Admitted, Commands, entry, expect_usable};
use super::slices::FEW_COMMANDS;
use crate::base::{ClientCommand, ProposeError};
use crate::peers::forward::Outcome;
use crate::peers::{pack, unpack};

/// A batch ends once its responses have this many bytes.
const MAX_RESPONSE_BYTES: usize = 30 << 20;

/// A batch on the leader.
struct Batch<'a> {
    commands: &'a [ClientCommand],
    /// Of the first commands.
    outcomes: Vec<Outcome>,
    response_bytes: usize,
    /// No further command is proposed after this time, because its outcome would probably be unknown.
    last_start: Instant,
    /// Earlier than the timeout of a forwarding node, which would lose the outcomes that are known.
    until: Instant,
    /// Whether room is short, so that each command is admitted by itself: a delete may pass where a put does not.
    is_one_by_one: bool,
}

impl<'a> Batch<'a> {
    fn new(carrier: &'a ClientCommand) -> Self {
        let (now, timeout) = (Instant::now(), carrier.timeout());
        Self {
            commands: &carrier.batch,
            outcomes: Vec::with_capacity(carrier.batch.len()),
            response_bytes: 0,
            last_start: now + timeout * 7 / 10,
            until: now + timeout * 9 / 10,
            is_one_by_one: false,
        }
    }

    fn rest(&self) -> &'a [ClientCommand] {
        &self.commands[self.outcomes.len()..]
    }

    /// The next command, with the time that is left.
    fn next(&self) -> ClientCommand {
        let mut next = self.rest()[0].clone();
        next.set_timeout(self.until - Instant::now());
        next
    }

    fn push(&mut self, outcome: Outcome) {
        self.response_bytes += outcome.as_ref().map_or(0, Bytes::len);
        self.outcomes.push(match outcome {
            // A client cannot follow a redirect for one command of a batch.
            Err(ProposeError::NotLeader { .. }) => Err(ProposeError::Unsent),
            outcome => outcome,
        });
    }

    fn may_continue(&self) -> bool {
        // The client will repeat such a command, which no later one may overtake.
        let has_broken_off = matches!(
            self.outcomes.last(),
            Some(Err(ProposeError::Unknown(_)
                | ProposeError::Unsent
                | ProposeError::NoLeader
                | ProposeError::NoQuorum
                | ProposeError::Overloaded { .. }
                | ProposeError::TooManyKeys
                | ProposeError::Loading
                | ProposeError::Quarantined(_)))
        );
        let is_over = self.response_bytes > MAX_RESPONSE_BYTES || Instant::now() >= self.last_start;
        !self.rest().is_empty() && !has_broken_off && !is_over
    }
}

impl Commands {
    /// Fails during an upgrade, when the leader may not understand a batch.
    pub fn expect_batches(&self) -> Result<(), ProposeError> {
        self.node.expect_log_version(BATCH_LOG)
    }

    /// Proposes the commands of one caller, and returns an outcome for each. Those that are applied, are applied in this order.
    pub async fn propose_all(
        &self,
        mut commands: Vec<ClientCommand>,
    ) -> Vec<Result<Bytes, ProposeError>> {
        let count = commands.len();
        let Some(oldest) = commands.iter().map(|command| command.auth_revision).min() else {
            return Vec::new();
        };
        // A change of rights then rejects a command only together with all later ones, so repeating them keeps the order.
        for command in &mut commands {
            command.auth_revision = oldest;
        }
        let carrier = ClientCommand {
            timeout_ms: commands[0].timeout_ms,
            batch: commands,
            ..ClientCommand::default()
        };
        let proposed = async {
            self.expect_batches()?;
            let outcomes = unpack(self.propose(carrier).await?);
            let unreadable = || ProposeError::Unknown("the leader's answer is unreadable".into());
            (outcomes.filter(|outcomes| outcomes.len() == count)).ok_or_else(unreadable)
        };
        (proposed.await).unwrap_or_else(|error| vec![Err(error); count])
    }

    /// Proposes a batch if this node leads. An error means that no command was proposed.
    pub(super) async fn propose_batch_here(&self, carrier: &ClientCommand) -> Outcome {
        let (mut batch, mut end) = (Batch::new(carrier), ProposeError::Unsent);
        while batch.may_continue() {
            match self.propose_slice(&mut batch).await {
                Ok(()) => {}
                Err(error) if batch.outcomes.is_empty() => return Err(error),
                Err(error) => {
                    end = error;
                    break;
                }
            }
        }
        while !batch.rest().is_empty() {
            batch.push(Err(end.clone()));
        }
        Ok(pack(batch.outcomes))
    }

    /// Proposes the next commands, and waits until they are applied. An error means that none was proposed.
    async fn propose_slice(&self, batch: &mut Batch<'_>) -> Result<(), ProposeError> {
        let (next, rest) = (batch.next(), batch.rest());
        self.expect_ready(&next).await?;
        if batch.is_one_by_one {
            batch.push(self.propose_one(&next).await);
            return Ok(());
        }
        let (count, room) = if batch.commands.len() <= FEW_COMMANDS {
            (rest.len(), None)
        } else {
            let entered = self.slices.enter(&next.caller, rest.len());
            let entered = timeout_at(batch.last_start, entered).await;
            entered.map_err(|_| ProposeError::Unsent)?
        };
        let slice = &rest[..count];
        let Some(admitted) = self.admit_all(slice, batch.until).await else {
            batch.is_one_by_one = true;
            return Ok(());
        };
        let (mut entries, mut disk_limits) = (Vec::with_capacity(count), Vec::with_capacity(count));
        for alike in slice.chunk_by(|left, right| Class::of(left) == Class::of(right)) {
            let empty = self.empty_entry(Class::of(&alike[0]));
            for command in alike {
                let proposal = Proposal::Command(entry(command, &empty));
                entries.push(self.handle.addressed(proposal).into());
                disk_limits.push(empty.disk_room.filter(|_| empty.limits_growth));
            }
        }
        let (before, weight) = (self.handle.work_done(), count.min(FEW_COMMANDS));
        let replies = self.node.write_all(entries, weight, batch.until).await?;
        drop(admitted);
        let after = self.handle.work_done();
        let fuel = after.fuel.saturating_sub(before.fuel);
        self.slices.record(fuel, after.commands - before.commands);
        let mut traps = 0;
        for (reply, disk_limit) in replies.into_iter().zip(disk_limits) {
            traps += u32::from(matches!(reply, Ok((_, Reply::Trapped(_)))));
            batch.push(reply.and_then(|(index, reply)| self.outcome_of(index, reply, disk_limit)));
        }
        if traps > 0 {
            drop(room);
            self.throttle_traps(traps, batch.until - Instant::now())
                .await;
        }
        Ok(())
    }

    /// Admits commands together. `None` if any of them may be refused, or if flushes are limited, which count each command.
    async fn admit_all(&self, slice: &[ClientCommand], until: Instant) -> Option<Admitted<'_>> {
        let bytes = slice.iter().map(ClientCommand::size).sum();
        let check = |view: &_| (slice.iter()).try_for_each(|command| expect_usable(view, command));
        let admitted = self.admit(Class::of_all(slice), bytes, until - Instant::now(), check);
        admitted.await.ok().filter(|(_, counted)| counted.is_none())
    }
}
