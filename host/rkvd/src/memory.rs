//! Divides the memory of this process among the host, modules and answers.

use rkv_machine::NodeMemory;

const MIB: u64 = 1 << 20;

/// The memory of a node without data: code, buffers, and the memory that the allocator keeps.
const PROCESS_BYTES: u64 = 48 * MIB;

/// Limit on the memory that is reserved for the host: recent log entries, request bodies, answers,
/// snapshots.
const MAX_HOST_BYTES: u64 = 1 << 30;

/// Limit on the total size of the answers in flight.
const MAX_ANSWER_BYTES: u64 = 256 * MIB;

/// Address space of a 32-bit module.
const MAX_MODULE_BYTES: u64 = 4 << 30;

/// The memory that this node has for modules.
///
/// The host reserves a quarter of the process's memory, 1 GiB at most, in addition to what the
/// process itself needs. One module gets half of the rest, because two instances coexist while a
/// module is replaced or its heap is compacted.
pub(crate) fn for_modules() -> NodeMemory {
    let limit = rkv_memory::limit();
    NodeMemory {
        each: share_of_module(limit),
        total: limit.map_or(u64::MAX, share_of_modules),
    }
}

fn share_of_modules(limit: u64) -> u64 {
    let host = (limit / 4).min(MAX_HOST_BYTES);
    (limit - host).saturating_sub(PROCESS_BYTES)
}

/// Limit on the total size of the etcd API's answers in flight, in bytes. As JSON, an answer needs
/// five times its size.
pub(crate) fn for_answers() -> usize {
    let limit = rkv_memory::limit().unwrap_or(u64::MAX);
    usize::try_from((limit / 16).clamp(MIB, MAX_ANSWER_BYTES)).unwrap_or(usize::MAX)
}

fn share_of_module(limit: Option<u64>) -> u64 {
    let Some(limit) = limit else {
        return MAX_MODULE_BYTES;
    };
    let share = share_of_modules(limit) / 2 / MIB * MIB;
    share.clamp(MIB, MAX_MODULE_BYTES)
}

#[cfg(test)]
mod tests {
    use super::*;

    const GIB: u64 = 1 << 30;

    #[test]
    fn a_module_gets_half_of_the_memory_that_is_not_reserved() {
        assert_eq!(share_of_module(Some(128 << 20)), 24 << 20);
        assert_eq!(share_of_module(Some(1536 << 20)), 552 << 20);
        assert_eq!(share_of_module(Some(8 * GIB)), 3560 << 20);
        assert_eq!(share_of_module(Some(64 * GIB)), 4 * GIB);
        assert_eq!(share_of_module(None), 4 * GIB);
        assert_eq!(share_of_module(Some(0)), 1 << 20);
    }
}
