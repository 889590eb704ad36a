//! Detects that the given nodes belong to different clusters, as when one node has lost its data and founded a new
//! cluster.
//!
//! Before its first request, a client asks all given nodes for their cluster id. Later it asks again on each new
//! connection, because another process may now listen at that address.

use std::collections::HashSet;
use std::net::SocketAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use serde_json::Value;
use tokio::sync::RwLock;
use tokio::task::JoinSet;
use tokio::time::timeout_at;

use crate::answer::{Answer, Limit};
use crate::call::Repeat;
use crate::transport::{Call, Node};
use crate::{Client, Error};

/// The timeout for a node's cluster id. During an election, the node waits for up to 2 s.
const PROBE_TIMEOUT: Duration = Duration::from_millis(2_500);

/// How long to wait for the remaining nodes once a majority has answered. A hanging node delays each new client by this
/// much.
const STRAGGLERS: Duration = Duration::from_millis(100);

/// The maximum number of remembered connections. Closed connections are only evicted at this limit.
const MAX_CONNECTIONS: usize = 4_096;

/// Every response of etcd's API has the cluster id, and this route needs no authentication.
fn status_call() -> Call {
    Call::post("/v3/auth/status", "{}")
}

fn cluster_in(answer: &Answer) -> Option<u64> {
    let status: Value = answer.json().ok()?;
    let id = status["header"]["cluster_id"].as_str()?.parse().ok();
    // A node that has not joined yet has none.
    id.filter(|id| *id != 0)
}

/// The cluster of a client's nodes, as far as the client knows it.
#[derive(Debug, Default)]
pub(crate) struct Known {
    state: Mutex<State>,
    /// Locked for writing by the first request that asks the given nodes.
    asking: RwLock<()>,
}

#[derive(Debug, Default)]
struct State {
    /// Whether the given nodes were asked and did not contradict each other.
    is_settled: bool,
    cluster: Option<u64>,
    /// The connections whose cluster id has been verified.
    connections: HashSet<SocketAddr>,
}

impl Known {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A node's answer about its cluster id.
struct Told {
    node: Node,
    was_reached: bool,
    cluster: Option<u64>,
    connection: Option<SocketAddr>,
}

impl Client {
    /// Fails if the given nodes belong to several clusters, and it is not known which one is meant.
    pub(crate) async fn expect_one_cluster(&self, limit: Limit) -> Result<(), Error> {
        let known = &self.shared.cluster;
        if !self.shared.nodes.has_several_given() || known.state().is_settled {
            return Ok(());
        }
        // Concurrent requests wait for one answer, and can then share a batch.
        let asking = known.asking.try_write();
        if asking.is_err() {
            drop(timeout_at(limit.end.into(), known.asking.read()).await);
            if known.state().is_settled {
                return Ok(());
            }
        }
        self.choose_cluster(Limit::of(limit.silence)).await
    }

    /// Fails with a reason if an answer has come from another cluster.
    pub(crate) async fn expect_same_cluster(
        &self,
        answer: &Answer,
        limit: Limit,
    ) -> Result<(), String> {
        let known = &self.shared.cluster;
        let is_new = |connection: &SocketAddr| {
            self.shared.nodes.has_several_given() && !known.state().connections.contains(connection)
        };
        let Some(connection) = answer.connection.filter(is_new) else {
            return Ok(());
        };
        let told = self.ask_cluster(answer.node.clone(), limit).await.cluster;
        let is_other = || told.is_some() && told != known.state().cluster;
        if is_other() {
            // All nodes have a new id after a restore or a recovery.
            let chosen = self.choose_cluster(limit).await;
            if chosen.is_err() || is_other() {
                return Err("it belongs to another cluster than the other nodes".to_owned());
            }
        }
        let mut state = known.state();
        if state.connections.len() >= MAX_CONNECTIONS {
            state.connections.clear();
        }
        state.connections.insert(connection);
        Ok(())
    }

    /// Asks the given nodes. The client stays with its cluster while half of those that answer belong to it.
    async fn choose_cluster(&self, limit: Limit) -> Result<(), Error> {
        let all = self.ask_given(limit).await;
        let ids = all.iter().filter_map(|it| Some((&it.node, it.cluster?)));
        let ids: Vec<(&Node, u64)> = ids.collect();
        let mut state = self.shared.cluster.state();
        let staying = ids.iter().filter(|(_, id)| Some(*id) == state.cluster);
        if let Some(&(node, first)) = ids.first()
            && staying.count() * 2 < ids.len()
        {
            *state = State::default();
            if let Some((other, second)) = ids.iter().find(|(_, id)| *id != first) {
                return Err(Error::Unavailable {
                    node: node.to_string(),
                    reason: format!(
                        "the nodes belong to two clusters: it has the cluster id {first:016x}, and {other} has \
                         {second:016x}. Has one of them lost its data? Name the nodes of one cluster only"
                    ),
                });
            }
            state.cluster = Some(first);
        }
        state.is_settled |= all.iter().any(|answer| answer.was_reached);
        let cluster = state.cluster;
        let ours = all
            .iter()
            .filter(|answer| answer.cluster.is_none_or(|id| Some(id) == cluster));
        state
            .connections
            .extend(ours.filter_map(|answer| answer.connection));
        Ok(())
    }

    async fn ask_given(&self, limit: Limit) -> Vec<Told> {
        let given = self.shared.nodes.given();
        let majority = given.len() / 2 + 1;
        let mut asked = JoinSet::new();
        for node in given {
            let client = self.clone();
            asked.spawn(async move { client.ask_cluster(node, limit).await });
        }
        let (mut all, mut end) = (Vec::<Told>::new(), limit.end + STRAGGLERS);
        while let Ok(Some(Ok(told))) = timeout_at(end.into(), asked.join_next()).await {
            all.push(told);
            if all.iter().filter(|answer| answer.cluster.is_some()).count() >= majority {
                end = end.min(Instant::now() + STRAGGLERS);
            }
        }
        all
    }

    /// The id of the cluster, as etcd's API reports it. `None` if the node that answers has not joined a cluster.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn cluster_id(&self) -> Result<Option<u64>, Error> {
        Ok(cluster_in(&self.call(status_call(), Repeat::Read).await?))
    }

    async fn ask_cluster(&self, node: Node, limit: Limit) -> Told {
        let call = status_call();
        let transport = &self.shared.transport;
        let answer = transport
            .send(&node, &call, limit.at_most(PROBE_TIMEOUT))
            .await;
        Told {
            node,
            was_reached: !matches!(&answer, Err(silence) if silence.was_not_sent),
            cluster: answer.as_ref().ok().and_then(cluster_in),
            connection: answer.ok().and_then(|answer| answer.connection),
        }
    }
}
