//! Threads with enough stack for guest code.

use std::cell::Cell;
use std::io;
use std::thread;

/// The native stack that a guest may use, in bytes.
///
/// Eight times the stack in linear memory that Rust and C guests have. Most recursions then exhaust
/// the stack in linear memory first, at the same depth on every node. Recursions that use no stack
/// in linear memory, such as the drop of a long linked list, hit this limit instead.
pub(super) const GUEST_STACK_BYTES: usize = 8 << 20;

/// The minimum stack of a thread that calls an [`Instance`](super::Instance), in bytes: half for
/// the guest and half for the host. With less, a recursion in the guest could overflow the stack
/// and end the process.
pub const THREAD_STACK_BYTES: usize = 2 * GUEST_STACK_BYTES;

thread_local! {
    static HAS_GUEST_STACK: Cell<bool> = const { Cell::new(false) };
}

/// Marks the calling thread as one with a stack of [`THREAD_STACK_BYTES`].
pub fn mark_guest_stack() {
    HAS_GUEST_STACK.set(true);
}

/// Runs `work` on a new thread with enough stack, and waits for it.
pub fn with_guest_stack<R: Send>(work: impl FnOnce() -> R + Send) -> io::Result<R> {
    thread::scope(|scope| {
        let thread = thread::Builder::new()
            .name("rkv-module-check".to_owned())
            .stack_size(THREAD_STACK_BYTES)
            .spawn_scoped(scope, || {
                mark_guest_stack();
                work()
            })?;
        thread
            .join()
            .map_err(|_| io::Error::other("the thread panicked"))
    })
}

/// Runs `work` on this thread if that has enough stack, or else on a new one.
pub fn on_guest_stack<R: Send>(work: impl FnOnce() -> R + Send) -> io::Result<R> {
    if HAS_GUEST_STACK.get() {
        Ok(work())
    } else {
        with_guest_stack(work)
    }
}
