//! Request handling that the REST API (`http`) and etcd's API (`etcd`) share.
//!
//! This is the lowest layer of the crate: it imports neither the protocols nor the services.

mod address;
pub(crate) mod body;
pub(crate) mod content;
mod headers;
mod listeners;
mod method;
mod origin;
mod problem;
pub(crate) mod remedy;
pub(crate) mod tls;

pub(crate) use address::client_address;
pub(crate) use body::BodyReader;
pub(crate) use headers::Headers;
pub(crate) use listeners::{Listeners, TooManyListeners};
pub(crate) use method::wrong_method;
pub(crate) use origin::{Monitoring, Relayed, RequestId, client_command};
pub(crate) use problem::Problem;

/// A response that is not ready yet.
pub(crate) type Answer = futures::future::BoxFuture<'static, axum::response::Response>;

/// Answers the requests of one route.
pub(crate) type Handler = dyn Fn(axum::extract::Request) -> Answer + Send + Sync;

/// The path of a gRPC service, and its handler.
pub(crate) type GrpcService = (String, std::sync::Arc<Handler>);
