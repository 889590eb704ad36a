//! Limits the memory, the tables and the results of an instance.

use wasmtime::{ResourceLimiter, Result};

use rkv_types::{Limits, failpoint};

use super::trap::Fault;

/// The maximum size of the results of one call: all outcomes and events of a batch, all answers of
/// queries, or a chunk of a snapshot. More is [`rkv_types::TrapKind::AnswerTooLarge`]. Limits how much memory
/// a module can make the host allocate.
pub const MAX_RESPONSE_BYTES: usize = 64 << 20;

/// The minimum fuel for steps of a snapshot or a restore. They must work even if the limit for
/// entries is very low.
pub(super) const CHUNK_FUEL: u64 = 10_000_000_000;

/// The maximum number of core instances in a component. A Rust guest has 4, a Python guest about
/// 30.
const CORE_INSTANCES: usize = 256;
/// The maximum number of tables in all core instances.
pub(super) const TABLES: u32 = 64;
/// The maximum number of linear memories. Toolchains use one for each nested component.
pub(super) const MEMORIES: u32 = 16;

/// Limits the memory and tables of one store.
///
/// The guest may continue after a refusal. But whether memory is refused depends on the heap, which
/// can differ between nodes. So every refusal is recorded.
#[derive(Debug)]
pub(super) struct Limiter {
    memory_limit: usize,
    memory_bytes: usize,
    table_limit: usize,
    table_elements: usize,
    refused: bool,
    system_refused: bool,
}

impl Limiter {
    pub(super) fn new(limits: &Limits) -> Self {
        Self {
            memory_limit: usize::try_from(limits.memory_bytes).unwrap_or(usize::MAX),
            memory_bytes: 0,
            table_limit: usize::try_from(limits.table_elements).unwrap_or(usize::MAX),
            table_elements: 0,
            refused: false,
            system_refused: false,
        }
    }

    /// Changes the size up to which the memories may grow. They may be larger already.
    pub(super) fn limit_memory(&mut self, bytes: u64) {
        self.memory_limit = usize::try_from(bytes).unwrap_or(usize::MAX);
    }

    /// The size of all linear memories in bytes.
    pub(super) fn memory_bytes(&self) -> u64 {
        self.memory_bytes as u64
    }

    /// Whether any request was refused, by these limits or by the system.
    pub(super) fn refused(&self) -> bool {
        self.refused
    }

    /// Records that the host has refused the instance something other than linear memory.
    pub(super) fn refuse(&mut self) {
        self.refused = true;
    }

    /// Fails if the OS has refused memory that these limits allow. Other nodes may have received
    /// that memory, so nothing that the instance has done since counts as a result, not even a
    /// trap.
    pub(super) fn check_system(&self) -> Result<(), Fault> {
        if self.system_refused {
            return Err(Fault::Node("the system has no memory left".to_owned()));
        }
        Ok(())
    }
}

impl ResourceLimiter for Limiter {
    fn memory_growing(
        &mut self,
        current: usize,
        desired: usize,
        maximum: Option<usize>,
    ) -> Result<bool> {
        let total = self
            .memory_bytes
            .saturating_add(desired.saturating_sub(current));
        if total > self.memory_limit || maximum.is_some_and(|maximum| desired > maximum) {
            self.refused = true;
            return Ok(false);
        }
        if failpoint::is_armed("no-system-memory") {
            self.memory_grow_failed(wasmtime::Error::msg("a failpoint is armed"))?;
            return Ok(false);
        }
        self.memory_bytes = total;
        Ok(true)
    }

    fn memory_grow_failed(&mut self, error: wasmtime::Error) -> Result<()> {
        let bytes = self.memory_bytes;
        tracing::error!(%error, bytes, "the system has no memory left for a module");
        (self.refused, self.system_refused) = (true, true);
        Ok(())
    }

    fn table_growing(
        &mut self,
        current: usize,
        desired: usize,
        maximum: Option<usize>,
    ) -> Result<bool> {
        let total = self
            .table_elements
            .saturating_add(desired.saturating_sub(current));
        if total > self.table_limit || maximum.is_some_and(|maximum| desired > maximum) {
            self.refused = true;
            return Ok(false);
        }
        self.table_elements = total;
        Ok(true)
    }

    fn instances(&self) -> usize {
        CORE_INSTANCES
    }

    fn tables(&self) -> usize {
        TABLES as usize
    }

    fn memories(&self) -> usize {
        MEMORIES as usize
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limiter() -> Limiter {
        Limiter::new(&Limits {
            memory_bytes: 100,
            table_elements: 10,
            ..Limits::DEFAULT
        })
    }

    #[test]
    fn memory_is_granted_up_to_the_limit() {
        let mut limiter = limiter();
        assert!(limiter.memory_growing(0, 60, None).unwrap());
        assert!(limiter.memory_growing(60, 100, None).unwrap());
        assert!(!limiter.refused());
        assert!(
            !limiter.memory_growing(0, 1, None).unwrap(),
            "another memory"
        );
        assert!(limiter.refused());
        assert_eq!(limiter.memory_bytes(), 100);
    }

    #[test]
    fn a_failed_system_allocation_is_recorded_by_the_limiter() {
        let mut limiter = limiter();
        assert!(limiter.memory_growing(0, 10, None).unwrap());
        limiter
            .memory_grow_failed(wasmtime::Error::msg("no memory"))
            .unwrap();
        assert!(limiter.refused() && limiter.check_system().is_err());
    }

    #[test]
    fn the_table_element_limit_applies_to_the_sum_of_all_tables() {
        let mut limiter = limiter();
        assert!(limiter.table_growing(0, 6, None).unwrap());
        assert!(!limiter.table_growing(0, 6, None).unwrap());
        assert!(limiter.refused());
    }
}
