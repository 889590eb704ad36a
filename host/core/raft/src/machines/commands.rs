//! Commands of clients for a state machine.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use tokio::sync::{OwnedRwLockWriteGuard, RwLock, RwLockReadGuard};

use super::admission::{Class, Room, Verdict, Wait, decide};
use super::slices::Slices;
use super::steady_clock::{self, SteadyClock};
use super::trap_throttle::TrapThrottle;
use crate::base::{ClientCommand, FailedAt, ProposeError};
use crate::node::{InFlight, RaftNode};
use crate::peers::{ForwardPool, Forwarder, Target};
use rkv_auth::Change;
use rkv_machine::{MachineHandle, View, is_exception};
use rkv_types::{LogIndex, TrapKind, clock};
use rkv_wire::{Command, Proposal, Reply};

/// The pause before a command that found no leader is tried again.
const ELECTION_PAUSE: Duration = Duration::from_millis(50);

/// Keep this until the command is applied.
pub(super) type Admitted<'a> = (Option<RwLockReadGuard<'a, ()>>, Option<InFlight<'a>>);

/// Proposes commands for one state machine.
#[derive(Debug, Clone)]
pub struct Commands {
    pub(super) node: Arc<RaftNode>,
    pub(super) handle: MachineHandle,
    forwarder: Arc<Forwarder>,
    clock: Arc<SteadyClock>,
    throttle: Arc<TrapThrottle>,
    pub(super) slices: Arc<Slices>,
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
        let forwarder = Arc::new(Forwarder::new(
            Arc::clone(&node.local),
            node.tasks.clone(),
            pool,
        ));
        Self {
            node,
            handle,
            forwarder,
            clock: Arc::new(SteadyClock::new()),
            throttle: Arc::new(TrapThrottle::new()),
            slices: Arc::default(),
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
        // Clients may be unable to renew their leases until an outclassed leader has handed over.
        let is_running = has_quorum && !self.node.is_outclassed();
        self.clock.read(term, applied_ms, is_running, start)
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
            let error = match self.propose_or_forward(&command).await {
                Ok(response) => return Ok(response),
                Err(error) => error,
            };
            let left = timeout.saturating_sub(started.elapsed());
            command.set_timeout(left);
            match error {
                // Nothing was proposed, and there may soon be a leader, unless this node was removed.
                ProposeError::NotLeader { .. }
                | ProposeError::NoLeader
                | ProposeError::NoQuorum
                    if left > ELECTION_PAUSE && self.node.removal().is_none() => {}
                ProposeError::NotLeader { .. } => return Err(ProposeError::NoLeader),
                ProposeError::NoQuorum => {
                    self.node.recorder.failed_proposals.inc();
                    return Err(ProposeError::NoQuorum);
                }
                error => return Err(error),
            }
            tokio::time::sleep(ELECTION_PAUSE).await;
        }
    }

    /// Proposes a command if this node leads, and otherwise forwards it to the leader.
    async fn propose_or_forward(&self, command: &ClientCommand) -> Result<Bytes, ProposeError> {
        match self.propose_here(command).await {
            Err(ProposeError::NotLeader { id, node }) => {
                // Boxed, so that this large future does not enlarge the future of every write.
                let forwarded = Box::pin(self.forward(Target::of(id, &node), command)).await;
                forwarded.unwrap_or(Err(ProposeError::NotLeader { id, node }))
            }
            outcome => outcome,
        }
    }

    /// Sends a command to the leader, and returns the outcome. `None` if the command was not sent.
    async fn forward(
        &self,
        leader: Target,
        command: &ClientCommand,
    ) -> Option<Result<Bytes, ProposeError>> {
        let id = leader.id;
        let replaced = || self.node.wait_replaced(id);
        tokio::select! {
            biased;
            forwarded = self.forwarder.forward(&leader, command, replaced) => {
                let not_sent = |reason: &_| {
                    tracing::debug!(leader = id, %reason, "a command was not forwarded");
                    self.node.suspect(id);
                };
                forwarded.inspect_err(not_sent).ok()
            }
            () = self.node.wait_abandoned(id) => Some(Err(ProposeError::Unknown(format!(
                "the command was sent to node {id}, which has stalled and no longer leads"
            )))),
        }
    }

    /// Proposes a command if this node leads.
    pub(crate) async fn propose_here(
        &self,
        command: &ClientCommand,
    ) -> Result<Bytes, ProposeError> {
        if command.batch.is_empty() {
            return self.propose_one(command).await;
        }
        // Boxed, so that this large future does not enlarge the future of every write.
        Box::pin(self.propose_batch_here(command)).await
    }

    /// Fails unless this node leads a formed cluster, and may trust the check of the command's caller.
    pub(super) async fn expect_ready(&self, command: &ClientCommand) -> Result<(), ProposeError> {
        self.node.expect_leader()?;
        self.node
            .expect_no_rival()
            .map_err(ProposeError::Rejected)?;
        self.node.wait_formed(command.timeout()).await?;
        self.expect_current_caller(command).await
    }

    pub(super) async fn propose_one(&self, command: &ClientCommand) -> Result<Bytes, ProposeError> {
        self.expect_ready(command).await?;

        let mut disk_limit = None;
        let (proposal, admitted) = match &command.change {
            Some(change) => (Proposal::Auth(Change::clone(change)), None),
            None => {
                let (class, bytes) = (Class::of(command), command.bytes.len());
                let check = |view: &View| expect_usable(view, command);
                let admitted = self.admit(class, bytes, command.timeout(), check).await?;
                let entry = entry(command, &self.empty_entry(class));
                disk_limit = entry.disk_room.filter(|_| entry.limits_growth);
                let proposal = self.handle.addressed(Proposal::Command(entry));
                (proposal, Some(admitted))
            }
        };
        let timeout = command.timeout().min(self.node.request_timeout);
        let proposed_at = Instant::now();
        let (index, reply) = self.node.propose_within(proposal, timeout).await?;
        drop(admitted);
        if let Some(request_id) = &command.request_id {
            tracing::debug!(request_id, index, "the command of a request was applied");
        }
        if let Reply::Trapped(_) = reply {
            self.throttle_traps(1, timeout.saturating_sub(proposed_at.elapsed()))
                .await;
        }
        self.outcome_of(index, reply, disk_limit)
    }

    /// Delays the response to commands that have trapped. `left` is the time that their client still waits.
    pub(super) async fn throttle_traps(&self, count: u32, left: Duration) {
        let took = self.handle.view().usage.recovery * count;
        // The outcome is known. Do not delay it so long that the client times out.
        tokio::time::sleep(self.throttle.delay(Instant::now(), took, left / 2)).await;
    }

    /// `disk_limit` is the growth that the disks have allowed the command, if they have limited it.
    pub(super) fn outcome_of(
        &self,
        index: LogIndex,
        reply: Reply,
        disk_limit: Option<u64>,
    ) -> Result<Bytes, ProposeError> {
        let place = || FailedAt(Some(Box::new((self.handle.name().to_string(), index))));
        let has_thrown = |failure| {
            self.handle
                .active()
                .is_some_and(|active| is_exception(&active.description, failure))
        };
        if let Reply::Refused(failure) = &reply
            && has_thrown(failure)
        {
            return Err(ProposeError::Refused(failure.clone(), place()));
        }
        match (reply, disk_limit) {
            // A change of users has no response.
            (Reply::Done, _) => Ok(Bytes::new()),
            (Reply::Trapped(TrapKind::OverQuota), Some(room)) if self.is_within_quota(room) => {
                Err(self.node.no_room_for_growth(room))
            }
            (Reply::Trapped(TrapKind::OverQuota), _) => {
                Err(self.over_quota(TrapKind::OverQuota.to_string()))
            }
            (Reply::Trapped(kind), _) => Err(ProposeError::Trapped(kind, place())),
            (reply, _) => response(reply),
        }
    }

    /// Carries out the verdicts of [`decide`]. The disks may take half of `timeout`, and each wait a quarter. A failure of
    /// `check` takes precedence over a refusal.
    pub(super) async fn admit(
        &self,
        class: Class,
        bytes: usize,
        timeout: Duration,
        check: impl Fn(&View) -> Result<(), ProposeError>,
    ) -> Result<Admitted<'_>, ProposeError> {
        let (node, started) = (&self.node, Instant::now());
        // A function, because few commands have to wait.
        let left = || ((timeout / 2).saturating_sub(started.elapsed())).min(timeout / 4);
        let (mut room, mut gate, mut in_flight) = (None, None, None);
        loop {
            let waits = match decide(class, room.as_ref()) {
                Verdict::Admit => return Ok((gate, in_flight)),
                Verdict::Refuse(error) => return Err(error),
                Verdict::OverQuota(reason) => return Err(self.over_quota(reason)),
                Verdict::Wait(waits) => waits,
            };
            for wait in waits {
                match *wait {
                    Wait::MeasuredDisks => node.wait_for_measured_disks(left).await,
                    Wait::StateRoom => node.wait_for_state_room(bytes, left).await?,
                    Wait::LogRoom => node.wait_for_log_room(bytes, left).await?,
                    Wait::FlushRoom(how) => in_flight = node.wait_for_flush_room(left, how).await?,
                }
            }
            if gate.is_none() {
                gate = Some(self.pass_gate(timeout).await?);
            }
            let view = self.handle.view();
            check(&view)?;
            room = Some(Room {
                has_alarm: self.handle.name().is_main() && !node.cluster().alarms.is_empty(),
                is_stored: view.is_stored(),
                used: view.room().0,
                limit: view.soft_limit(),
                shortage: node.disks.shortage(),
            });
        }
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

    /// Waits until the state machine accepts commands.
    async fn pass_gate(&self, timeout: Duration) -> Result<RwLockReadGuard<'_, ()>, ProposeError> {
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

    /// Fails during an upgrade, when some nodes would pass changes of raw pairs to the module.
    pub fn expect_edits(&self) -> Result<(), ProposeError> {
        self.node.expect_log_version(rkv_wire::versions::EDITS_LOG)
    }

    /// Waits for the commands that this leader has proposed, and proposes no more until the guard is dropped.
    pub async fn pause(&self) -> OwnedRwLockWriteGuard<()> {
        Arc::clone(&self.gate).write_owned().await
    }

    /// The advice has a command that doubles the quota, or the size if that is more.
    fn over_quota(&self, reason: String) -> ProposeError {
        let mut advice = QUOTA_ADVICE.to_owned();
        if let Some(active) = self.handle.active() {
            let (name, module) = (self.handle.name(), active.module);
            let (used, quota) = self.handle.view().room();
            let mb = 2 * quota.max(used).div_ceil(1 << 20);
            advice += &format!(" with `rkv machine activate {name} {module} --quota-mb {mb}`");
        }
        ProposeError::OverQuota { reason, advice }
    }

    /// Whether the state can grow by so many bytes without exceeding its quota.
    fn is_within_quota(&self, bytes: u64) -> bool {
        let (used, quota) = self.handle.view().room();
        used.saturating_add(bytes) < quota
    }

    /// An entry with only the leader's clocks and disk room. Commands of this class that are proposed together share them.
    pub(super) fn empty_entry(&self, class: Class) -> Command {
        let (view, is_opaque) = (self.handle.view(), matches!(class, Class::Opaque { .. }));
        let room = || self.node.room_for_copies(is_opaque);
        let disk_room = view.is_stored().then(room).flatten();
        Command {
            wall_ms: clock::now_ms(),
            steady_ms: self.steady_ms(view.steady_ms),
            disk_room,
            limits_growth: disk_room.is_some() && class.can_grow(),
            ..Command::default()
        }
    }

    /// Proposes an empty command.
    pub(super) async fn tick(&self) -> Result<(), ProposeError> {
        let (class, timeout) = (Class::Essential, self.node.request_timeout);
        let _admitted = self.admit(class, 0, timeout, |_| Ok(())).await?;
        let tick = Proposal::Command(self.empty_entry(class));
        response(self.node.propose(self.handle.addressed(tick)).await?).map(drop)
    }
}

