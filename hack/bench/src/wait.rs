//! Waits for conditions of other processes.

use std::time::Duration;

use anyhow::{Error, Result};

/// [`rkv_tests::wait::try_until`] for a probe that uses `?`. The probe returns `None` to be called again.
pub(crate) async fn until<T>(
    what: &str,
    limit: Duration,
    mut probe: impl AsyncFnMut() -> Result<Option<T>>,
) -> Result<T> {
    let waited = rkv_tests::wait::try_until(what, limit, async || match probe().await {
        Ok(found) => found.ok_or_else(|| "not yet".to_owned()),
        Err(error) => Err(format!("{error:#}")),
    });
    waited.await.map_err(Error::msg)
}
