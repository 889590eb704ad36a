//! The middleware that every request passes through.

pub(super) mod browser;
mod cors;
pub(super) mod identity;
mod leader;
mod passage;
mod request_id;
mod sampling;
mod service;

pub(super) use passage::Gate;
