//! A state of keys of 16 bytes with values of 100.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use tokio::task::JoinSet;

use crate::client::Connection;
use crate::node::Node;

/// Keys per request. This is the maximum.
pub(crate) const BATCH: u64 = 100;
const VALUE_BYTES: usize = 100;
/// Number of connections for loading.
const LOADERS: u64 = 8;
/// Timeout for a refused batch.
const LOAD_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_PAUSE: Duration = Duration::from_millis(50);

pub(crate) fn key(number: u64) -> String {
    format!("key-{number:012}")
}

/// A value that contains the number of its write.
pub(crate) fn value(count: u64) -> String {
    format!("{count:<VALUE_BYTES$}")
}

/// The number of the write that a value contains.
pub(crate) fn count_of(value: &[u8]) -> Option<u64> {
    std::str::from_utf8(value).ok()?.trim_end().parse().ok()
}

/// Writes `value` to the first `keys` keys.
pub(crate) async fn load(node: &Node, keys: u64, value: &str) -> Result<()> {
    let mut loaders = JoinSet::new();
    for loader in 0..LOADERS {
        let connection = node.connect()?;
        let batches = (loader * BATCH..keys).step_by((LOADERS * BATCH) as usize);
        loaders.spawn(load_batches(connection, batches, keys, value.to_owned()));
    }
    while let Some(loader) = loaders.join_next().await {
        loader??;
    }
    Ok(())
}

async fn load_batches(
    mut connection: Connection,
    batches: impl Iterator<Item = u64>,
    keys: u64,
    value: String,
) -> Result<()> {
    for first in batches {
        let pairs: serde_json::Map<_, _> = (first..keys.min(first + BATCH))
            .map(|number| (key(number), value.as_str().into()))
            .collect();
        let body = serde_json::to_vec(&pairs)?;
        let deadline = Instant::now() + LOAD_TIMEOUT;
        loop {
            let response = connection.post("/keys", &body).await?;
            if response.status == 200 {
                break;
            }
            // There can be an election if the machine is busy, which is not part of the
            // measurement.
            let can_retry = response.status == 503 && Instant::now() < deadline;
            ensure!(can_retry, response.summary());
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_and_values_have_the_documented_sizes() {
        assert_eq!(key(999_999).len(), 16);
        assert_eq!(value(123).len(), 100);
        assert_eq!(count_of(value(123).as_bytes()), Some(123));
        assert_eq!(count_of(b"something else"), None);
    }
}
