//! Faults, in an order that depends on the seed.
//!
//! [`Nemesis`] injects one fault at a time, ends it, and checks that the cluster accepts writes
//! again within [`RECOVERY_TIMEOUT`](inject::RECOVERY_TIMEOUT). To add a fault: a variant of
//! [`Fault`], a line in [`FAULTS_PER_ROUND`], and a method of [`Nemesis`] in the file for its kind.

mod disk;
mod failpoints;
mod inject;
mod machines;
mod membership;
mod modules;
mod network;
mod old_modules;
mod processes;
mod restore;
mod rights;

pub(crate) use inject::{Nemesis, Probe, Tally, Window};
pub(crate) use machines::{LIMITS, TROUBLED};

/// A kind of fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Fault {
    /// The leader is cut off from all other nodes.
    IsolateLeader,
    /// A follower is cut off from all other nodes.
    IsolateFollower,
    /// Two groups are cut off from each other.
    TwoGroups,
    /// Data is lost in one direction between two groups.
    OneWay,
    /// Only one node is connected to all others.
    Bridge,
    /// All data is delayed.
    Delay,
    /// All connections are slow.
    Throttle,
    /// All connections are reset, and new ones refused for a short time.
    Reset,
    /// The leader reaches the other nodes, and they do not reach the leader.
    ClosedPort,
    /// Some writes to the leader's log take seconds.
    StalledDisk,
    KillLeader,
    KillFollower,
    KillMajority,
    KillAll,
    /// The leader is cut off, and another node killed.
    IsolateAndKill,
    /// A node exits at a failpoint.
    Failpoint,
    /// SIGSTOP, then SIGCONT.
    PauseLeader,
    PauseFollower,
    /// SIGTERM to a follower, then a restart.
    RestartFollower,
    /// SIGTERM to the leader, which transfers its leadership, then a restart.
    TerminateLeader,
    AddNode,
    RemoveNode,
    /// A node is lost and replaced by a new one.
    ReplaceNode,
    /// All nodes are replaced one by one by the next build, and then by this build again.
    Upgrade,
    /// All nodes are lost, and a new cluster is created from a backup.
    Restore,
    /// The state machine is replaced and restored, while another fault occurs.
    SwitchModule,
    /// Of ten state machines, one traps, one fills its memory, and one is activated every second.
    TroubleMachine,
    /// A right is granted and revoked again and again, so that commands are refused and proposed again.
    ChangeRights,
    /// The same, while the machines are activated with `from=snapshot`.
    RightsAndReplay,
    /// Modules that are no longer active are deleted, and then the log is replayed.
    DeleteModules,
    FullDisk,
    /// The wall clock of a node is an hour ahead while it can lead.
    ClockAhead,
}

/// How often each fault occurs in a round. The order is random.
const FAULTS_PER_ROUND: [(Fault, usize); 32] = [
    (Fault::IsolateLeader, 2),
    (Fault::IsolateFollower, 1),
    (Fault::TwoGroups, 1),
    (Fault::OneWay, 2),
    (Fault::Bridge, 1),
    (Fault::Delay, 1),
    (Fault::Throttle, 1),
    (Fault::Reset, 1),
    (Fault::ClosedPort, 1),
    (Fault::StalledDisk, 1),
    (Fault::KillLeader, 2),
    (Fault::KillFollower, 1),
    (Fault::KillMajority, 1),
    (Fault::KillAll, 2),
    (Fault::IsolateAndKill, 1),
    (Fault::Failpoint, 3),
    (Fault::PauseLeader, 2),
    (Fault::PauseFollower, 1),
    (Fault::RestartFollower, 1),
    (Fault::TerminateLeader, 1),
    (Fault::AddNode, 1),
    (Fault::RemoveNode, 1),
    (Fault::ReplaceNode, 1),
    (Fault::Upgrade, 1),
    (Fault::Restore, 1),
    (Fault::SwitchModule, 2),
    (Fault::TroubleMachine, 2),
    (Fault::ChangeRights, 1),
    (Fault::RightsAndReplay, 2),
    (Fault::DeleteModules, 2),
    (Fault::FullDisk, 1),
    (Fault::ClockAhead, 1),
];

impl Fault {
    /// The faults of one round in random order.
    pub(crate) fn round(random: &mut fastrand::Rng) -> Vec<Self> {
        let times = FAULTS_PER_ROUND
            .iter()
            .flat_map(|&(fault, times)| std::iter::repeat_n(fault, times));
        let mut round: Vec<_> = times.collect();
        random.shuffle(&mut round);
        round
    }

    /// The name in the report.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::IsolateLeader => "partition: leader isolated",
            Self::IsolateFollower => "partition: follower isolated",
            Self::TwoGroups => "partition: two groups",
            Self::OneWay => "partition: one way",
            Self::Bridge => "partition: bridge",
            Self::Delay => "delay",
            Self::Throttle => "throttle",
            Self::Reset => "connections reset",
            Self::ClosedPort => "leader's port closed",
            Self::StalledDisk => "leader's disk stalls",
            Self::KillLeader => "kill -9: leader",
            Self::KillFollower => "kill -9: follower",
            Self::KillMajority => "kill -9: majority",
            Self::KillAll => "kill -9: all",
            Self::IsolateAndKill => "partition and kill -9",
            Self::Failpoint => "kill at a failpoint",
            Self::PauseLeader => "SIGSTOP: leader",
            Self::PauseFollower => "SIGSTOP: follower",
            Self::RestartFollower => "SIGTERM: follower",
            Self::TerminateLeader => "SIGTERM: leader",
            Self::AddNode => "membership: add",
            Self::RemoveNode => "membership: remove",
            Self::ReplaceNode => "membership: replace",
            Self::Upgrade => "upgrade, and back",
            Self::Restore => "restore from a backup",
            Self::SwitchModule => "module: activate, roll back",
            Self::TroubleMachine => "3 of 10 machines in trouble",
            Self::ChangeRights => "rights change",
            Self::RightsAndReplay => "rights change, from=snapshot",
            Self::DeleteModules => "module: old ones deleted",
            Self::FullDisk => "disk full",
            Self::ClockAhead => "wall clock an hour ahead",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_same_seed_gives_the_same_fault_order_and_a_round_includes_every_fault() {
        let rounds = || {
            let mut random = fastrand::Rng::with_seed(5);
            [Fault::round(&mut random), Fault::round(&mut random)]
        };
        let [first, second] = rounds();
        assert_eq!(rounds(), [first.clone(), second.clone()]);
        assert_ne!(first, second);
        assert!(
            FAULTS_PER_ROUND
                .iter()
                .all(|(fault, _)| first.contains(fault))
        );
    }
}
