//! The rules by which the entries of each log version are applied.

/// Everything that log versions decide differently about the result of an entry.
///
/// A node proposes entries only at the newest versions. But logs, backups and archives contain entries of all versions, and
/// a replay must give the results that clients have seen. So the rules of a released version never change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rules {
    /// Saving a memory machine, and retrying a command that ran out of memory, use a separate heap with extra room, and the
    /// fuel for writing and reading a state grows with its size. Otherwise everything must fit into the module's limits.
    pub has_headroom: bool,
    /// An idempotency key outlasts its reply.
    pub keeps_bare_keys: bool,
    /// A command that traps in the replay of `from=snapshot` counts as dropped.
    pub counts_replayed_traps: bool,
    /// The leader alone decides whether a module is removed. Otherwise the machine `main` can refuse the removal.
    pub leader_removes_modules: bool,
    /// An activation gets a seed, which the `adopt` of a stored machine can read.
    pub seeds_activations: bool,
    /// Idempotency keys age by the cluster's time. Otherwise they age by the machine's clock, which can be paused.
    pub ages_keys_by_cluster_time: bool,
    /// The host's memory and work for a call of a stored machine are limited.
    pub bounds_calls: bool,
    /// A command without an idempotency key also drops the expired keys.
    pub expires_keys_at_every_command: bool,
    /// A checkpoint skips the flush of an idle stored machine.
    pub skips_idle_flushes: bool,
    /// An upload that finds no free slot discards the unfinished uploads. Otherwise that upload is rejected.
    pub discards_abandoned_uploads: bool,
    /// A machine's metadata has the time and user of each activation, the number of ticks, and the idempotency keys of the
    /// rollback state.
    pub has_full_history: bool,
    /// Some activations leave the rollback state alone, and a machine knows whether its state is empty. Otherwise every
    /// activation replaces the rollback state.
    pub spares_rollback_state: bool,
    /// A switch sets aside the state that it replaces, and a machine keeps several states. Otherwise a machine has only its
    /// rollback state.
    pub keeps_states: bool,
    /// A command that runs out of fuel in a memory machine gets a last attempt with more fuel, in an instance that depends
    /// only on the state. Otherwise the caches of each node's instance decide.
    pub retries_without_caches: bool,
    /// The random bytes of a call depend on the seeds of its entry, and a runtime that seeds itself does not shift them.
    pub isolates_draws: bool,
    /// The seeds of an entry depend on its time, so that a cluster that was set back does not repeat them.
    pub seeds_by_time: bool,
    /// An entry with a secret replaces the cluster's secret. Otherwise the first secret stays.
    pub rotates_secret: bool,
}

impl Rules {
    /// The rules of the newest log version, for calls that belong to no log.
    pub const NEWEST: Self = Self::of(u32::MAX);

    /// The rules of a log version.
    pub const fn of(log_version: u32) -> Self {
        Self {
            has_headroom: log_version >= 6,
            keeps_bare_keys: log_version >= 6,
            counts_replayed_traps: log_version >= 6,
            leader_removes_modules: log_version >= 6,
            seeds_activations: log_version >= 8,
            ages_keys_by_cluster_time: log_version >= 9,
            bounds_calls: log_version >= 10,
            expires_keys_at_every_command: log_version >= 10,
            skips_idle_flushes: log_version >= 10,
            discards_abandoned_uploads: log_version >= 10,
            has_full_history: log_version >= 10,
            spares_rollback_state: log_version >= 12,
            keeps_states: log_version >= 13,
            retries_without_caches: log_version >= 13,
            isolates_draws: log_version >= 13,
            seeds_by_time: log_version >= 13,
            rotates_secret: log_version >= 13,
        }
    }
}
