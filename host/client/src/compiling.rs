//! Requests that a node may answer only after a module is compiled.

use std::time::{Duration, Instant};

use crate::Client;
use crate::answer::{Answer, Limit, nothing_within};
use crate::transport::{Call, Node, Silence};

/// How long a leader waits for the voters to compile a module.
const COMPILE_TIME: Duration = Duration::from_secs(120);

const PROBES_PER_TIMEOUT: u32 = 8;

impl Client {
    /// Sends one attempt, which gets [`COMPILE_TIME`] beyond `limit` while the node answers probes.
    pub(crate) async fn send_patiently(
        &self,
        node: &Node,
        call: &Call,
        limit: Limit,
    ) -> Result<Answer, Silence> {
        // A node that is silent from the start must not make the outcome unknown, and must leave time for the next node.
        self.probe(node, limit.at_most(self.timeout / 2))
            .await
            .map_err(|silence| Silence {
                was_not_sent: true,
                ..silence
            })?;
        let longer = Limit {
            silence: limit.silence + COMPILE_TIME,
            end: limit.end + COMPILE_TIME,
        };
        tokio::select! {
            sent = self.send(node, call, longer) => sent,
            () = self.until_silent(node) => Err(Silence::new(false, nothing_within(self.timeout))),
        }
    }

    /// Returns when a node has answered no probe within the timeout.
    async fn until_silent(&self, node: &Node) {
        let mut limit = Limit::of(self.timeout);
        while Instant::now() < limit.end {
            tokio::time::sleep(self.timeout / PROBES_PER_TIMEOUT).await;
            if self.probe(node, limit).await.is_ok() {
                limit = Limit::of(self.timeout);
            }
        }
    }

    /// Any status counts, because an activation may be the repair of an unhealthy node.
    async fn probe(&self, node: &Node, limit: Limit) -> Result<(), Silence> {
        let call = Call::get("/livez");
        self.shared
            .transport
            .send(node, &call, limit)
            .await
            .map(drop)
    }
}
