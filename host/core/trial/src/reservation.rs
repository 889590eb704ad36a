//! Shares the memory that the live machines leave among the modules that run beside them.

use std::time::Duration;

use parking_lot::Mutex;
use rkv_machine::{MachineError, MachineHandle};
use rkv_types::Limits;

/// The least memory that a try needs, unless the module's limit is lower.
const MIN_MEMORY_BYTES: u64 = 8 << 20;

/// How often a try looks whether others have freed their memory.
const MEMORY_POLL: Duration = Duration::from_millis(20);

/// Why a try has no result. What the module does is never an error, but a part of the report.
#[derive(Debug, thiserror::Error)]
pub enum TryError {
    /// The deadline has passed.
    #[error("the module could not be tried in time: the deadline of the trial has passed")]
    Deadline,
    /// The node has no memory for another instance.
    #[error(
        "trying the module needs at least {} MiB of memory, and this node has {} MiB free for modules",
        needed_bytes.div_ceil(1 << 20), free_bytes >> 20
    )]
    NoMemory {
        /// A lower bound.
        needed_bytes: u64,
        /// The memory that the live machines leave free.
        free_bytes: u64,
    },
    /// This node cannot run the module, or has no state that it can use.
    #[error(transparent)]
    Machine(#[from] MachineError),
}

/// The bytes that all tries of this process have reserved.
static RESERVED: Mutex<u64> = Mutex::new(0);

/// The memory limit of the candidate during a try: its own limit, or less if the live machines leave less.
pub(crate) struct Reservation(pub(crate) u64);

impl Reservation {
    /// Waits for other tries that have the memory. The caller's deadline bounds that.
    pub(crate) async fn wait(
        machine: &MachineHandle,
        limits: &Limits,
        live_bytes: u64,
    ) -> Result<Self, TryError> {
        let free_bytes = (machine.registry().memory().total).saturating_sub(live_bytes);
        let bytes = limits.memory_bytes.min(free_bytes);
        let needed_bytes = MIN_MEMORY_BYTES.min(limits.memory_bytes);
        if bytes < needed_bytes {
            return Err(TryError::NoMemory {
                needed_bytes,
                free_bytes,
            });
        }
        loop {
            if let Some(reservation) = Self::take(bytes, free_bytes) {
                return Ok(reservation);
            }
            tokio::time::sleep(MEMORY_POLL).await;
        }
    }

    fn take(bytes: u64, free_bytes: u64) -> Option<Self> {
        let mut reserved = RESERVED.lock();
        *reserved = reserved
            .checked_add(bytes)
            .filter(|sum| *sum <= free_bytes)?;
        Some(Self(bytes))
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        *RESERVED.lock() -= self.0;
    }
}
