//! One token bucket.

use std::num::NonZeroU64;

use serde::{Deserialize, Serialize};

/// The unit for tokens: millionths. A rate of a thousandth of a token per second is one unit per
/// millisecond, so nothing has to be rounded.
pub(crate) const MICROTOKENS: u64 = 1_000_000;

/// A bucket that is not full.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Bucket {
    /// Missing tokens at `taken_ms`, in millionths.
    missing: NonZeroU64,
    /// Steady time of the last request.
    taken_ms: u64,
    /// Refill rate in millionths of a token per ms.
    refill: NonZeroU64,
}

impl Bucket {
    /// A bucket with `missing` microtokens missing, or `None` if it is full.
    pub(crate) fn new(missing: u64, now_ms: u64, refill: NonZeroU64) -> Option<Self> {
        Some(Self {
            missing: NonZeroU64::new(missing)?,
            taken_ms: now_ms,
            refill,
        })
    }

    /// The number of missing microtokens.
    pub(crate) fn missing(&self, now_ms: u64) -> u64 {
        let elapsed = now_ms.saturating_sub(self.taken_ms);
        let refilled = elapsed.saturating_mul(self.refill.get());
        self.missing.get().saturating_sub(refilled)
    }

    /// When it will be full, in steady time.
    pub(crate) fn full_ms(&self) -> u64 {
        let wait = self.missing.get().div_ceil(self.refill.get());
        self.taken_ms.saturating_add(wait)
    }
}
