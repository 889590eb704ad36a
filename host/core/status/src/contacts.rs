//! Which members answer this node, for `/servers`.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use futures::future::join_all;
use openraft::Instant as _;
use tokio::time::timeout;

use rkv_raft::ClusterView;
use rkv_raft::RaftNode;
use rkv_types::NodeId;

/// A follower asks its peers at most this often, whatever the number of requests.
const ASK_INTERVAL: Duration = Duration::from_secs(1);

/// How long a peer may take to answer.
const ASK_DEADLINE: Duration = Duration::from_millis(500);

/// The answers of the peers to a follower.
#[derive(Debug, Default)]
pub(crate) struct Contacts {
    answers: tokio::sync::Mutex<Answers>,
}

#[derive(Debug, Default)]
struct Answers {
    asked: Option<Instant>,
    /// When each peer last answered.
    answered: BTreeMap<NodeId, Instant>,
}

/// The connection of this node to a member.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Contact {
    pub(crate) is_reachable: bool,
    /// Time since the member last answered; `None` if it never has.
    pub(crate) age: Option<Duration>,
}

impl Contacts {
    /// Returns whether each member answers. A leader with a quorum knows that from its heartbeats, and other nodes ask.
    pub(crate) async fn get(
        &self,
        node: &RaftNode,
        view: &ClusterView,
    ) -> BTreeMap<NodeId, Contact> {
        let own = node.local.id;
        let others = view.membership().nodes().filter(|(id, _)| **id != own);
        let mut contacts: BTreeMap<_, _> = if view.is_leader() && view.has_quorum() {
            let contact = |id: NodeId| Contact {
                is_reachable: view.is_reachable(id),
                age: view.acked(id).map(|sent| sent.elapsed()),
            };
            others.map(|(id, _)| (*id, contact(*id))).collect()
        } else {
            let mut answers = self.answers.lock().await;
            if answers
                .asked
                .is_none_or(|asked| asked.elapsed() > ASK_INTERVAL)
            {
                let now = Instant::now();
                let ask = others.map(async |(id, peer)| {
                    let answer = timeout(ASK_DEADLINE, node.member_status(*id, peer)).await;
                    matches!(answer, Ok(Some(_))).then(|| (*id, Instant::now()))
                });
                let answered = join_all(ask).await.into_iter().flatten();
                answers.answered.extend(answered);
                answers.asked = Some(now);
            }
            let contact = |answered: &Instant| Contact {
                is_reachable: Some(*answered) >= answers.asked,
                age: Some(answered.elapsed()),
            };
            let answered = answers.answered.iter();
            answered
                .map(|(id, answered)| (*id, contact(answered)))
                .collect()
        };
        let own_contact = Contact {
            is_reachable: true,
            age: Some(Duration::ZERO),
        };
        contacts.insert(own, own_contact);
        contacts
    }
}
