//! The queries that a plain module has answered on this node, which a dry run asks again.

use std::collections::VecDeque;

const MAX_QUERIES: usize = 100;

/// A larger query is not kept.
const MAX_QUERY_BYTES: usize = 4 << 10;

#[derive(Debug, Clone)]
pub(crate) struct RecentQuery {
    pub(crate) caller: Option<String>,
    pub(crate) bytes: Vec<u8>,
}

/// The newest different queries.
#[derive(Debug, Default)]
pub(crate) struct RecentQueries(VecDeque<RecentQuery>);

impl RecentQueries {
    pub(super) fn add(&mut self, caller: Option<&str>, bytes: &[u8]) {
        if bytes.len() > MAX_QUERY_BYTES || self.0.iter().any(|it| it.bytes == bytes) {
            return;
        }
        self.0.truncate(MAX_QUERIES - 1);
        self.0.push_front(RecentQuery {
            caller: caller.map(str::to_owned),
            bytes: bytes.to_vec(),
        });
    }

    /// Newest first.
    pub(crate) fn to_vec(&self) -> Vec<RecentQuery> {
        self.0.iter().cloned().collect()
    }
}
