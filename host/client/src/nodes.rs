//! The nodes that a client knows, and which one it asks.

use std::sync::{Mutex, MutexGuard, PoisonError};

use crate::transport::Node;

#[derive(Debug)]
pub(crate) struct Nodes(Mutex<State>);

#[derive(Debug)]
struct State {
    /// The nodes given by the user come first, and are never removed.
    known: Vec<Node>,
    given: usize,
    /// The index of the node to ask.
    next: usize,
    /// Whether the list of members was refreshed since the last failure of a node.
    is_fresh: bool,
}

impl Nodes {
    pub(crate) fn new(given: Vec<Node>) -> Self {
        Self(Mutex::new(State {
            given: given.len(),
            known: given,
            next: 0,
            is_fresh: false,
        }))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.state().known.is_empty()
    }

    pub(crate) fn len(&self) -> usize {
        self.state().known.len()
    }

    /// The nodes that the user has given.
    pub(crate) fn given(&self) -> Vec<Node> {
        let state = self.state();
        state.known[..state.given].to_vec()
    }

    pub(crate) fn has_several_given(&self) -> bool {
        self.state().given > 1
    }

    /// The node to ask.
    pub(crate) fn current(&self) -> Option<Node> {
        let state = self.state();
        state.known.get(state.next).cloned()
    }

    /// Asks the node after `failed` from now on, unless another call has moved on already.
    pub(crate) fn skip(&self, failed: &Node) {
        let mut state = self.state();
        state.is_fresh = false;
        if state.known.get(state.next) == Some(failed) {
            state.next = (state.next + 1) % state.known.len();
        }
    }

    /// Asks this node from now on, because it is the leader.
    pub(crate) fn prefer(&self, leader: &Node) {
        let mut state = self.state();
        let found = state.known.iter().position(|node| node == leader);
        state.next = found.unwrap_or_else(|| {
            state.known.push(leader.clone());
            state.known.len() - 1
        });
    }

    /// Whether the list of members needs a refresh. If so, the caller must refresh it.
    pub(crate) fn must_refresh(&self) -> bool {
        !std::mem::replace(&mut self.state().is_fresh, true)
    }

    /// Replaces the members that were found earlier.
    pub(crate) fn set_members(&self, members: Vec<Node>) {
        let mut state = self.state();
        let current = state.known.get(state.next).cloned();
        let given = state.given;
        state.known.truncate(given);
        for member in members {
            if !state.known.contains(&member) {
                state.known.push(member);
            }
        }
        let found = state
            .known
            .iter()
            .position(|node| Some(node) == current.as_ref());
        state.next = found.unwrap_or(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(name: &str) -> Node {
        Node::new(&format!("{name}:1")).unwrap()
    }

    #[test]
    fn the_current_node_stays_selected_until_skipped_or_another_node_is_preferred() {
        let nodes = Nodes::new(vec![node("a"), node("b")]);
        assert_eq!(nodes.current(), Some(node("a")));
        nodes.skip(&node("a"));
        // Another call that had failed at the same time.
        nodes.skip(&node("a"));
        assert_eq!(nodes.current(), Some(node("b")));
        nodes.prefer(&node("c"));
        assert_eq!(nodes.current(), Some(node("c")));
        assert_eq!(Nodes::new(Vec::new()).current(), None);
    }

    #[test]
    fn a_membership_update_replaces_discovered_nodes_and_keeps_configured_addresses() {
        let nodes = Nodes::new(vec![node("a")]);
        assert!(nodes.must_refresh() && !nodes.must_refresh());
        nodes.set_members(vec![node("b"), node("a"), node("c")]);
        assert_eq!(nodes.len(), 3);
        nodes.prefer(&node("c"));
        nodes.set_members(vec![node("c")]);
        assert_eq!((nodes.len(), nodes.current()), (2, Some(node("c"))));
        nodes.skip(&node("c"));
        assert!(nodes.must_refresh());
    }
}
