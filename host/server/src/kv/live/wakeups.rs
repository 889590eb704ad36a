//! Wakes the reader of several watches once, however many of them have new changes.

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;

/// Tells one reader which of its watches have something to receive.
#[derive(Debug, Default)]
pub(crate) struct Wakeups {
    ids: Mutex<BTreeSet<i64>>,
    notify: Notify,
}

impl Wakeups {
    /// Waits for watches to be marked, and returns their ids. Sometimes returns none. Cancel safe.
    pub(crate) async fn next(&self) -> BTreeSet<i64> {
        self.notify.notified().await;
        std::mem::take(&mut *self.ids.lock())
    }

    pub(super) fn wake(&self) {
        self.notify.notify_one();
    }
}

/// A watch, as its reader knows it. By default, the reader has no other watch.
#[derive(Debug, Clone, Default)]
pub(crate) struct Wakeup {
    pub(crate) reader: Arc<Wakeups>,
    pub(crate) id: i64,
}

impl Wakeup {
    /// Marks the watch. Returns its reader if no other watch was marked. The caller must then wake that reader.
    #[must_use]
    pub(super) fn mark(&self) -> Option<Arc<Wakeups>> {
        let mut ids = self.reader.ids.lock();
        let is_first = ids.is_empty();
        ids.insert(self.id);
        is_first.then(|| Arc::clone(&self.reader))
    }

    pub(super) fn wake(&self) {
        if let Some(reader) = self.mark() {
            reader.wake();
        }
    }
}
