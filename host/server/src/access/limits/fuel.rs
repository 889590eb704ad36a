//! The fuel that one caller has used beyond its share.
//!
//! Each function has its own debt, and all debts share the repayment equally. So a costly search does not stop the commands of
//! its caller, and a caller gains nothing by taking turns with several costly functions.

use std::time::Duration;

use tokio::time::Instant;

use super::{BURST, MAX_DEBT};

/// A debt is the time that the caller's whole share needs to repay it.
#[derive(Debug)]
pub(super) struct Debts {
    settled_at: Instant,
    /// Bounded by the number of open functions.
    by_function: Vec<(Box<str>, Duration)>,
}

impl Debts {
    pub(super) fn new() -> Self {
        Self {
            settled_at: Instant::now(),
            by_function: Vec::new(),
        }
    }

    pub(super) fn add(&mut self, function: &str, cost: Duration) {
        self.settle();
        match self
            .by_function
            .iter_mut()
            .find(|(name, _)| **name == *function)
        {
            Some((_, debt)) => *debt = (*debt + cost).min(MAX_DEBT),
            None => self.by_function.push((function.into(), cost.min(MAX_DEBT))),
        }
    }

    /// The time until the debt of a function is within the burst again.
    pub(super) fn wait(&mut self, function: &str) -> Duration {
        self.settle();
        let own = self
            .by_function
            .iter()
            .find(|(name, _)| **name == *function);
        let excess = own.map_or(Duration::ZERO, |(_, debt)| debt.saturating_sub(BURST));
        self.by_function
            .iter()
            .map(|(_, debt)| excess.min(*debt))
            .sum()
    }

    pub(super) fn is_repaid(&mut self) -> bool {
        self.settle();
        self.by_function.is_empty()
    }

    fn settle(&mut self) {
        let now = Instant::now();
        let mut left = now - std::mem::replace(&mut self.settled_at, now);
        // The smallest debt comes first, and leaves the rest of its part to the others.
        self.by_function.sort_unstable_by_key(|(_, debt)| *debt);
        let sharing = (1..=self.by_function.len() as u32).rev();
        for ((_, debt), sharing) in self.by_function.iter_mut().zip(sharing) {
            let paid = (left / sharing).min(*debt);
            (*debt, left) = (*debt - paid, left - paid);
        }
        self.by_function.retain(|(_, debt)| !debt.is_zero());
    }
}
