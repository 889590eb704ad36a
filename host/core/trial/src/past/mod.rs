//! States of the past: the machines of a backup in a scratch folder, which apply an archive's log.

mod correction;
mod listing;
mod scratch;

use std::fmt::Display;

pub use correction::Correction;
pub use listing::line;
pub use scratch::{Host, Scratch};

/// Why a state of the past cannot be computed, with the way out.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct PastError(pub String);

/// For the errors of the machines, which come from the scratch folder or from this build.
pub fn failed(error: impl Display) -> PastError {
    PastError(format!(
        "cannot compute the state: {error}. If the disk of the temporary folder is full, set TMPDIR to a larger one"
    ))
}
