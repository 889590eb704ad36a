//! Where the terms of a log have changed. A node keeps this knowledge after the entries are purged.

use std::collections::BTreeSet;

use prost::Message;
use rkv_wire::{LogId, WireError, impl_wire, schema};

/// The ids of the committed entries before and after each change of the term.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TermChanges(pub BTreeSet<LogId>);

#[derive(Clone, PartialEq, Message)]
struct TermChangesMessage {
    #[prost(message, repeated, tag = "1")]
    ids: Vec<schema::LogId>,
}

impl_wire! { TermChanges as TermChangesMessage; }

impl From<&TermChanges> for TermChangesMessage {
    fn from(changes: &TermChanges) -> Self {
        let ids = changes.0.iter().map(Into::into).collect();
        Self { ids }
    }
}

impl TryFrom<TermChangesMessage> for TermChanges {
    type Error = WireError;

    fn try_from(message: TermChangesMessage) -> Result<Self, WireError> {
        Ok(Self(message.ids.into_iter().map(LogId::from).collect()))
    }
}
