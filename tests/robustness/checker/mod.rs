//! Checks of histories. They know nothing of clusters.

mod changes;
mod counter;
mod job;
mod lease;
mod register;
mod revisions;
mod search;

pub(crate) use changes::{Changes, Span, check_changes};
pub(crate) use counter::{Count, check_counter};
pub(crate) use job::JobRules;
pub(crate) use lease::{LeaseRules, Sign};
pub(crate) use register::{Call, Event, Timestamp, Value};
pub(crate) use revisions::{Moment, check_revisions};
pub(crate) use search::check;
