//! The checks that make up the condition of a node.

/// A condition of a healthy node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Check {
    /// No error has stopped the node.
    Running,
    /// The machine `main` has not shut down, and is not stuck in a call. It has no thread of its
    /// own: the name comes from the probe `fsm_thread`.
    MachineThread,
    /// The log writer makes progress.
    LogWriter,
    /// The node knows a leader, or leads.
    Leader,
    /// A leader has recently heard from a quorum; any other node has recently heard from its
    /// leader, and reaches it. The commit index moves.
    Quorum,
    /// The state machine is not far behind the committed log, and makes progress.
    Applied,
    /// The log can be written, and the disk is not stalled.
    Disk,
    /// A module is active, and no state machine is loading.
    Module,
    /// The machine `main` is not quarantined: its state matches that of the majority.
    Digest,
    /// The node votes, in a cluster that does not wait for further voters.
    Voter,
}

impl Check {
    /// Conditions that a restart could repair.
    pub const LIVE: &'static [Self] = &[Self::Running, Self::MachineThread, Self::LogWriter];

    /// Conditions for serving clients.
    pub const READY: &'static [Self] = &[
        Self::Running,
        Self::MachineThread,
        Self::LogWriter,
        Self::Leader,
        Self::Quorum,
        Self::Applied,
        Self::Disk,
        Self::Module,
        Self::Digest,
        Self::Voter,
    ];

    /// Conditions for having a leader that can commit.
    pub const LED: &'static [Self] = &[Self::Leader, Self::Quorum];

    /// The name in requests and answers.
    pub fn name(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::MachineThread => "fsm_thread",
            Self::LogWriter => "log_writer",
            Self::Leader => "leader",
            Self::Quorum => "quorum",
            Self::Applied => "applied",
            Self::Disk => "disk",
            Self::Module => "module",
            Self::Digest => "digest",
            Self::Voter => "voter",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_readiness_checks_include_all_liveness_checks() {
        assert!(Check::LIVE.iter().all(|live| Check::READY.contains(live)));
    }
}
