//! The allocator of the daemon, mimalloc, and the thread that returns its free memory to the system.
//!
//! The flush thread frees the writes that commands have allocated. glibc merges such blocks all at once, on the thread that
//! allocates next, and so delays a command. mimalloc takes them back page by page.

use std::ffi::c_long;
use std::time::Duration;
use std::{io, thread};

use mimalloc::sys::{mi_option_arena_purge_mult, mi_option_purge_delay};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// How long free memory is kept for reuse. With mimalloc's default of 4 s, a node under load would need much more memory.
const KEEP_MS: c_long = 100;

const INTERVAL: Duration = Duration::from_millis(100);

/// Starts a thread that returns free memory until the process ends. mimalloc itself returns memory only during allocations,
/// so an idle node would keep it.
///
/// # Errors
/// If the thread cannot be started.
pub(crate) fn return_freed_memory() -> io::Result<()> {
    mimalloc::option_set(mi_option_purge_delay, KEEP_MS);
    mimalloc::option_set(mi_option_arena_purge_mult, 1);
    let thread = thread::Builder::new().name("rkv-trim".to_owned());
    let started = thread.spawn(|| {
        loop {
            thread::sleep(INTERVAL);
            mimalloc::collect(false);
        }
    });
    started.map(drop)
}
