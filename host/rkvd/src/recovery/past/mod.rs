//! States of the past, in a scratch folder. `rkv` runs these tools, and turns their lines of JSON into its own output.
//!
//! ```text
//! keys        prints the keys of a backup
//! replay      applies a log to a backup, and prints keys or rows, or writes another backup
//! products    prints rows or pairs, or runs one call again
//! log_input   reads the log that `rkv` sends
//! ```

mod keys;
mod log_input;
mod products;
mod replay;

use rkv_trial::past::{Host, PastError, failed};

pub(crate) use keys::{KeysOptions, keys};
pub(crate) use replay::{ReplayOptions, replay};

use super::RecoveryError;

fn host() -> Result<Host, RecoveryError> {
    Ok(Host {
        engine: crate::check::cache::engine()?,
        memory: crate::memory::for_modules(),
    })
}

impl From<PastError> for RecoveryError {
    fn from(error: PastError) -> Self {
        Self::Past(error.0)
    }
}
