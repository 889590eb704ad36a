//! The writes of all scenarios.

use std::time::{Duration, Instant};

use anyhow::Result;

use crate::client::Connection;

/// The value of a write. 64 bytes are typical for sessions and locks.
pub(crate) const VALUE: &[u8; 64] = &[b'v'; 64];

/// Number of keys per writer. They are overwritten, so that the state does not grow.
const KEYS: u64 = 1000;

/// Writes one of the writer's keys and returns the latency.
pub(crate) async fn put(
    connection: &mut Connection,
    writer: usize,
    count: u64,
) -> Result<Duration> {
    let path = format!("/keys/bench-{writer}-{}", count % KEYS);
    let start = Instant::now();
    let response = connection.post(&path, VALUE).await?;
    let took = start.elapsed();
    response.success()?;
    Ok(took)
}
