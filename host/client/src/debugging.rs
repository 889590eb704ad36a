//! The failures of a machine, replays of its calls, and the activity of a node. All need the role root.

use bytes::Bytes;
pub use rkv_api::cluster::activity::{Activity, Busy, SlowRequest};
pub use rkv_api::machines::failures::{
    Ending, FailureGroup, Failures, ModuleName, ReadPair, RecordedCall, Replay, RetriedFailure,
    WrittenPair,
};

use crate::call::Repeat;
use crate::keys::encoded;
use crate::transport::Call;
use crate::{Client, Error};

/// Names a call that a node has recorded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Recorded {
    /// The command at this log index.
    Index(u64),
    /// The failed query with this [number](RecordedCall::query).
    Query(u64),
}

/// The options of [`Client::replay`].
#[derive(Debug, Clone, Default)]
pub struct ReplayOptions {
    /// A component that runs the call instead of the recorded module. It is not uploaded.
    pub module: Bytes,
    /// The rule that this component replaces, if there are several.
    pub rule: Option<String>,
    /// The member that runs the replay. `None` is the node that answers.
    pub node: Option<u64>,
}

fn on_node(node: Option<u64>) -> String {
    node.map(|node| format!("node={node}")).unwrap_or_default()
}

impl Client {
    /// The recent calls of the machine that have trapped or thrown on a member, or else on the node that answers.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn failures(&self, node: Option<u64>) -> Result<Failures, Error> {
        self.get_json(&self.route(&format!("failures?{}", on_node(node))))
            .await
    }

    /// Runs a recorded call of the machine again, on a copy of the state that it saw. Changes nothing.
    ///
    /// # Errors
    /// See [`Error`]. The code is `not_recorded` if the node no longer has the call.
    pub async fn replay(&self, call: Recorded, options: ReplayOptions) -> Result<Replay, Error> {
        let call = match call {
            Recorded::Index(index) => format!("index={index}"),
            Recorded::Query(number) => format!("query={number}"),
        };
        let rule = options
            .rule
            .map(|rule| format!("&rule={}", encoded(&rule)))
            .unwrap_or_default();
        let target = self.route(&format!("replay?{call}{rule}&{}", on_node(options.node)));
        self.call(
            Call::post(target, options.module)
                .slow(self.timeout)
                .compiling(),
            Repeat::Read,
        )
        .await?
        .json()
    }

    /// The latency, the busiest callers and key prefixes, and the slow requests of a member, or else of the node that answers.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn activity(&self, node: Option<u64>) -> Result<Activity, Error> {
        self.get_json(&format!("/activity?{}", on_node(node))).await
    }
}
