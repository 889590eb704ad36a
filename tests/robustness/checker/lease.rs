//! Checks when a lease expires.

use super::register::Timestamp;

/// How long after its TTL a lease may still exist, in nanoseconds of uptime (time with a leader).
const MARGIN: Timestamp = 2_000_000_000;

/// An observation by the holder of a lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Sign {
    /// A request sent at `sent` renewed the lease. `uptime` is the cluster's uptime at the
    /// response.
    Renewed { sent: Timestamp, uptime: Timestamp },
    /// A renewal has an unknown outcome, so it may still take effect.
    Unanswered,
    /// The lease's key existed when the cluster's uptime was `uptime`.
    Present { uptime: Timestamp },
    /// The lease's key was gone at this time.
    Gone { at: Timestamp },
}

/// The earliest and the latest time at which a lease may expire.
#[derive(Debug)]
pub(crate) struct LeaseRules {
    ttl: Timestamp,
    lasts_until: Timestamp,
    /// The latest expiry, as an uptime. `None` if it is unknown.
    ends_until: Option<Timestamp>,
    has_ended: bool,
}

impl LeaseRules {
    /// The rules for a new lease. Its first sign must be `Renewed`.
    pub(crate) fn new(ttl: Timestamp) -> Self {
        Self {
            ttl,
            lasts_until: 0,
            ends_until: Some(Timestamp::MAX),
            has_ended: false,
        }
    }

    /// Checks the next sign. Signs come in the order of their requests, which do not overlap.
    pub(crate) fn check(&mut self, sign: Sign) -> Result<(), String> {
        let is_wrong = match sign {
            Sign::Renewed { sent, uptime } => {
                self.lasts_until = sent + self.ttl;
                self.ends_until = self.ends_until.map(|_| uptime + self.ttl + MARGIN);
                self.has_ended
            }
            Sign::Unanswered => {
                self.ends_until = None;
                false
            }
            Sign::Present { uptime } => {
                self.has_ended || self.ends_until.is_some_and(|end| uptime > end)
            }
            Sign::Gone { at } => {
                self.has_ended = true;
                at < self.lasts_until
            }
        };
        match is_wrong {
            true => Err(format!("{sign:?} contradicts {self:?}")),
            false => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TTL: Timestamp = 100;

    fn check(signs: &[Sign]) -> Result<(), String> {
        let mut rules = LeaseRules::new(TTL);
        signs.iter().try_for_each(|&sign| rules.check(sign))
    }

    fn renewed(sent: Timestamp) -> Sign {
        let uptime = sent + 2;
        Sign::Renewed { sent, uptime }
    }

    #[test]
    fn a_lease_lasts_for_its_ttl_after_the_last_renewal() {
        let signs = [renewed(0), renewed(90), Sign::Gone { at: 190 }];
        assert_eq!(check(&signs), Ok(()));
        assert!(check(&[renewed(0), renewed(90), Sign::Gone { at: 189 }]).is_err());
    }

    #[test]
    fn a_lease_ends_in_time_unless_a_renewal_was_not_answered() {
        let present = |uptime| Sign::Present { uptime };
        let end = 2 + TTL + MARGIN;
        assert_eq!(check(&[renewed(0), present(end)]), Ok(()));
        assert!(check(&[renewed(0), present(end + 1)]).is_err());
        let signs = [renewed(0), Sign::Unanswered, present(end + 1)];
        assert_eq!(check(&signs), Ok(()));
    }

    #[test]
    fn a_lease_that_has_ended_does_not_come_back() {
        let gone = Sign::Gone { at: 500 };
        assert_eq!(check(&[renewed(0), gone, gone]), Ok(()));
        assert!(check(&[renewed(0), gone, renewed(600)]).is_err());
        assert!(check(&[renewed(0), gone, Sign::Present { uptime: 1 }]).is_err());
    }
}
