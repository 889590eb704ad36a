//! Finds steady timers that were set to a time of the wall clock, and would be due only after decades.

use rkv_tuple::time::WALL_MS;
use rkv_tuple::{Element, numbered, skip};

use super::due::Timer;
use crate::key::{span_of, within};
use crate::{Db, KeyPart};

/// Whether a tuple begins with such a time.
pub(super) fn is_mistaken(mut time: &[u8]) -> bool {
    let ms = Element::take(&mut time).and_then(|it| it.as_u64());
    ms.is_some_and(|ms| WALL_MS.contains(&ms))
}

/// The names of the timers that have such a time in any row. Warns about each timer that is not yet `known`.
pub(super) fn find(db: &Db<'_>, known: &[String]) -> Vec<String> {
    let (mut start, mut found) = (Vec::new(), Vec::new());
    WALL_MS.start.pack(&mut start);
    for timer in Timer::all(db) {
        let span = span_of(&numbered(timer.id)).starting_at(within(timer.id, &start));
        let first = db.map().page(&span, false, 1, 0).pairs.pop();
        if first.is_some_and(|(entry, _)| is_mistaken(skip(&entry, 1))) {
            let (table, name) = timer.names();
            found.push(format!("{table}.{name}"));
        }
    }
    for name in found.iter().filter(|it| !known.contains(it)) {
        warn(&format!(
            "the steady timer {name} is set to a time of the wall clock, and is due only in decades: count from `tx.now` \
             (in Rust, `tx.now()`), or make the field a timestamp"
        ));
    }
    found
}

#[cfg(target_arch = "wasm32")]
fn warn(message: &str) {
    rkv_fsm::log::warn(message);
}

/// `cargo test` hides the log of a test that passes, but not a direct write.
#[cfg(not(target_arch = "wasm32"))]
fn warn(message: &str) {
    use std::io::Write;
    let _ = writeln!(std::io::stderr(), "warn: {message}");
}
