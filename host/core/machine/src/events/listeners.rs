//! Wakes only the listeners whose range contains an event's key. There can be thousands of listeners on other
//! keys.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;

use super::key_range::KeyRange;
use super::range_map::RangeMap;

/// All listeners. Clones share them.
#[derive(Debug, Clone, Default)]
pub(super) struct Listeners(Arc<Mutex<RangeMap<Arc<Notify>>>>);

impl Listeners {
    pub(super) fn subscribe(&self, range: KeyRange) -> Subscription {
        let woken = Arc::new(Notify::new());
        let id = self.0.lock().insert(range.clone(), Arc::clone(&woken));
        Subscription {
            listeners: self.clone(),
            id,
            range,
            woken,
        }
    }

    /// Wakes the listeners of these keys.
    pub(super) fn wake<'a>(&self, keys: impl Iterator<Item = &'a [u8]>) {
        let listeners = self.0.lock();
        if listeners.is_empty() {
            return;
        }
        for key in keys {
            listeners.get(key).for_each(|woken| woken.notify_one());
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.lock().is_empty()
    }

    pub(super) fn wake_all(&self) {
        let listeners = self.0.lock();
        listeners.values().for_each(|woken| woken.notify_one());
    }
}

/// Waits for events of a range of keys.
#[derive(Debug)]
pub struct Subscription {
    listeners: Listeners,
    id: u64,
    range: KeyRange,
    woken: Arc<Notify>,
}

impl Subscription {
    /// The keys.
    pub fn range(&self) -> &KeyRange {
        &self.range
    }

    /// Completes once there has been an event since the last call, or since the subscription began. May also
    /// complete spuriously.
    pub async fn changed(&self) {
        self.woken.notified().await;
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        self.listeners.0.lock().remove(self.id, &self.range);
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[test]
    fn only_the_listeners_of_a_key_are_woken() {
        let listeners = Listeners::default();
        let ranges = [
            KeyRange::key("a/b"),
            KeyRange::prefix("a/"),
            KeyRange::prefix(""),
            KeyRange::between(b"a".to_vec(), Some(b"b".to_vec())),
            KeyRange::key("a"),
            KeyRange::prefix("a/bc"),
            KeyRange::between(b"b".to_vec(), None),
        ];
        let subscriptions = ranges.map(|range| listeners.subscribe(range));
        let woken = || {
            let changed = subscriptions.each_ref().map(|one| one.changed());
            changed.map(|changed| changed.now_or_never().is_some())
        };
        listeners.wake([&b"a/b"[..]].into_iter());
        assert_eq!(woken(), [true, true, true, true, false, false, false]);
        assert_eq!(woken(), [false; 7]);
        listeners.wake_all();
        assert_eq!(woken(), [true; 7]);
        drop(subscriptions);
        assert!(listeners.is_empty());
    }
}
