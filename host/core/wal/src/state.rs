use prost::Message;

/// The term and index of an entry.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct LogId {
    /// The term in which the entry was proposed.
    #[prost(uint64, tag = "1")]
    pub term: u64,
    /// The position in the log.
    #[prost(uint64, tag = "2")]
    pub index: u64,
}

/// A vote in an election.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Vote {
    /// The term of the election.
    #[prost(uint64, tag = "1")]
    pub term: u64,
    /// The candidate.
    #[prost(uint64, tag = "2")]
    pub node: u64,
    /// Whether the candidate is known to have won.
    #[prost(bool, tag = "3")]
    pub committed: bool,
}

/// What Raft stores besides the entries. Each value is the newest one on disk.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct HardState {
    /// The last vote.
    pub vote: Option<Vote>,
    /// A committed entry. Later ones may be committed, too.
    pub committed: Option<LogId>,
    /// The last purged entry.
    pub purged: Option<LogId>,
}

impl HardState {
    /// The index after the last purged entry.
    pub(crate) fn first_kept(&self) -> u64 {
        self.purged.map_or(0, |purged| purged.index + 1)
    }
}
