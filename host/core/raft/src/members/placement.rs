//! Decides which members an empty node with a name replaces.
//!
//! A voter whose host has returned as another member never votes again, but still counts towards the majority. So a newcomer
//! either replaces its former self, or is added only if every silent voter can still return.

use crate::base::Newcomer;
use rkv_types::{NodeId, NodeInfo};

/// A member, as the leader finds it when a newcomer asks for an id.
#[derive(Debug)]
pub(crate) struct Seen<'a> {
    pub(crate) id: NodeId,
    pub(crate) node: &'a NodeInfo,
    pub(crate) is_voter: bool,
    /// Whether the member was called, and has not answered.
    pub(crate) is_silent: bool,
    /// Whether the member's address leads to the newcomer, however it is spelt.
    pub(crate) has_address: bool,
}

/// The leader's decision about a newcomer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Placement {
    /// Removes these members, and adds the newcomer.
    Replace(Vec<NodeId>),
    /// Refuses the newcomer, because this member has its name and runs.
    NameInUse(NodeId),
    /// Waits until this silent member, which has the newcomer's address, has moved or was removed.
    AddressInUse(NodeId),
    /// Waits until this silent voter, which the newcomer's list lacks, has returned or was removed.
    Unlisted(NodeId),
}

pub(crate) fn place(newcomer: &Newcomer, members: &[Seen<'_>]) -> Placement {
    if members
        .iter()
        .any(|member| member.node.instance == newcomer.instance)
    {
        return Placement::Replace(Vec::new());
    }
    let has_name = |it: &Seen<'_>| *it.node.name == *newcomer.name;
    if let Some(running) = members.iter().find(|it| has_name(it) && !it.is_silent) {
        return Placement::NameInUse(running.id);
    }
    let is_listed = |it: &Seen<'_>| newcomer.lists(&it.node.name);
    // An orchestrator may give the address of one node to another. The list then has a new address for the first.
    let is_former = |it: &Seen<'_>| has_name(it) || (it.has_address && !is_listed(it));
    let silent = members
        .iter()
        .filter(|member| member.is_silent && !member.node.is_unstarted());
    let (former, others): (Vec<&Seen<'_>>, Vec<&Seen<'_>>) =
        silent.partition(|member| is_former(member));
    if !former.iter().any(|member| member.is_voter) {
        if let Some(other) = others
            .iter()
            .find(|other| other.has_address && other.is_voter)
        {
            return Placement::AddressInUse(other.id);
        }
        if let Some(other) = others.iter().find(|it| it.is_voter && !is_listed(it)) {
            return Placement::Unlisted(other.id);
        }
    }
    Placement::Replace(former.iter().map(|member| member.id).collect())
}

#[cfg(test)]
mod tests {
    use rkv_types::InstanceId;

    use super::*;

    /// Each word is a voter: its name (`_` for none), `?` if it is silent, and `@` if it has the newcomer's address.
    fn placed(name: &str, list: &str, members: &str) -> Placement {
        let newcomer = Newcomer {
            name: name.to_owned(),
            instance: InstanceId([9; 16]),
            raft_addr: String::new(),
            http_addr: String::new(),
            listed: list.chars().map(String::from).collect(),
        };
        let node = |word: &str| NodeInfo {
            name: word.trim_matches(['?', '@', '_']).into(),
            instance: InstanceId([1; 16]),
            ..NodeInfo::default()
        };
        let nodes: Vec<_> = members.split(' ').map(|name| (name, node(name))).collect();
        let seen = nodes.iter().zip(1..).map(|((word, node), id)| Seen {
            id,
            node,
            is_voter: true,
            is_silent: word.contains('?'),
            has_address: word.contains('@'),
        });
        place(&newcomer, &seen.collect::<Vec<_>>())
    }

    #[test]
    fn a_joining_node_replaces_a_member_with_its_name_or_address_only_if_that_is_unresponsive() {
        use Placement::{AddressInUse, NameInUse, Replace, Unlisted};
        for (name, list, members, placement) in [
            ("c", "abc", "a b c?@", Replace(vec![3])),
            ("c", "abc", "a b c?", Replace(vec![3])),
            ("d", "abd", "a b c?@", Replace(vec![3])),
            ("c", "abc", "a b _?@", Replace(vec![3])),
            ("c", "abc", "a b?@ c?", Replace(vec![3])),
            ("c", "ac", "a b?@ c?", Replace(vec![2, 3])),
            ("d", "abcd", "a b c?", Replace(vec![])),
            ("b", "abc", "a b c?@", NameInUse(2)),
            ("d", "abcd", "a b c?@", AddressInUse(3)),
            ("d", "", "a b c?@", AddressInUse(3)),
            ("d", "abd", "a b c?", Unlisted(3)),
        ] {
            assert_eq!(placed(name, list, members), placement, "{name}: {members}");
        }
    }
}
