//! The seeds of randomised tests.

use std::env;
use std::ops::Range;

/// The first `count` seeds, unless the environment overrides them: `RKV_CRASH_SEEDS=5000` runs
/// more, `RKV_CRASH_SEED=17` only that one.
pub(crate) fn seeds(count: u64) -> Range<u64> {
    let number = |name: &str| {
        let value = env::var(name).ok()?;
        Some(
            value
                .parse()
                .unwrap_or_else(|_| panic!("{name}={value} is not a number")),
        )
    };
    match number("RKV_CRASH_SEED") {
        Some(seed) => seed..seed + 1,
        None => 0..number("RKV_CRASH_SEEDS").unwrap_or(count),
    }
}
