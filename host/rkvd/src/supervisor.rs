//! Tells systemd how this process is doing, if systemd has started it with `Type=notify`. Otherwise does nothing.

use std::time::Duration;

use sd_notify::NotifyState;

/// The node serves requests.
pub(crate) fn ready() {
    tell(NotifyState::Ready);
}

/// The node is shutting down.
pub(crate) fn stopping() {
    tell(NotifyState::Stopping);
}

/// Notifies systemd's watchdog regularly, for as long as `is_alive` returns true. Never returns.
pub(crate) async fn feed_watchdog(is_alive: impl Fn() -> bool) {
    let Some(timeout) = sd_notify::watchdog_enabled() else {
        return std::future::pending().await;
    };
    loop {
        if is_alive() {
            tell(NotifyState::Watchdog);
        }
        tokio::time::sleep((timeout / 3).max(Duration::from_millis(10))).await;
    }
}

fn tell(state: NotifyState<'_>) {
    if let Err(error) = sd_notify::notify(&[state]) {
        tracing::warn!(%error, "cannot tell systemd how this process is doing");
    }
}
