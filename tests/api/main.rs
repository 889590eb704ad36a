//! The answer to each request, on a leader and on a follower.

mod batches;
mod bodies;
mod browse;
mod browsers;
mod connections;
mod console;
mod events;
mod idempotency;
mod keys;
mod lagging;
mod leases;
mod limits;
mod membership;
mod openapi;
mod parameters;
mod problems;
mod proxy;
mod reads;
mod recipes;
mod redirects;
mod routes;
mod status;
mod store;
mod tls;
mod users;
mod watches;
