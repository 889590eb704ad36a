//! Records the old values of changed keys for the [rollback states](crate::rollback), and returns to them.

use super::Map;
use crate::rollback::{MAX_ROLLBACK_PAIRS, tagged, untagged};
use crate::stats::rollback_key;
use crate::{MapError, Past, RollbackState, Stats};

impl Map {
    /// Tells the rollback states that a key has changed from `old` to `new`.
    pub(super) fn record(
        &mut self,
        key: &[u8],
        old: Option<&[u8]>,
        new: Option<&[u8]>,
    ) -> Result<(), MapError> {
        let pairs = |stats: &Stats| stats.sum(false, |tally| tally.pairs);
        // Compare with `==`: a rollback state that exceeded the limit before the map became bounded is kept.
        let was_full = self.is_bounded && pairs(&self.stats) == MAX_ROLLBACK_PAIRS;
        let newest = self.stats.rollbacks.len() - 1;
        let mut is_added = false;
        for at in 0..=newest {
            let state = &self.stats.rollbacks[at];
            if at < newest && !state.is_protected {
                continue;
            }
            let key = rollback_key(state.since, key);
            let first = self.read(&key)?;
            // Only one state counts, so that the others do not raise the fuel of a command.
            if at == newest {
                self.replaced_bytes += first.as_ref().map_or(0, |first| first.len() as u64);
                is_added = first.is_none();
            }
            match &first {
                None => self.write(&key, Some(&tagged(old)))?,
                // The key has its original value again. Dropping the record means that short-lived
                // keys, such as those of a queue, cost nothing.
                Some(first) if untagged(first) == new => self.write(&key, None)?,
                Some(_) => None,
            };
        }
        let max_bytes = self.stats.rollbacks[newest].max_bytes;
        self.stats.trim(|stats| {
            was_full && is_added && pairs(stats) > MAX_ROLLBACK_PAIRS
                || stats.rollback_bytes(false) > max_bytes
        });
        Ok(())
    }

    /// Makes the current state the newest rollback state.
    pub fn keep_rollback_state(&mut self, state: RollbackState) {
        let wake_ms = self.stats.wake_ms;
        self.stats
            .rollbacks
            .push(RollbackState { wake_ms, ..state });
    }

    /// Exempts the newest rollback state from the limits. An older one may have stopped recording.
    pub fn protect_rollback_state(&mut self) {
        if let Some(newest) = self.stats.rollbacks.last_mut() {
            newest.is_protected = true;
        }
    }

    /// Discards each ordinary rollback state once `max_ms` have passed since the first call for that state.
    pub fn age_rollback_states(&mut self, steady_ms: u64, max_ms: u64) {
        // The older of two ordinary states ends first, so none that stays depends on one that ends.
        self.stats.rollbacks.retain_mut(|state| {
            let first_ms = *state.steady_ms.get_or_insert(steady_ms);
            state.is_protected || steady_ms.saturating_sub(first_ms) < max_ms
        });
    }

    /// Discards a rollback state, and the ordinary ones that depend on it. Their pairs are deleted from the file in the
    /// background.
    pub fn drop_rollback_state(&mut self, since: u64) {
        self.stats.drop_rollback_state(since);
    }

    /// Discards all rollback states that are not protected.
    pub fn drop_ordinary_states(&mut self) {
        self.stats.trim(|_| true);
    }

    /// Returns to an earlier state. No key may have been written since `past` was taken from this map.
    pub fn go_back(&mut self, past: &Past) -> Result<(), MapError> {
        past.restore(|key, value| self.set(key, value).map(drop))?;
        self.stats.wake_ms = past.wake_ms();
        Ok(())
    }
}
