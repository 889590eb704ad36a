//! The documented JSON, defined without the server's types.
//!
//! Fields that can be `null` are still required, so a renamed field fails.

use std::collections::BTreeMap;

use serde::{Deserialize, Deserializer};

/// The name of the state machine that `/fsm` addresses.
pub const MAIN: &str = "main";

fn present<'de, D, T>(deserializer: D) -> Result<Option<T>, D::Error>
where
    D: Deserializer<'de>,
    T: Deserialize<'de>,
{
    Option::deserialize(deserializer)
}

/// An error body (RFC 9457) with rkv's extensions.
#[derive(Debug, Clone, Deserialize)]
pub struct Problem {
    /// A URI reference that names the kind of problem.
    #[serde(rename = "type")]
    pub kind: String,
    /// The kind of problem in a few words.
    pub title: String,
    /// The HTTP status.
    pub status: u16,
    /// The cause of this error.
    pub detail: String,
    /// A stable code for programs.
    pub code: String,
    /// Whether the same request may succeed later.
    pub retryable: bool,
    /// `unknown` or `not_applied`, if the request was a write.
    pub outcome: Option<String>,
    /// The limit that the request exceeded.
    pub limit: Option<u64>,
    /// The revision of the key, if a precondition failed. 0 if there is no such key.
    pub revision: Option<i64>,
    /// The error of the state machine, if it refused the request.
    pub failure: Option<Failure>,
}

/// A refusal by the state machine.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct Failure {
    /// A number that the module documents.
    pub code: u32,
    /// One line for people.
    pub message: String,
}

/// One element of `GET /servers`.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct Server {
    /// The node's id.
    pub id: u64,
    /// The node's `--name`, if it has one.
    pub name: Option<String>,
    /// The address for peers.
    pub addr: String,
    /// The address for clients.
    pub http_addr: String,
    /// `voter` or `learner`.
    pub role: String,
    /// Whether it is the leader, as far as the queried node knows.
    pub leader: bool,
    /// Whether it answers the queried node.
    pub reachable: bool,
    /// Time since its last answer.
    #[serde(deserialize_with = "present")]
    pub last_contact_ms: Option<u64>,
}

/// `GET /stats`.
#[derive(Debug, Clone, Deserialize)]
pub struct Stats {
    /// The node's id.
    pub id: u64,
    /// The version of rkvd.
    pub version: String,
    /// The log version that the cluster uses.
    pub log_version: u32,
    /// The newest log version that the node can apply.
    pub newest_log_version: u32,
    /// `Leader`, `Follower`, `Candidate` or `Learner`.
    pub state: String,
    /// Its current term.
    pub term: u64,
    /// The leader, if known.
    #[serde(deserialize_with = "present")]
    pub leader: Option<u64>,
    /// Index of the newest entry in its log.
    #[serde(deserialize_with = "present")]
    pub last_log_index: Option<u64>,
    /// Index up to which it knows the log to be committed.
    #[serde(deserialize_with = "present")]
    pub committed_index: Option<u64>,
    /// Index of the newest entry that its state machine has applied.
    #[serde(deserialize_with = "present")]
    pub applied_index: Option<u64>,
    /// Index of the newest entry in its newest snapshot.
    #[serde(deserialize_with = "present")]
    pub snapshot_index: Option<u64>,
    /// Index of the newest entry that its log no longer holds.
    #[serde(deserialize_with = "present")]
    pub purged_index: Option<u64>,
    /// The ids of the voters.
    pub voters: Vec<u64>,
    /// The ids of the learners.
    pub learners: Vec<u64>,
    /// The machine `main`.
    pub fsm: FsmStats,
    /// The other machines. Missing from the JSON if there are none.
    #[serde(default)]
    pub machines: BTreeMap<String, FsmStats>,
}

impl Stats {
    /// All state machines with their names, the main one first.
    pub fn all_machines(&self) -> impl Iterator<Item = (&str, &FsmStats)> {
        let others = self.machines.iter().map(|(name, fsm)| (name.as_str(), fsm));
        [(MAIN, &self.fsm)].into_iter().chain(others)
    }
}

/// One machine in [`Stats`].
#[derive(Debug, Clone, Deserialize)]
pub struct FsmStats {
    /// The digest of the results of all applied commands.
    #[serde(deserialize_with = "present")]
    pub digest: Option<Mark>,
    /// The digest of the module's state in the newest snapshot.
    #[serde(deserialize_with = "present")]
    pub state_digest: Option<Mark>,
    /// Why the node does not serve its state.
    #[serde(deserialize_with = "present")]
    pub quarantine: Option<String>,
    /// How often the node replaced its state with that of a peer.
    pub repairs: u64,
    /// Linear memory of the instance, in bytes.
    pub memory_bytes: u64,
    /// Commands that trapped since the start.
    pub traps: u64,
    /// The log indexes of its snapshots.
    pub snapshots: Vec<u64>,
}

/// A digest and the log index up to which it applies.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct Mark {
    /// The log index.
    pub index: u64,
    /// 64 hexadecimal digits.
    pub digest: String,
}

/// `GET /stats?scope=cluster`.
#[derive(Debug, Clone, Deserialize)]
pub struct ClusterStats {
    /// All members.
    pub nodes: Vec<NodeStats>,
}

/// One node in [`ClusterStats`].
#[derive(Debug, Clone, Deserialize)]
pub struct NodeStats {
    /// The node's id.
    pub id: u64,
    /// Whether it answered.
    pub reachable: bool,
    /// The node's statistics.
    #[serde(deserialize_with = "present")]
    pub stats: Option<Stats>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_nullable_field_may_be_null_but_not_missing() {
        let null = r#"{"id":1,"reachable":false,"stats":null}"#;
        assert!(serde_json::from_str::<NodeStats>(null).is_ok());
        let renamed = r#"{"id":1,"reachable":false,"figures":null}"#;
        assert!(serde_json::from_str::<NodeStats>(renamed).is_err());
    }
}
