//! The async runtime of a node.

use std::io;

use tokio::runtime::{Builder, Runtime};

use rkv_wasm::{THREAD_STACK_BYTES, mark_guest_stack};

/// A runtime with a worker for each processor. Its threads have enough stack to call the module.
///
/// # Errors
/// If its threads cannot be started.
pub(crate) fn runtime() -> io::Result<Runtime> {
    Builder::new_multi_thread()
        .thread_stack_size(THREAD_STACK_BYTES)
        .on_thread_start(mark_guest_stack)
        .enable_all()
        .build()
}
