//! The ready rule `write-once`: a key that exists can be neither changed nor deleted. It has no settings.

use rkv_fsm::Failure;
use rkv_fsm::rule::{Change, Data, Rule, Settings, Traits, refuse};

rkv_fsm::export_rule!(WriteOnce);

const WRITTEN: u32 = 31;
const HAS_LIFETIME: u32 = 32;

/// The rule.
#[derive(Debug)]
pub struct WriteOnce;

impl Rule for WriteOnce {
    fn traits() -> Traits {
        Traits::IGNORES_VALUES | Traits::KEEPS_PAIRS
    }

    fn start(_: &mut Settings) -> Result<Self, String> {
        Ok(Self)
    }

    fn check(&self, change: &Change, _: &mut Data) -> Result<(), Failure> {
        if change.before.is_some() {
            return refuse(
                WRITTEN,
                format!(
                    "{} can be written only once, and cannot be deleted",
                    change.shown_key()
                ),
            );
        }
        // No rule can refuse an expiry, after which the key could be written again.
        if change.after.as_ref().is_some_and(|after| after.lease != 0) {
            return refuse(
                HAS_LIFETIME,
                format!(
                    "{} cannot have a lease or a ttl, because it must not expire",
                    change.shown_key()
                ),
            );
        }
        Ok(())
    }
}
