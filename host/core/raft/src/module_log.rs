//! Fetches a module's log messages from any member. Each node has its own messages.

use std::time::Duration;

use bytes::Bytes;
use rkv_types::{MachineName, NodeId};
use serde_json::Value;

use super::base::AskError;
use super::consensus::Consensus;
use super::peers::{ControlRequest, ControlResponse};

/// The most messages in one answer to a peer. A message has up to 4 KiB, JSON can take six bytes
/// per byte, and a frame has 1 MiB.
const PAGE: usize = 40;

/// The most pages that one request fetches: enough for all messages that a node keeps.
const PAGES: usize = 25;

const DEADLINE: Duration = Duration::from_secs(1);

impl Consensus {
    /// The first messages of a state machine on this node after the one with the id `after`, as JSON for a peer.
    pub(crate) fn messages_for_peer(&self, machine: &MachineName, after: u64) -> Bytes {
        let messages = self
            .machine(machine)
            .map(|handle| handle.handle.registry().messages().after(after));
        let mut messages = messages.unwrap_or_default();
        messages.truncate(PAGE);
        // Plain data: encoding it cannot fail.
        serde_json::to_vec(&messages).unwrap_or_default().into()
    }

    /// The messages of a state machine on another member, after the one with the id `after`.
    pub async fn messages_of(
        &self,
        id: NodeId,
        machine: &MachineName,
        mut after: u64,
    ) -> Result<Vec<Value>, AskError> {
        let node = self.node.view().membership().get_node(&id).cloned();
        let lane = self
            .node
            .network
            .control(id, &node.ok_or(AskError::NoMember(id))?);
        let mut all = Vec::new();
        for _ in 0..PAGES {
            let machine = machine.clone();
            let page = match lane
                .call(ControlRequest::Messages { machine, after }, DEADLINE)
                .await
            {
                Ok(ControlResponse::Messages(json)) => {
                    serde_json::from_slice(&json).map_err(|error| error.to_string())
                }
                Ok(_) => Err("it sent an answer of the wrong kind".to_owned()),
                Err(error) => Err(error.to_string()),
            };
            let page: Vec<Value> = page.map_err(|reason| AskError::NoAnswer(id, reason))?;
            let last = page
                .get(PAGE - 1)
                .and_then(|message| message["id"].as_u64());
            all.extend(page);
            match last {
                Some(last) => after = last,
                None => break,
            }
        }
        Ok(all)
    }
}
