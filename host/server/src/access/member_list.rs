//! The setting that opens etcd's member list, and the advice that names the setting.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// The minimum time between two lines in the log, since anyone can cause a line.
const ADVICE_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub(super) struct MemberList {
    pub(super) is_public: bool,
    advised: Mutex<Option<Instant>>,
}

impl MemberList {
    pub(super) fn new(is_public: bool) -> Self {
        Self {
            is_public,
            advised: Mutex::new(None),
        }
    }

    /// Logs the way out of a refusal. The response cannot name the flag, because clients compare its text with etcd's.
    pub(super) fn advise(&self) {
        if self.is_advice_due(Instant::now()) {
            tracing::warn!(
                "refused to list the members for a client that is not logged in. If the client cannot log in first, as \
                 Patroni up to 4.1.0, start every node with --public-member-list (RKV_PUBLIC_MEMBER_LIST=true)"
            );
        }
    }

    fn is_advice_due(&self, now: Instant) -> bool {
        let mut advised = self.advised.lock();
        let is_due = advised.is_none_or(|last| now.duration_since(last) >= ADVICE_INTERVAL);
        if is_due {
            *advised = Some(now);
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hint_about_a_refused_member_list_is_logged_at_most_once_a_minute() {
        let (list, start) = (MemberList::new(false), Instant::now());
        let is_due = |seconds| list.is_advice_due(start + Duration::from_secs(seconds));
        let due = [0, 1, 59, 60, 61].map(is_due);
        assert_eq!(due, [true, false, false, true, false]);
    }
}
