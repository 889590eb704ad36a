//! Commands of clients for a state machine.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use tokio::sync::{OwnedRwLockWriteGuard, RwLock, RwLockReadGuard};

use super::steady_clock::{self, SteadyClock};
use super::trap_throttle::TrapThrottle;
use crate::base::{ClientCommand, ProposeError};
use crate::node::{InFlight, RaftNode, Shortage};
use crate::peers::{ForwardPool, Forwarder, Target};
use rkv_machine::{MachineHandle, View};
use rkv_types::clock::{self, Time};
use rkv_types::{TrapKind, failpoint};
use rkv_wire::{Command, Proposal, Reply};

/// With the failpoint `quorum-not-awaited`, a command is acknowledged after this long without a commit.
const UNSAFE_TIMEOUT: Duration = Duration::from_millis(5);

/// The pause before a command that found no leader is tried again.
const ELECTION_PAUSE: Duration = Duration::from_millis(50);

/// During a disk shortage, a larger command is refused without testing whether it shrinks the
/// state.
const MAX_TRIAL_BYTES: usize = 4 << 10;

/// A command that cannot grow the state is never refused for lack of room up to this size, so that deletes always work.
const MAX_UNTHROTTLED_BYTES: usize = 1 << 10;

/// Proposes commands for one state machine.
#[derive(Debug, Clone)]
pub struct Commands {
    pub(super) node: Arc<RaftNode>,
    pub(super) handle: MachineHandle,
    forwarder: Arc<Forwarder>,
    clock: Arc<SteadyClock>,
    throttle: Arc<TrapThrottle>,
    /// The last term in which this node, as leader, had applied all earlier entries to the cluster
    /// state.
    ready_term: Arc<AtomicU64>,
    /// Read-locked by each command until it is applied. `pause` takes the write lock.
    gate: Arc<RwLock<()>>,
    /// The last tick that this node has asked for on behalf of a query. Locked while it asks.
    pub(super) last_refresh: Arc<tokio::sync::Mutex<Option<super::ticks::Refresh>>>,
}

impl Commands {
    pub(super) fn new(node: Arc<RaftNode>, handle: MachineHandle, pool: Arc<ForwardPool>) -> Self {
        let forwarder = Arc::new(Forwarder::new(Arc::clone(&node.local), pool));
        Self {
            node,
            handle,
            forwarder,
            clock: Arc::new(SteadyClock::new()),
            throttle: Arc::new(TrapThrottle::new()),
            ready_term: Arc::default(),
            gate: Arc::default(),
            last_refresh: Arc::default(),
        }
    }

    /// The steady time on this leader. `applied_ms` is the steady time of the newest applied
    /// command.
    pub(super) fn steady_ms(&self, applied_ms: u64) -> u64 {
        let (term, has_quorum) = self.node.leading_term();
        let start = || self.continued_time();
        self.clock.read(term, applied_ms, has_quorum, start)
    }

    /// The steady time from which this node continues as a new leader.
    fn continued_time(&self) -> Duration {
        // Check this before taking the view: otherwise a command that the view lacks could count as
        // applied.
        let has_applied_log = self.node.has_applied_log(&self.handle);
        let view = self.handle.view();
        let since = view.last_command_at.filter(|_| has_applied_log);
        let followed = since.map(|at| at.elapsed().saturating_sub(self.node.leader_contact_age()));
        steady_clock::continued(view.steady_ms, followed.unwrap_or_default())
    }

