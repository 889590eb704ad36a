//! Limits how much is logged about refused and broken connections. Anyone who can reach the port can cause them.

use std::collections::HashSet;
use std::fmt::Display;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// Each distinct line is logged at most once per window.
const WINDOW: Duration = Duration::from_secs(30);

/// The most distinct lines per window. Further lines are only counted.
const MAX_LINES: usize = 100;

/// Logs the reasons of refused and broken connections.
#[derive(Debug)]
pub(super) struct LogThrottle {
    window: Mutex<Window>,
}

#[derive(Debug)]
struct Window {
    began: Instant,
    logged: HashSet<String>,
    suppressed: u64,
}

impl Window {
    fn begin() -> Self {
        Self {
            began: Instant::now(),
            logged: HashSet::new(),
            suppressed: 0,
        }
    }

    /// Whether to log this line.
    fn admits(&mut self, line: String) -> bool {
        let is_new = self.logged.len() < MAX_LINES && self.logged.insert(line);
        self.suppressed += u64::from(!is_new);
        is_new
    }
}

impl LogThrottle {
    pub(super) fn new() -> Self {
        Self {
            window: Mutex::new(Window::begin()),
        }
    }

    /// Logs why a connection failed.
    pub(super) fn note(&self, peer: IpAddr, reason: &dyn Display) {
        let mut window = self.window.lock();
        if window.began.elapsed() >= WINDOW {
            let before = std::mem::replace(&mut *window, Window::begin());
            if before.suppressed > 0 {
                let count = before.suppressed;
                tracing::warn!("{count} more raft connections were refused or broke before");
            }
        }
        if window.admits(format!("{peer}: {reason}")) {
            tracing::warn!(%peer, %reason, "turned a raft connection away");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn duplicate_log_lines_are_suppressed_and_the_number_of_lines_per_window_is_limited() {
        let mut window = Window::begin();
        assert!(window.admits("a".to_owned()));
        assert!(!window.admits("a".to_owned()));
        let logged = (0..1_000).filter(|number| window.admits(number.to_string()));
        assert_eq!(logged.count(), MAX_LINES - 1);
        assert_eq!(window.suppressed, 1_002 - MAX_LINES as u64);
    }
}
