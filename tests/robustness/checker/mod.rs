//! Checks of histories. They know nothing of clusters.

mod changes;
mod job;
mod lease;
mod register;
mod revisions;

pub(crate) use changes::{Changes, Span, check_changes};
pub(crate) use job::JobRules;
pub(crate) use lease::{LeaseRules, Sign};
pub(crate) use register::{Call, Event, Timestamp, Value, check};
pub(crate) use revisions::{Moment, check_revisions};
