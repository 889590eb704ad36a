//! The counters in C and in Python keep to the interface, and to the letter of their documentation.
//!
//! Both do the same and have the same snapshots, so all that is checked here is checked with both.

#[path = "../common/mod.rs"]
mod common;
mod histories;
mod model;
mod snapshots;
mod subject;
