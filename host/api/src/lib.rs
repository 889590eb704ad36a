//! The JSON bodies of rkv's HTTP API. The server writes these types, the client reads them, and `/openapi.json` describes them.
//!
//! The doc comments become the descriptions in the OpenAPI document. A reader must accept the bodies of a newer node, so the
//! types of responses ignore unknown fields.

pub mod access;
pub mod batch;
pub mod cluster;
pub mod machines;
pub mod problem;
pub mod rules;
pub mod services;
pub mod store;
pub mod switch;
pub mod text;
