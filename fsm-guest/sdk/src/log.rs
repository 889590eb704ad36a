//! Writes to the log of the node that runs the state machine.
//!
//! The host truncates long lines and drops lines above a rate limit. Native tests write to stderr.

/// Writes an error.
pub fn error(message: &str) {
    write(1, message);
}

/// Writes a warning.
pub fn warn(message: &str) {
    write(2, message);
}

/// Writes information for operators.
pub fn info(message: &str) {
    write(3, message);
}

/// Writes information for developers.
pub fn debug(message: &str) {
    write(4, message);
}

/// Writes a detail.
pub fn trace(message: &str) {
    write(5, message);
}

#[cfg(target_arch = "wasm32")]
fn write(level: u32, message: &str) {
    crate::bindings::rkv::fsm::log::write(level, message);
}

#[cfg(not(target_arch = "wasm32"))]
fn write(level: u32, message: &str) {
    let name = ["error", "warn", "info", "debug", "trace"][level as usize - 1];
    eprintln!("{name}: {message}");
}
