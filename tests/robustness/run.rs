//! State that clients, faults and checks share.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use rkv_tests::Incidents;
use rkv_tests::views::Stats;

use crate::checker::Timestamp;
use crate::repairs::Repairs;
use crate::users::Users;

/// Locks a mutex and ignores poisoning: the data is consistent at any time.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The state of a run.
#[derive(Debug)]
pub(crate) struct Run {
    pub(crate) users: Users,
    began: Instant,
    stop: AtomicBool,
    /// Clients only use keys of the current epoch, which limits the size of one check.
    epoch: AtomicU64,
    /// HTTP addresses by node id.
    members: Mutex<BTreeMap<u64, SocketAddr>>,
    /// How often each node was started. Some values may decrease only after a restart.
    starts: Mutex<BTreeMap<u64, u64>>,
    /// How often each node was killed, or has exited at a failpoint.
    kills: Mutex<BTreeMap<u64, u64>>,
    /// The reader of the nodes' logs, and the quarantines and repairs found so far.
    repairs: Mutex<(Incidents, Repairs)>,
    /// How often a cluster was created from a backup. Terms and members start again with it.
    restores: AtomicU64,
    /// The epoch of each activation of `main` with `from=snapshot`, which discards the store's
    /// history.
    replays: Mutex<Vec<u64>>,
    uptime: Mutex<Uptime>,
    /// Clients hold a read lock during a request. A write lock blocks all requests.
    pub(crate) request_gate: tokio::sync::RwLock<()>,
    violations: Mutex<Vec<Violation>>,
}

/// If two acknowledged writes are at most this far apart, the cluster certainly had a leader
/// between them. In nanoseconds.
const SHORT_SILENCE: Timestamp = 250_000_000;

/// The time during which the cluster certainly had a leader.
#[derive(Debug, Default)]
struct Uptime {
    total: Timestamp,
    last_write: Timestamp,
}

/// A broken guarantee, and when it was found.
#[derive(Debug, Clone)]
pub(crate) struct Violation {
    pub(crate) at: Timestamp,
    pub(crate) what: String,
}

impl Run {
    pub(crate) fn new(users: Users, incidents: Incidents) -> Self {
        Self {
            users,
            began: Instant::now(),
            stop: AtomicBool::new(false),
            epoch: AtomicU64::new(0),
            members: Mutex::default(),
            starts: Mutex::default(),
            kills: Mutex::default(),
            repairs: Mutex::new((incidents, Repairs::default())),
            restores: AtomicU64::new(0),
            replays: Mutex::default(),
            uptime: Mutex::default(),
            request_gate: tokio::sync::RwLock::default(),
            violations: Mutex::default(),
        }
    }

    pub(crate) fn now(&self) -> Timestamp {
        Timestamp::try_from(self.began.elapsed().as_nanos()).unwrap_or(Timestamp::MAX)
    }

    pub(crate) fn stop(&self) {
        self.stop.store(true, Ordering::Relaxed);
    }

    /// Whether all tasks should stop, also because of a violation.
    pub(crate) fn is_over(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }

    pub(crate) fn epoch(&self) -> u64 {
        self.epoch.load(Ordering::SeqCst)
    }

    pub(crate) fn next_epoch(&self) {
        self.epoch.fetch_add(1, Ordering::SeqCst);
    }

    pub(crate) fn restores(&self) -> u64 {
        self.restores.load(Ordering::SeqCst)
    }

    pub(crate) fn note_restore(&self) {
        self.restores.fetch_add(1, Ordering::SeqCst);
    }

    /// Call this before the request, because watchers can notice the activation before it is answered.
    pub(crate) fn note_replay(&self) {
        lock(&self.replays).push(self.epoch());
    }

    pub(crate) fn replays(&self) -> usize {
        lock(&self.replays).len()
    }

    /// Whether a watcher of this epoch has a reason to lose its position.
    pub(crate) fn may_lose_history(&self, epoch: u64) -> bool {
        // An activation may take effect in the epoch after its request.
        let is_recent = |replayed: &u64| replayed + 1 >= epoch;
        self.restores() > 0 || lock(&self.replays).last().is_some_and(is_recent)
    }

    /// Records that a write was acknowledged now.
    pub(crate) fn note_write(&self) {
        let mut uptime = lock(&self.uptime);
        let now = self.now();
        let silence = now - uptime.last_write;
        if silence <= SHORT_SILENCE {
            uptime.total += silence;
        }
        uptime.last_write = now;
    }

    /// A lower bound for how long the cluster has had a leader.
    pub(crate) fn uptime(&self) -> Timestamp {
        lock(&self.uptime).total
    }

    pub(crate) fn set_members(&self, members: BTreeMap<u64, SocketAddr>) {
        *lock(&self.members) = members;
    }

    pub(crate) fn members(&self) -> BTreeMap<u64, SocketAddr> {
        lock(&self.members).clone()
    }

    /// The address of a random member.
    pub(crate) fn random_member(&self, random: &mut fastrand::Rng) -> SocketAddr {
        let members = lock(&self.members);
        let nth = members.values().nth(random.usize(..members.len().max(1)));
        *nth.expect("a cluster has members")
    }

    pub(crate) fn note_start(&self, id: u64) {
        *lock(&self.starts).entry(id).or_default() += 1;
    }

    pub(crate) fn starts(&self, id: u64) -> u64 {
        lock(&self.starts).get(&id).copied().unwrap_or_default()
    }

    pub(crate) fn note_kill(&self, id: u64) {
        *lock(&self.kills).entry(id).or_default() += 1;
    }

    /// Looks for quarantines and repairs without a cause: in the logs of all nodes, and in these statistics.
    pub(crate) fn check_repairs(&self, all_stats: &[Stats]) {
        let (incidents, repairs) = &mut *lock(&self.repairs);
        let logged = incidents.take().into_iter().try_for_each(|incident| {
            let kills = lock(&self.kills).get(&incident.node).copied();
            repairs.check_log(&incident, kills.unwrap_or_default())
        });
        let reported = || {
            all_stats
                .iter()
                .try_for_each(|stats| repairs.check_stats(stats))
        };
        if let Err(found) = logged.and_then(|()| reported()) {
            self.violation(found);
        }
    }

    /// Records a violation and stops the run, so that the logs end near the cause.
    pub(crate) fn violation(&self, what: String) {
        eprintln!("VIOLATION: {what}");
        let at = self.now();
        lock(&self.violations).push(Violation { at, what });
        self.stop();
    }

    pub(crate) fn has_failed(&self) -> bool {
        !lock(&self.violations).is_empty()
    }

    pub(crate) fn violations(&self) -> Vec<Violation> {
        lock(&self.violations).clone()
    }
}
