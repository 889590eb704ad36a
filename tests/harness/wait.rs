//! Waits for conditions instead of fixed times.

use std::time::Duration;

use tokio::time::{Instant, sleep, timeout_at};

/// Interval between two checks.
const POLL: Duration = Duration::from_millis(20);

/// The default timeout. Far longer than any step takes on a loaded machine, so only a hang reaches
/// it.
pub const TIMEOUT: Duration = Duration::from_secs(60);

/// Calls `probe` until it returns `Ok`. An `Err` describes the current state for the message.
///
/// # Panics
///
/// If that takes longer than `within`. The message contains `what` and the last `Err`.
pub async fn until<T>(
    what: &str,
    within: Duration,
    probe: impl AsyncFnMut() -> Result<T, String>,
) -> T {
    let waited = try_until(what, within, probe).await;
    waited.unwrap_or_else(|timeout| panic!("{timeout}"))
}

/// [`until`] with the default [`TIMEOUT`].
pub async fn eventually<T>(what: &str, probe: impl AsyncFnMut() -> Result<T, String>) -> T {
    until(what, TIMEOUT, probe).await
}

/// Like [`until`], but returns the message instead of panicking.
///
/// # Errors
///
/// The message with which [`until`] panics.
pub async fn try_until<T>(
    what: &str,
    within: Duration,
    mut probe: impl AsyncFnMut() -> Result<T, String>,
) -> Result<T, String> {
    let deadline = Instant::now() + within;
    let mut seen = "nothing yet".to_owned();
    loop {
        let looked = timeout_at(deadline, probe()).await;
        let is_late = looked.is_err() || Instant::now() >= deadline;
        match looked {
            Ok(Ok(value)) => return Ok(value),
            Ok(Err(other)) => seen = other,
            Err(_) => {}
        }
        if is_late {
            return Err(format!("waited {within:?} until {what}; last seen: {seen}"));
        }
        sleep(POLL).await;
    }
}

/// Returns `Ok` if `condition` holds, else `seen()`. For use in a `probe`.
pub fn check(condition: bool, seen: impl FnOnce() -> String) -> Result<(), String> {
    if condition { Ok(()) } else { Err(seen()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_wait_returns_the_value_once_the_condition_holds() {
        let mut looks = 0;
        let value = until("third look", TIMEOUT, async || {
            looks += 1;
            check(looks == 3, || format!("look {looks}")).map(|()| "done")
        })
        .await;
        assert_eq!((value, looks), ("done", 3));
    }

    #[tokio::test(start_paused = true)]
    #[should_panic(expected = "until it rains; last seen: sun")]
    async fn a_timed_out_wait_reports_the_last_observed_state() {
        until("it rains", Duration::from_secs(1), async || {
            Err::<(), _>("sun".to_owned())
        })
        .await;
    }

    #[tokio::test(start_paused = true)]
    #[should_panic(expected = "until it answers; last seen: nothing yet")]
    async fn a_probe_that_hangs_does_not_hang_the_wait() {
        until("it answers", Duration::from_secs(1), async || {
            std::future::pending::<Result<(), String>>().await
        })
        .await;
    }
}
