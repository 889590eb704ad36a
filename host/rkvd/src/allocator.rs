//! Returns freed memory to the system.
//!
//! glibc has an arena for each thread, and by itself shrinks an arena only at its end. A state machine runs on changing
//! threads, so each arena would keep room for a map's whole cache and for its unflushed writes.

use std::time::Duration;
use std::{fs, io, thread};

const INTERVAL: Duration = Duration::from_millis(250);

/// Freed memory is returned once the process has grown by this many bytes.
const GROWTH_BYTES: u64 = 32 << 20;

/// Memory is returned once more after this many intervals without such growth, when a burst of work has ended.
const QUIET_INTERVALS: u32 = 20;

/// Starts a thread that returns freed memory until the process ends.
///
/// # Errors
/// If the thread cannot be started.
pub fn return_freed_memory() -> io::Result<()> {
    let thread = thread::Builder::new().name("rkv-trim".to_owned());
    let started = thread.spawn(|| {
        let mut schedule = Schedule::default();
        loop {
            thread::sleep(INTERVAL);
            if resident_bytes().is_some_and(|bytes| schedule.is_due(bytes)) {
                trim();
                schedule.lowest_bytes = resident_bytes().unwrap_or_default();
            }
        }
    });
    started.map(drop)
}

/// Decides when to trim. Trimming locks each arena in turn, so a process of steady size is left alone.
#[derive(Debug, Default)]
struct Schedule {
    /// The smallest size of the process since the last trim.
    lowest_bytes: u64,
    /// The intervals until the trim that follows a burst.
    countdown: Option<u32>,
}

impl Schedule {
    /// Called once in each interval.
    fn is_due(&mut self, resident_bytes: u64) -> bool {
        self.lowest_bytes = self.lowest_bytes.min(resident_bytes);
        let has_grown = resident_bytes - self.lowest_bytes >= GROWTH_BYTES;
        self.countdown = match has_grown {
            true => Some(QUIET_INTERVALS),
            false => self.countdown.and_then(|left| left.checked_sub(1)),
        };
        has_grown || self.countdown == Some(0)
    }
}

/// The anonymous resident memory of this process.
fn resident_bytes() -> Option<u64> {
    let status = fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find_map(|it| it.strip_prefix("RssAnon:"))?;
    let kibibytes: u64 = line.trim().strip_suffix(" kB")?.parse().ok()?;
    Some(kibibytes << 10)
}

#[cfg(all(target_os = "linux", target_env = "gnu"))]
fn trim() {
    // SAFETY: this is the signature in glibc's `malloc.h`. The function accepts any argument, is thread-safe, and touches
    // only memory that has been freed.
    #[allow(unsafe_code, reason = "the standard library cannot trim the allocator")]
    unsafe extern "C" {
        safe fn malloc_trim(pad: usize) -> std::ffi::c_int;
    }
    malloc_trim(0);
}

/// Other allocators have no such function.
#[cfg(not(all(target_os = "linux", target_env = "gnu")))]
fn trim() {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_trim_is_due_after_growth_and_once_more_when_that_has_ended() {
        let mut schedule = Schedule::default();
        assert!(!schedule.is_due(GROWTH_BYTES - 1));
        assert!(schedule.is_due(GROWTH_BYTES));
        schedule.lowest_bytes = GROWTH_BYTES;
        let due: Vec<u32> = (1..100).filter(|_| schedule.is_due(GROWTH_BYTES)).collect();
        assert_eq!(due, [QUIET_INTERVALS]);
    }

    #[test]
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    fn freed_memory_below_a_live_allocation_is_returned() {
        let mut pages: Vec<Vec<u8>> = (0..32_768).map(|_| vec![1; 4_096]).collect();
        let mut number = 0;
        pages.retain(|_| {
            number += 1;
            number % 1_024 == 0
        });
        let before = resident_bytes().unwrap();
        trim();
        assert!(resident_bytes().unwrap() + (64 << 20) < before);
    }
}
