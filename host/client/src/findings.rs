//! The findings of a dry run about the store and the way back, and the node's verdict.

pub use rkv_api::switch::{ExistingKeys, WayBack};

/// A reason not to activate a module.
pub type Objection = rkv_api::switch::Objection<String>;

/// The trial of a module as a key-value store.
pub type StoreReport = rkv_api::switch::StoreReport<String>;

/// The result for one part of the store.
pub type PartReport = rkv_api::switch::PartReport<String>;
