//! Named points in the code at which tests can stop a node or inject an error. They do nothing
//! without the feature `failpoints`.
//!
//! Some of them disable a safety check, to prove that the robustness tests find the resulting bug.
//!
//! Set them with an environment variable: `FAILPOINTS="name=return;other=9*off->1*return"` triggers
//! `name` the first time and `other` the tenth time.

/// Ends the process like `kill -9`, if this point is set.
#[inline]
pub fn crash_at(name: &str) {
    if is_armed(name) {
        std::process::abort();
    }
}

/// Whether this point is triggered now.
#[cfg(feature = "failpoints")]
pub fn is_armed(name: &str) -> bool {
    fail::fail_point!(name, |_| true);
    ARMED_HERE.get() == Some(name)
}

#[cfg(feature = "failpoints")]
thread_local! {
    static ARMED_HERE: std::cell::Cell<Option<&'static str>> = const { std::cell::Cell::new(None) };
}

/// Runs `work` with a point set in this thread only, so that other tests of the process are not affected.
#[cfg(feature = "failpoints")]
pub fn while_armed<T>(name: &'static str, work: impl FnOnce() -> T) -> T {
    let before = ARMED_HERE.replace(Some(name));
    let result = work();
    ARMED_HERE.set(before);
    result
}

/// Whether this point is triggered now.
#[cfg(not(feature = "failpoints"))]
#[inline]
pub fn is_armed(_name: &str) -> bool {
    false
}
