//! The callers that the log and a module get for end users and visitors. No user can have such a name.

/// The start of the caller of an end user. Its name follows.
pub const END_USER: &str = "\0user:";

/// The start of the caller of a visitor.
pub const VISITOR: &str = "\0visitor:";

/// The fuel of an outsider is this share of its machine's fuel, but at least what that is by default.
const FUEL_SHARE: u64 = 20;
const LEAST_FUEL: u64 = 500_000_000;

/// Whether a caller is an end user or a visitor.
#[must_use]
pub fn is_outsider(caller: Option<&str>) -> bool {
    caller.is_some_and(|caller| caller.starts_with(END_USER) || caller.starts_with(VISITOR))
}

/// The fuel for one call of a caller. An endless loop blocks its machine, and anybody can be an outsider.
#[must_use]
pub fn fuel_of(caller: Option<&str>, of_machine: u64) -> u64 {
    match is_outsider(caller) {
        true => (of_machine / FUEL_SHARE).max(LEAST_FUEL).min(of_machine),
        false => of_machine,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// These values decide on results.
    #[test]
    fn only_app_users_and_visitors_get_a_reduced_fuel_limit() {
        let fuel = |caller| [1_000, 10_000_000_000, 40_000_000_000].map(|it| fuel_of(caller, it));
        for caller in ["\0user:app:ann", "\0visitor:1"] {
            assert_eq!(fuel(Some(caller)), [1_000, 500_000_000, 2_000_000_000]);
        }
        for caller in [None, Some("user:ann"), Some("\0operator")] {
            assert_eq!(fuel(caller), [1_000, 10_000_000_000, 40_000_000_000]);
        }
    }
}
