//! The recorded operations of tellers, and their check.
//!
//! Transfers do not change the total, so every reading must show the same one. Each teller also
//! pays single coins into an account that only it uses. A reading of that account must show at
//! least the coins acknowledged before it and those seen by earlier readings, and at most those
//! sent before its end.

use std::collections::BTreeMap;
use std::sync::Mutex;

use rkv_tests::Outcome;

use super::{TOTAL, own};
use crate::checker::Timestamp;
use crate::history::Request;
use crate::run::lock;

/// Operations that a report shows before and after the wrong one.
const SHOWN: usize = 10;

/// The kinds of requests in the report.
pub(super) const PAYMENT: &str = "ledger: payment";
pub(super) const TRANSFER: &str = "ledger: transfer";
pub(super) const READING: &str = "ledger: balances";

/// One coin paid into a teller's own account.
#[derive(Debug, Clone, Copy)]
pub(super) struct Payment {
    pub(super) teller: u32,
    pub(super) invoked: Timestamp,
    /// `None`: the outcome is unknown.
    pub(super) returned: Option<Timestamp>,
}

/// All balances, at some time between `invoked` and `returned`.
#[derive(Debug, Clone)]
pub(super) struct Reading {
    pub(super) invoked: Timestamp,
    pub(super) returned: Timestamp,
    pub(super) balances: BTreeMap<String, u64>,
}

/// All operations.
#[derive(Debug, Default)]
pub(super) struct LedgerHistory {
    payments: Mutex<Vec<Payment>>,
    readings: Mutex<Vec<Reading>>,
    /// Requests after which only the total can be checked.
    others: Mutex<Vec<Request>>,
}

impl LedgerHistory {
    pub(super) fn record_payment(&self, payment: Payment) {
        lock(&self.payments).push(payment);
    }

    pub(super) fn record_reading(&self, reading: Reading) {
        lock(&self.readings).push(reading);
    }

    pub(super) fn record_other(&self, kind: &'static str, sent: Timestamp, outcome: Outcome) {
        lock(&self.others).push(Request {
            sent,
            outcome,
            kind,
        });
    }

    /// All requests, for the table of the report.
    pub(super) fn requests(&self) -> Vec<Request> {
        let mut requests = lock(&self.others).clone();
        requests.extend(lock(&self.payments).iter().map(|payment| Request {
            kind: PAYMENT,
            sent: payment.invoked,
            outcome: match payment.returned {
                Some(_) => Outcome::Acknowledged,
                None => Outcome::Unknown,
            },
        }));
        requests.extend(lock(&self.readings).iter().map(|reading| Request {
            kind: READING,
            sent: reading.invoked,
            outcome: Outcome::Acknowledged,
        }));
        requests
    }

    /// Checks all readings.
    pub(super) fn validate(&self) -> Result<(), String> {
        let payments = lock(&self.payments);
        let mut sent: BTreeMap<u32, Vec<Timestamp>> = BTreeMap::new();
        let mut acknowledged: BTreeMap<u32, Vec<Timestamp>> = BTreeMap::new();
        for payment in payments.iter() {
            sent.entry(payment.teller)
                .or_default()
                .push(payment.invoked);
            let returned = acknowledged.entry(payment.teller).or_default();
            returned.extend(payment.returned);
        }
        let times = sent.values_mut().chain(acknowledged.values_mut());
        times.for_each(|times| times.sort_unstable());

        let mut by_start = lock(&self.readings).clone();
        by_start.sort_by_key(|reading| reading.invoked);
        let mut by_end = by_start.clone();
        by_end.sort_by_key(|reading| reading.returned);
        let mut by_end = by_end.into_iter().peekable();
        // The highest balance of each teller in completed readings.
        let mut shown: BTreeMap<u32, u64> = BTreeMap::new();
        for (number, reading) in by_start.iter().enumerate() {
            let total: u64 = reading.balances.values().sum();
            if total != TOTAL {
                return Err(format!("a total of {total}, not {TOTAL}: {reading:?}"));
            }
            while let Some(before) = by_end.next_if(|before| before.returned < reading.invoked) {
                for &teller in sent.keys() {
                    let most = shown.entry(teller).or_default();
                    *most = before.balance(teller).max(*most);
                }
            }
            for (teller, sent) in &sent {
                let count = |times: &[Timestamp], until| {
                    u64::try_from(times.partition_point(|&time| time < until)).unwrap_or(u64::MAX)
                };
                let acknowledged = acknowledged.get(teller).map_or(&[][..], Vec::as_slice);
                let before = shown.get(teller).copied().unwrap_or_default();
                let least = count(acknowledged, reading.invoked).max(before);
                // A coin sent at the very end of the reading can be included.
                let most = count(sent, reading.returned.saturating_add(1));
                let balance = reading.balance(*teller);
                if !(least..=most).contains(&balance) {
                    return Err(format!(
                        "teller {teller} has {balance} coins, expected {least} to {most} \
                         (an earlier reading showed {before}). {}",
                        around(
                            *teller,
                            &payments,
                            &by_start[number.saturating_sub(SHOWN)..],
                            number
                        )
                    ));
                }
            }
        }
        Ok(())
    }
}

