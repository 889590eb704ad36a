//! Consecutive committed entries, as `GET /log` sends them and an archive stores them.

use prost::Message;

use crate::codec::{Wire, WireError, take};
use crate::{Bytes, Entry, Proposal, proposal_of};

#[derive(Clone, PartialEq, Message)]
struct PageMessage {
    #[prost(bytes = "bytes", repeated, tag = "1")]
    entries: Vec<Bytes>,
}

/// Encodes entries. No entries give no bytes.
pub fn write_page(entries: &[Entry]) -> Vec<u8> {
    let entries = entries.iter().map(|entry| entry.to_wire().into()).collect();
    PageMessage { entries }.encode_to_vec()
}

/// Decodes the result of [`write_page`].
pub fn read_page(bytes: Bytes) -> Result<Vec<Entry>, WireError> {
    let PageMessage { entries } = take(bytes)?;
    entries.into_iter().map(Entry::read).collect()
}

impl Proposal {
    /// The name of the addressed machine, and the proposal for it.
    pub fn addressed(&self) -> (&str, &Self) {
        match self {
            Self::Machine { machine, content } => (machine.as_str(), content.proposal()),
            for_main => (rkv_types::MAIN_MACHINE, for_main),
        }
    }
}

/// The leader's wall clock in an entry, in ms since 1970. Only commands, activations and changes of rules have one.
pub fn time_of(entry: &Entry) -> Option<u64> {
    match proposal_of(entry)?.addressed().1 {
        Proposal::Command(command) => Some(command.wall_ms),
        Proposal::Activate(activation) => Some(activation.time_ms),
        Proposal::SetRule(rule) => Some(rule.time_ms),
        _ => None,
    }
}