    /// Proposes a command, on this node or on the leader, waits until it is applied there, and returns the module's
    /// response. Without a leader, waits for the next one.
    pub async fn propose(&self, mut command: ClientCommand) -> Result<Bytes, ProposeError> {
        let started = Instant::now();
        let timeout = command.timeout_within(self.node.request_timeout);
        command.set_timeout(timeout);
        command.machine = self.handle.name().beside_main().map(ToString::to_string);
        loop {
            let outcome = self.propose_or_forward(&command).await;
            let left = timeout.saturating_sub(started.elapsed());
            command.set_timeout(left);
            match outcome {
                // Nothing was proposed, and there may soon be a leader, unless this node was removed.
                Err(
                    ProposeError::NotLeader { .. }
                    | ProposeError::NoLeader
                    | ProposeError::NoQuorum,
                ) if left > ELECTION_PAUSE && self.node.removal().is_none() => {
                    tokio::time::sleep(ELECTION_PAUSE).await;
                }
                Err(ProposeError::NotLeader { .. }) => return Err(ProposeError::NoLeader),
                Err(ProposeError::NoQuorum) => {
                    self.node.recorder.failed_proposals.inc();
                    return Err(ProposeError::NoQuorum);
                }
                outcome => return outcome,
            }
        }
    }

    /// Proposes a command if this node leads, and otherwise forwards it to the leader.
    async fn propose_or_forward(&self, command: &ClientCommand) -> Result<Bytes, ProposeError> {
        match self.propose_here(command).await {
            Err(ProposeError::NotLeader { id, node }) => {
                let target = Target::of(id, &node);
                // Boxed, so that this large future does not enlarge the future of every write.
                let forwarded = Box::pin(self.forwarder.forward(&target, command.clone()));
                match forwarded.await {
                    Ok(outcome) => outcome,
                    Err(reason) => {
                        tracing::debug!(leader = id, %reason, "a command was not forwarded");
                        Err(ProposeError::NotLeader { id, node })
                    }
                }
            }
            outcome => outcome,
        }
    }

    /// Proposes a command if this node leads.
    pub(crate) async fn propose_here(
        &self,
        command: &ClientCommand,
    ) -> Result<Bytes, ProposeError> {
        self.node.expect_leader()?;
        self.node
            .expect_no_rival()
            .map_err(ProposeError::Rejected)?;
        self.expect_current_caller(command).await?;
        let mut disk_limit = None;
        let (proposal, admitted) = match &command.change {
            Some(change) => (Proposal::Auth(change.clone()), None),
            None => {
                let in_flight = self.wait_for_disks(command).await?;
                let admitted = self.admit(command.timeout()).await?;
                let entry = self.entry(command)?;
                disk_limit = entry.disk_room.filter(|_| entry.limits_growth);
                (
                    self.handle.addressed(Proposal::Command(entry)),
                    Some((admitted, in_flight)),
                )
            }
        };
        let is_unsafe = failpoint::is_armed("quorum-not-awaited");
        let timeout = if is_unsafe {
            UNSAFE_TIMEOUT
        } else {
            command.timeout()
        };
        let timeout = timeout.min(self.node.request_timeout);
        let proposed_at = Instant::now();
        let (index, reply) = match self.node.propose_within(proposal, timeout).await {
            Err(ProposeError::Unknown(_)) if is_unsafe => return Ok(Bytes::new()),
            proposed => proposed?,
        };
        drop(admitted);
        if let Some(request_id) = &command.request_id {
            tracing::debug!(request_id, index, "the command of a request was applied");
        }
        if let Reply::Trapped(_) = reply {
            let took = self.handle.view().usage.recovery;
            // The outcome is known. Do not delay it so long that the client times out.
            let limit = timeout.saturating_sub(proposed_at.elapsed()) / 2;
            tokio::time::sleep(self.throttle.delay(Instant::now(), took, limit)).await;
        }
        match (reply, disk_limit) {
            // A change of users has no response.
            (Reply::Done, _) => Ok(Bytes::new()),
            (Reply::Trapped(TrapKind::OverQuota), Some(room)) if self.is_within_quota(room) => {
                Err(self.node.no_room_for_growth(room))
            }
            (reply, _) => response(reply),
        }
    }

