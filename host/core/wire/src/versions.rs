//! Versions that let nodes of different releases work together.
//!
//! There are two numbers. Both only grow, and a build supports a range of each:
//!
//! - The **protocol version** of a connection between two nodes is the newest one that both
//!   support.
//! - The **log version** of a cluster decides which kinds of log entries may be used, and by which
//!   rules they are applied. The leader raises it when the operator finishes an upgrade, if all members
//!   support it. Afterwards, nodes with an older build are refused.
//!
//! A node runs only the versions of this release and of the previous one. It can still replay the entries of every
//! earlier log version: see `rkv_state::Rules`.
//!
//! New fields need no new version if an older build may ignore them: see [`Wire`](crate::Wire).

use bytes::Bytes;

use rkv_types::{Secret, failpoint};

use crate::{Content, Proposal};

/// The oldest supported protocol version.
pub const OLDEST_PROTOCOL: u32 = 3;

/// The log version of an empty log. The founder of a cluster raises it at once.
pub const FIRST_LOG: u32 = 1;

/// The log version that [`Proposal::Secret`] begins.
pub const SECRET_LOG: u32 = 12;

/// The oldest log version that a node runs: the newest one of [`PREVIOUS_RELEASE`]. Older data needs `rkvd migrate`.
pub const OLDEST_LOG: u32 = 12;

/// The release from which a rolling upgrade starts.
pub const PREVIOUS_RELEASE: &str = "0.4.0";

/// From this log version on, every member understands a forwarded batch of commands.
pub const BATCH_LOG: u32 = 13;

/// The first log version in which an operator can change raw pairs.
pub const EDITS_LOG: u32 = 13;

/// From this log version on, there are rules on keys, settings, and messages of switches.
pub const RULES_LOG: u32 = 13;

/// The log version of a new cluster.
pub const FOUNDING_LOG: u32 = 13;

/// The newest supported protocol version.
pub fn newest_protocol() -> u32 {
    OLDEST_PROTOCOL + u32::from(is_next())
}

/// The newest supported log version.
pub fn newest_log() -> u32 {
    FOUNDING_LOG + u32::from(is_next())
}

/// Whether this build simulates the next release, for upgrade tests.
#[inline]
pub fn is_next() -> bool {
    failpoint::is_armed("next-version")
}

/// The entries that take a cluster from the log version `from` to `to`. `secret` must be random.
pub fn raising(from: u32, to: u32, secret: Secret) -> impl Iterator<Item = Proposal> {
    let needs_secret = from < SECRET_LOG && to >= SECRET_LOG;
    let reached = if needs_secret { SECRET_LOG } else { from };
    let first = needs_secret.then_some(Proposal::Secret(secret));
    let second = (reached < to).then_some(Proposal::RaiseVersion(to));
    first.into_iter().chain(second)
}

/// The log version that `proposal` needs. A leader refuses it while the cluster has an earlier one.
pub fn log_version_of(proposal: &Proposal) -> u32 {
    match proposal {
        Proposal::Unknown => newest_log(),
        Proposal::Auth(change) if change.needs_log_version_13() => 13,
        Proposal::SetRule(_) => RULES_LOG,
        Proposal::Activate(activation) if activation.extras.if_any().is_some() => RULES_LOG,
        Proposal::Machine { content, .. }
            if matches!(content.proposal(), Proposal::Activate(_)) =>
        {
            log_version_of(content.proposal())
        }
        _ => OLDEST_LOG,
    }
}

/// An entry that only the simulated next release can apply.
pub fn next_entry() -> Content {
    // Field 100 of a proposal, an empty message. Decoding succeeds, because an unknown kind is read
    // as `Proposal::Unknown`.
    Content::read(Bytes::from_static(&[0xa2, 0x06, 0])).unwrap_or_else(|_| Proposal::Unknown.into())
}