/// The teller's payments and readings around the wrong reading, to tell a late coin from a lost
/// one.
fn around(teller: u32, payments: &[Payment], readings: &[Reading], number: usize) -> String {
    use std::fmt::Write as _;

    let ms = |moment: Timestamp| moment / 1_000_000;
    let wrong = &readings[number.min(SHOWN)];
    let mut text = format!(
        "The reading: {} - {} ms",
        ms(wrong.invoked),
        ms(wrong.returned)
    );
    let mut own: Vec<_> = payments
        .iter()
        .filter(|payment| payment.teller == teller)
        .collect();
    own.sort_by_key(|payment| payment.invoked);
    let later = own.partition_point(|payment| payment.invoked <= wrong.returned);
    for payment in &own[later.saturating_sub(SHOWN)..(later + SHOWN).min(own.len())] {
        let _ = write!(
            text,
            "\n  coin {} - {:?}",
            ms(payment.invoked),
            payment.returned.map(ms)
        );
    }
    for reading in readings.iter().take(3 * SHOWN) {
        let (invoked, returned) = (ms(reading.invoked), ms(reading.returned));
        let balance = reading.balance(teller);
        let _ = write!(text, "\n  read {invoked} - {returned}: {balance}");
    }
    text
}

impl Reading {
    fn balance(&self, teller: u32) -> u64 {
        self.balances.get(&own(teller)).copied().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::super::POOL;
    use super::*;

    fn payment(invoked: Timestamp, returned: Option<Timestamp>) -> Payment {
        Payment {
            teller: 1,
            invoked,
            returned,
        }
    }

    fn reading(at: Timestamp, coins: u64) -> Reading {
        Reading {
            invoked: at,
            returned: at + 1,
            balances: BTreeMap::from([(own(1), coins), (POOL.to_owned(), TOTAL - coins)]),
        }
    }

    fn validate(payments: &[Payment], readings: &[Reading]) -> Result<(), String> {
        let history = LedgerHistory::default();
        payments
            .iter()
            .for_each(|&payment| history.record_payment(payment));
        readings
            .iter()
            .for_each(|reading| history.record_reading(reading.clone()));
        history.validate()
    }

    #[test]
    fn balances_must_include_acknowledged_payments_and_may_include_unanswered_ones() {
        let payments = [payment(0, Some(1)), payment(2, None), payment(10, Some(20))];
        for (at, coins) in [(5, 1), (5, 2), (15, 1), (15, 3), (30, 2), (30, 3)] {
            assert_eq!(validate(&payments, &[reading(at, coins)]), Ok(()), "{at}");
        }
        for (at, coins) in [(5, 0), (5, 3), (30, 1), (30, 4)] {
            let found = validate(&payments, &[reading(at, coins)]);
            assert!(found.is_err_and(|found| found.contains("expected")), "{at}");
        }
    }

    #[test]
    fn a_payment_seen_by_one_read_and_missing_from_a_later_read_is_a_violation() {
        let payments = [payment(0, None)];
        assert_eq!(validate(&payments, &[reading(5, 0), reading(9, 1)]), Ok(()));
        let found = validate(&payments, &[reading(5, 1), reading(9, 0)]);
        assert!(found.is_err_and(|found| found.contains("expected 1 to 1")));
    }

    #[test]
    fn a_wrong_sum_of_account_balances_is_detected() {
        let mut reading = reading(5, 0);
        reading.balances.insert("thief".to_owned(), 7);
        assert!(validate(&[], &[reading]).is_err_and(|found| found.contains("total")));
    }
}