    /// Waits until the disks have room for a command. Half of the command's time is left for applying it.
    async fn wait_for_disks(
        &self,
        command: &ClientCommand,
    ) -> Result<Option<InFlight<'_>>, ProposeError> {
        let (node, bytes, started) = (&self.node, command.bytes.len(), Instant::now());
        let timeout = || {
            let left = (command.timeout() / 2).saturating_sub(started.elapsed());
            left.min(command.timeout() / 4)
        };
        if command.is_renewal {
            return Ok(node.wait_for_flush_room_first(timeout()).await);
        }
        node.wait_for_measured_disks(timeout()).await;
        if !command.is_small {
            node.wait_for_state_room(bytes, timeout()).await?;
        }
        let may_refuse = !command.is_small || bytes > MAX_UNTHROTTLED_BYTES;
        if may_refuse {
            node.wait_for_log_room(bytes, timeout()).await?;
        }
        node.wait_for_flush_room(timeout(), may_refuse).await
    }

    /// Fails in the two cases that the entry's `auth_revision` does not cover: the sending node did
    /// not know yet that authentication is on, or that the token is no longer valid.
    async fn expect_current_caller(&self, command: &ClientCommand) -> Result<(), ProposeError> {
        let is_unchecked = command.auth_revision == 0;
        if !is_unchecked && command.token.is_none() {
            return Ok(());
        }
        let term = self.node.term();
        if self.ready_term.load(Ordering::Relaxed) != term {
            let known =
                tokio::time::timeout(command.timeout(), self.node.wait_for_own_term()).await;
            known.map_err(|_| ProposeError::NoQuorum)?;
            self.ready_term.store(term, Ordering::Relaxed);
        }
        let auth = &self.node.cluster().auth;
        let has_ended = |digest| !auth.tokens.contains_key(digest);
        match auth.enabled && (is_unchecked || command.token.as_ref().is_some_and(has_ended)) {
            true => Err(ProposeError::RightsChanged),
            false => Ok(()),
        }
    }

    /// Waits until the state machine accepts commands. Keep the guard until the command is applied.
    async fn admit(&self, timeout: Duration) -> Result<RwLockReadGuard<'_, ()>, ProposeError> {
        if let Some(admitted) = self
            .gate
            .try_read()
            .ok()
            .filter(|_| !self.handle.is_loading())
        {
            return Ok(admitted);
        }
        let admitted = async {
            self.handle.wait_loaded().await;
            self.gate.read().await
        };
        // Boxed, so that this large future does not enlarge the future of every write.
        let admitted = Box::pin(tokio::time::timeout(timeout, admitted)).await;
        admitted.map_err(|_| ProposeError::Loading)
    }

    /// Waits for the commands that this leader has proposed, and proposes no more until the guard is dropped.
    pub(super) async fn pause(&self) -> OwnedRwLockWriteGuard<()> {
        Arc::clone(&self.gate).write_owned().await
    }

    /// Whether the state can grow by so many bytes without exceeding its quota.
    fn is_within_quota(&self, bytes: u64) -> bool {
        let (used, quota) = self.handle.view().room();
        used.saturating_add(bytes) < quota
    }

    /// The value for [`Command::disk_room`].
    fn disk_room(&self, view: &View) -> Option<u64> {
        let is_honoured = view.is_stored() && self.node.knows_disk_shortages();
        is_honoured.then(|| self.node.room_for_copies())?
    }

    /// Builds the log entry for a command. Fails if the command cannot succeed.
    fn entry(&self, command: &ClientCommand) -> Result<Command, ProposeError> {
        let view = self.handle.view();
        if let Some(quarantine) = view.quarantine() {
            return Err(ProposeError::Quarantined(quarantine.reason.clone()));
        }
        if let Some(protocol) = &command.protocol
            && view.speaks(protocol) == Some(false)
        {
            return Err(ProposeError::OtherProtocol(protocol.clone()));
        }
        if !command.is_small {
            self.expect_room(&view, command)?;
        }
        let disk_room = self.disk_room(&view);
        let time = self.time(view.steady_ms);
        let is_id_stored = command.is_id_from_client;
        Ok(Command {
            wall_ms: time.wall_ms,
            bytes: command.bytes.clone(),
            request_id: command.request_id.clone().filter(|_| is_id_stored),
            steady_ms: time.steady_ms,
            idempotency_key: command.idempotency_key.clone(),
            caller: command.caller.clone(),
            auth_revision: command.auth_revision,
            disk_room,
            limits_growth: disk_room.is_some() && !command.is_small,
        })
    }

    /// Refuses a command that may grow the state if the machine or the disks are too full.
    fn expect_room(&self, view: &View, command: &ClientCommand) -> Result<(), ProposeError> {
        if self.handle.name().is_main() && !self.node.cluster().alarms.is_empty() {
            return Err(ProposeError::NoRoom(
                "a client has raised the alarm NOSPACE: end it with `etcdctl alarm disarm`"
                    .to_owned(),
            ));
        }
        let (used, limit) = (view.room().0, view.soft_limit());
        let reason = match (view.is_stored(), view.is_full()) {
            (false, true) => return Err(ProposeError::Full { used, limit }),
            // Even deletes grow the store's history at first. A command for another module may
            // shrink the state, but only applying the command shows that.
            (true, true) if command.protocol.is_some() => Some(format!(
                "the store has {used} bytes, more than 90 % of its quota: delete keys and run `rkv compact`, or raise \
                 the quota by activating the module again with a higher quota_mb (`rkv machine activate main ID --quota-mb N`)"
            )),
            (is_stored, _) => {
                let is_tried = |shortage: &Shortage| {
                    let may_shrink =
                        command.protocol.is_none() && command.bytes.len() <= MAX_TRIAL_BYTES;
                    // Only a stored machine can undo a trial that grows its state.
                    let can_try = !is_stored || self.node.knows_disk_shortages();
                    may_shrink && shortage.allows_trials && can_try
                };
                let shortage = self.node.disks.shortage().filter(|it| !is_tried(it));
                shortage.map(|Shortage { reason, .. }| match command.protocol {
                    Some(_) => reason,
                    None => format!(
                        "{reason}. Root can still send a command that deletes data, with `rkv machine call --deletes`"
                    ),
                })
            }
        };
        reason.map(ProposeError::NoRoom).map_or(Ok(()), Err)
    }

    /// Proposes an empty command.
    pub(super) async fn tick(&self) -> Result<(), ProposeError> {
        let timeout = self.node.request_timeout;
        self.node.wait_for_measured_disks(timeout / 4).await;
        let _in_flight = self.node.wait_for_flush_room(timeout / 4, false).await?;
        let _admitted = self.admit(timeout).await?;
        let time = self.time(self.handle.view().steady_ms);
        let tick = Proposal::Command(Command {
            wall_ms: time.wall_ms,
            steady_ms: time.steady_ms,
            disk_room: self.disk_room(&self.handle.view()),
            ..Command::default()
        });
        response(self.node.propose(self.handle.addressed(tick)).await?).map(drop)
    }

    fn time(&self, applied_ms: u64) -> Time {
        Time {
            wall_ms: clock::now_ms(),
            steady_ms: self.steady_ms(applied_ms),
        }
    }
}

/// The module's response to a command.
fn response(reply: Reply) -> Result<Bytes, ProposeError> {
    match reply {
        Reply::Response(response) => Ok(response),
        Reply::Refused(failure) => Err(ProposeError::Refused(failure)),
        Reply::Trapped(kind @ TrapKind::OverQuota) => Err(ProposeError::NoRoom(format!(
            "{kind}: delete data (for keys, then run `rkv compact`), or activate the module again with a higher quota_mb"
        ))),
        Reply::Trapped(kind) => Err(ProposeError::Trapped(kind)),
        Reply::NoModule => Err(ProposeError::NoModule),
        Reply::Rejected(reason) => Err(ProposeError::Rejected(reason)),
        Reply::Unapplied(reason) => Err(ProposeError::Unknown(reason)),
        Reply::AlreadyApplied { index } => Err(ProposeError::AlreadyApplied { index }),
        Reply::KeyReused => Err(ProposeError::KeyReused),
        Reply::RightsChanged => Err(ProposeError::RightsChanged),
        Reply::TooManyKeys => Err(ProposeError::TooManyKeys),
        Reply::Done | Reply::Activated { .. } => {
            Err(ProposeError::Unknown("the reply was lost".to_owned()))
        }
    }
}
