//! Committed log entries, which an archiver stores after a [backup](Client::backup).

use bytes::Bytes;

use crate::answer::Answer;
use crate::call::Repeat;
use crate::transport::Call;
use crate::{Client, Error};

/// A place in the history of a cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Position {
    /// The same for a cluster and for all clusters that were restored or recovered from it.
    pub family: u64,
    /// The id of the cluster.
    pub cluster: u128,
    /// The last entry.
    pub index: u64,
    /// A time at which that entry existed, in ms since 1970, or 0 if none is known.
    pub time_ms: u64,
}

impl Position {
    pub(crate) fn of(answer: &Answer) -> Result<Self, Error> {
        let text = |name: &str| answer.headers.get(name)?.to_str().ok();
        let read = || {
            Some(Self {
                family: u64::from_str_radix(text("rkv-family")?, 16).ok()?,
                cluster: u128::from_str_radix(text("rkv-cluster")?, 16).ok()?,
                index: text("rkv-index")?.parse().ok()?,
                time_ms: text("rkv-time")?.parse().ok()?,
            })
        };
        read().ok_or_else(|| Error::Answer {
            node: answer.node.to_string(),
            reason: "it names no position in the log".to_owned(),
        })
    }
}

/// Consecutive committed entries.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct LogPage {
    /// The end of the page. Without `has_more`, no later entry was acknowledged before its time.
    pub end: Position,
    /// Whether further entries are committed.
    pub has_more: bool,
    /// The first 8 bytes of the SHA-256 of a page that has only the entry before this page, unless the node has purged that entry.
    pub before: Option<u64>,
    /// The entries, which only `rkvd` can read.
    pub bytes: Bytes,
}

impl LogPage {
    fn of(answer: Answer) -> Result<Self, Error> {
        let text = |name: &str| answer.headers.get(name)?.to_str().ok();
        Ok(Self {
            end: Position::of(&answer)?,
            has_more: text("rkv-more") == Some("true"),
            before: text("rkv-before").and_then(|before| u64::from_str_radix(before, 16).ok()),
            bytes: answer.body,
        })
    }
}

impl Client {
    /// Tells a node, for its metrics, how many faults the caller has found in its archive. Needs the role root.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn report_archive_faults(&self, faults: u64) -> Result<(), Error> {
        let call = Call::get(format!("/log?faults={faults}"));
        self.call(call, Repeat::Read).await.map(drop)
    }

    /// The first committed entries after `after`, or without it an empty page at the end of the log. `archived_ms` is the
    /// newest time that the caller can restore, for the node's metrics. Needs the role root.
    ///
    /// # Errors
    /// See [`Error`]. The code is `log_purged` if no known node has the next entry any more.
    pub async fn log_after(&self, after: Option<u64>, archived_ms: u64) -> Result<LogPage, Error> {
        let after = after.map_or_else(String::new, |index| format!("&after={index}"));
        let target = format!("/log?archived={archived_ms}{after}");
        let nodes = &self.shared.nodes;
        let mut asked = 0;
        loop {
            let node = nodes.current().ok_or(Error::NoNodes)?;
            asked += 1;
            match self.call(Call::get(target.clone()), Repeat::Read).await {
                // A node that has just joined has a shorter log than the others.
                Err(error) if error.code() == Some("log_purged") && asked < nodes.len() => {
                    nodes.skip(&node)
                }
                answer => return LogPage::of(answer?),
            }
        }
    }
}
