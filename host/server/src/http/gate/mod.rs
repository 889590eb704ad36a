//! The middleware that every request passes through.

pub(super) mod browser;
mod cors;
pub(super) mod identity;
mod leader;
mod passage;
mod request_id;

pub(super) use passage::{Gate, pass};
