//! Finds the data directory that has every acknowledged write of a stopped cluster.
//!
//! The rule is that of an election (Raft paper, section 5.4.1): a log has all committed entries if it is at least as up to date as
//! the logs of a majority of the voters. The voters are those of that log's newest membership.

use std::collections::BTreeSet;

use rkv_types::{ClusterId, InstanceId, NodeId};
use rkv_wire::{LogId, StoredMembership};

/// The identity of a stopped node, and the end of its log.
#[derive(Debug, Clone)]
pub(super) struct Member {
    pub(super) id: NodeId,
    pub(super) cluster: ClusterId,
    pub(super) instance: InstanceId,
    /// The last entry. Ids are ordered by their terms first.
    pub(super) last: Option<LogId>,
    /// The newest membership in the log, which need not be committed.
    pub(super) membership: StoredMembership,
}

/// Why some data directories may lack acknowledged writes.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum NoMajority {
    /// The directories belong to different clusters.
    #[error(
        "node {} belongs to cluster {}, and node {} to cluster {}: name only the data directories of one cluster",
        one.0, one.1, other.0, other.1
    )]
    OtherCluster {
        /// A node and its cluster.
        one: (NodeId, ClusterId),
        /// A node of another cluster.
        other: (NodeId, ClusterId),
    },
    /// Too few voters have a directory.
    #[error(
        "the voters are {voters:?}, and the directories of {found:?} are not a majority, so acknowledged writes may be missing: \
         also name the data directories of other voters. If those are lost for good, run `rkvd recover` on a copy of one directory \
         instead"
    )]
    TooFew {
        /// The voters of the most up-to-date log.
        voters: Vec<NodeId>,
        /// The voters that have a directory.
        found: Vec<NodeId>,
    },
}

/// The position of the member whose log has all committed entries. `members` must not be empty.
pub(super) fn most_up_to_date(members: &[Member]) -> Result<usize, NoMajority> {
    let newest = (0..members.len()).max_by_key(|at| members[*at].last);
    let position = newest.unwrap_or_default();
    let chosen = &members[position];
    if let Some(other) = members.iter().find(|other| other.cluster != chosen.cluster) {
        return Err(NoMajority::OtherCluster {
            one: (chosen.id, chosen.cluster),
            other: (other.id, other.cluster),
        });
    }
    let membership = chosen.membership.membership();
    // Another directory with the id of a voter has not stored what that voter has acknowledged.
    let is_known = |member: &&Member| {
        let known = membership.get_node(&member.id).map(|node| node.instance);
        known.is_some_and(|known| [InstanceId::default(), member.instance].contains(&known))
    };
    let given: BTreeSet<NodeId> = members
        .iter()
        .filter(is_known)
        .map(|member| member.id)
        .collect();
    for voters in membership.get_joint_config() {
        let found: Vec<NodeId> = voters.intersection(&given).copied().collect();
        if 2 * found.len() <= voters.len() {
            let voters = voters.iter().copied().collect();
            return Err(NoMajority::TooFew { voters, found });
        }
    }
    Ok(position)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use openraft::Membership;
    use rkv_types::NodeInfo;

    use super::*;

    const LEARNER: NodeId = 9;

    fn instance_of(id: NodeId) -> InstanceId {
        InstanceId([id as u8; 16])
    }

    /// A node whose log ends at `last`, a term and an index.
    fn member(id: NodeId, last: (u64, u64), voters: &[NodeId]) -> Member {
        let node = |id: &NodeId| NodeInfo {
            instance: instance_of(*id),
            ..NodeInfo::default()
        };
        let ids = voters.iter().chain(&[LEARNER]);
        let nodes: BTreeMap<_, _> = ids.map(|id| (*id, node(id))).collect();
        let membership = Membership::new(vec![voters.iter().copied().collect()], nodes).unwrap();
        Member {
            id,
            cluster: ClusterId([1; 16]),
            instance: instance_of(id),
            last: Some(LogId::new_term_index(last.0, last.1)),
            membership: StoredMembership::new(None, membership),
        }
    }

    #[test]
    fn a_later_term_wins_over_a_longer_log() {
        let of = |id, last| member(id, last, &[1, 2, 3]);
        assert_eq!(
            most_up_to_date(&[of(1, (2, 90)), of(2, (3, 50)), of(3, (3, 40))]),
            Ok(1)
        );
        assert_eq!(most_up_to_date(&[of(1, (3, 90)), of(3, (3, 40))]), Ok(0));
    }

    #[test]
    fn learners_duplicates_and_wiped_nodes_do_not_count_towards_the_majority() {
        let of = |id| member(id, (1, 10), &[1, 2, 3]);
        let wiped = Member {
            instance: instance_of(77),
            ..of(2)
        };
        for other in [of(LEARNER), of(1), wiped] {
            let (voters, found) = ([1, 2, 3].into(), [1].into());
            assert_eq!(
                most_up_to_date(&[of(1), other]),
                Err(NoMajority::TooFew { voters, found })
            );
        }
    }

    #[test]
    fn the_voter_set_is_taken_from_the_most_up_to_date_log() {
        let (behind, ahead) = (
            member(1, (1, 10), &[1, 2, 3]),
            member(2, (1, 20), &[1, 2, 3, 4]),
        );
        let too_few = most_up_to_date(&[behind.clone(), ahead.clone()]);
        assert!(matches!(too_few, Err(NoMajority::TooFew { .. })));
        assert_eq!(
            most_up_to_date(&[behind, ahead, member(4, (1, 15), &[1, 2, 3])]),
            Ok(1)
        );
    }

    #[test]
    fn a_directory_of_another_cluster_is_refused() {
        let foreign = Member {
            cluster: ClusterId([2; 16]),
            ..member(2, (1, 5), &[1, 2])
        };
        let mixed = most_up_to_date(&[member(1, (1, 10), &[1, 2]), foreign]);
        assert!(matches!(mixed, Err(NoMajority::OtherCluster { .. })));
    }
}
