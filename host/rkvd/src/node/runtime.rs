//! The async runtime of a node.

use std::io;
use std::num::NonZero;
use std::thread;

use tokio::runtime::{Builder, Runtime};

use rkv_wasm::{THREAD_STACK_BYTES, mark_guest_stack};

/// With one worker, a long query would block the whole node.
const MIN_WORKERS: usize = 2;

/// A runtime whose threads have enough stack to call the module.
///
/// # Errors
/// If its threads cannot be started.
pub(crate) fn runtime() -> io::Result<Runtime> {
    let processors = thread::available_parallelism().map_or(1, NonZero::get);
    Builder::new_multi_thread()
        .worker_threads(processors.max(MIN_WORKERS))
        .thread_stack_size(THREAD_STACK_BYTES)
        .on_thread_start(mark_guest_stack)
        .enable_all()
        .build()
}