/// The log entry for a command. `empty` is from [`Commands::empty_entry`].
pub(super) fn entry(command: &ClientCommand, empty: &Command) -> Command {
    let request_id = command.request_id.as_ref();
    Command {
        bytes: command.bytes.clone(),
        request_id: request_id.filter(|_| command.is_id_from_client).cloned(),
        idempotency_key: command.idempotency_key.clone(),
        caller: command.caller.clone(),
        auth_revision: command.auth_revision,
        ..*empty
    }
}

/// Fails if the machine cannot carry out the command.
pub(super) fn expect_usable(view: &View, command: &ClientCommand) -> Result<(), ProposeError> {
    match (view.quarantine(), &command.protocol) {
        (Some(quarantine), _) => Err(ProposeError::Quarantined(quarantine.reason.clone())),
        (_, Some(protocol)) if view.speaks(protocol) == Some(false) => {
            Err(ProposeError::OtherProtocol(protocol.clone()))
        }
        _ => Ok(()),
    }
}

/// The advice for a command that was undone because it exceeded the quota.
const QUOTA_ADVICE: &str = "delete data (for keys, then run `rkv compact`), or raise the quota";

/// The module's response to a command.
fn response(reply: Reply) -> Result<Bytes, ProposeError> {
    match reply {
        Reply::Response(response) => Ok(response),
        Reply::Refused(failure) => Err(ProposeError::Refused(failure, FailedAt::default())),
        Reply::Trapped(kind @ TrapKind::OverQuota) => Err(ProposeError::OverQuota {
            reason: kind.to_string(),
            advice: QUOTA_ADVICE.to_owned(),
        }),
        Reply::Trapped(kind) => Err(ProposeError::Trapped(kind, FailedAt::default())),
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
