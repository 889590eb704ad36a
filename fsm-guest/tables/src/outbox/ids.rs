//! The ids of messages. A timer or a reply that runs again, after the state was set back, must repeat its ids.

use std::collections::BTreeMap;

use crate::definition::TableInfo;
use crate::failure::MALFORMED;
use crate::text::brief;
use crate::{Result, Uuid, refuse};

/// The longest id that an author may give a message, in bytes.
const MAX_ID_BYTES: usize = 200;

/// One run of a function, from which the ids of its messages and of the timers that it sets are derived.
#[derive(Debug)]
pub(crate) struct Origin {
    id: Uuid,
    /// The number of ids so far for each subject. With one counter for all, another version's additional message would
    /// shift the ids of all later messages.
    counts: BTreeMap<Uuid, u64>,
}

impl Origin {
    pub(crate) fn new(id: Uuid) -> Self {
        let counts = BTreeMap::new();
        Self { id, counts }
    }

    /// The next id for a subject, such as an outbox.
    pub(crate) fn next(&mut self, subject: &[&[u8]]) -> Uuid {
        let subject = Uuid::derived(subject);
        let count = self.counts.entry(subject).or_default();
        *count += 1;
        Uuid::derived(&[
            &self.id.0.to_be_bytes(),
            &subject.0.to_be_bytes(),
            &count.to_be_bytes(),
        ])
    }
}

/// The id of a message for which the author has chosen `text`. All consumers and older modules expect a UUID.
pub(super) fn chosen(outbox: &TableInfo, text: &str) -> Result<Uuid> {
    if text.is_empty() || text.len() > MAX_ID_BYTES {
        let (name, text) = (outbox.layout.name, brief(text));
        return refuse(
            MALFORMED,
            format!(
                "the id of a message for {name} must have 1 to {MAX_ID_BYTES} bytes, unlike `{text}`"
            ),
        );
    }
    let derived = |_| Uuid::derived(&[outbox.layout.stored.as_bytes(), text.as_bytes()]);
    Ok(text.parse::<Uuid>().unwrap_or_else(derived))
}
