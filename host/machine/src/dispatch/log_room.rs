//! Keeps the log of a leader within its part of the disk.

use std::sync::atomic::{AtomicI64, Ordering};

/// The bytes of commands that a leader may add to its log before the next observation.
#[derive(Debug)]
pub struct LogRoom(AtomicI64);

impl Default for LogRoom {
    fn default() -> Self {
        Self(AtomicI64::new(i64::MAX))
    }
}

impl LogRoom {
    /// Takes room for a command, unless none is left. The last command may be larger than the room.
    pub fn take(&self, bytes: usize) -> bool {
        let bytes = i64::try_from(bytes).unwrap_or(i64::MAX);
        let take = |room: i64| (room > 0).then(|| room - bytes);
        let relaxed = Ordering::Relaxed;
        self.0.fetch_update(relaxed, relaxed, take).is_ok()
    }

    pub(crate) fn set(&self, bytes: u64) {
        let bytes = i64::try_from(bytes).unwrap_or(i64::MAX);
        self.0.store(bytes, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_larger_than_the_room_is_the_last_one() {
        let room = LogRoom::default();
        room.set(10);
        assert_eq!(
            [9, 99, 1].map(|bytes| room.take(bytes)),
            [true, true, false]
        );
        room.set(1);
        assert!(room.take(1));
    }
}
