//! The context, extractors and formats that all handlers share.

pub(super) mod api;
pub(super) mod bodies;
pub(super) mod export;
pub(super) mod json;
pub(super) mod options;
pub(super) mod parameters;
pub(super) mod problem_schema;
pub(super) mod route;
pub(super) mod routing;
pub(super) mod sse;
pub(super) mod target;

pub(super) use api::Api;
