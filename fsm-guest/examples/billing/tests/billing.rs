//! The rules of billing, with a clock that the test moves.

use rkv_example_billing::{Billing, ENDED, Invoice, OUT_OF_RANGE};
use rkv_tables::Test;
use rkv_tables::prelude::*;

const DAY: Duration = Duration::from_secs(86_400);

fn date(text: &str) -> Timestamp {
    text.parse().unwrap()
}

/// A subscription since 31 January 2027.
fn subscribed() -> Test<Billing> {
    let mut test = Test::<Billing>::new();
    let done = test.set_timestamp(date("2027-01-31")).run(|tx| {
        Billing::set_plan(tx, "team".into(), Decimal::new(1990, 2), Decimal::new(5, 3))?;
        Billing::subscribe(tx, "acme".into(), "team".into(), None)
    });
    assert_eq!(done, Ok(1));
    test
}

fn invoices(test: &Test<Billing>) -> Vec<String> {
    let line = |it: Invoice| format!("{} {:.7} {}", it.number, it.month.to_string(), it.total);
    test.read(|db| db.range(..).map(line).collect())
}

#[test]
fn each_month_is_billed_with_its_usage_until_the_month_of_the_cancellation() {
    let mut test = subscribed();
    for units in [100, 1] {
        test.run(|tx| Billing::record(tx, 1, units)).unwrap();
    }
    test.advance(2 * DAY);
    test.run(|tx| Billing::cancel(tx, 1)).unwrap();
    test.advance(100 * DAY);
    assert_eq!(invoices(&test), ["1 2027-01 20.41", "2 2027-02 19.90"]);
    assert_eq!(
        test.run(|tx| Billing::record(tx, 1, 1)).unwrap_err().code,
        ENDED
    );
}

#[test]
fn months_that_pass_during_an_outage_are_still_billed() {
    let mut test = subscribed();
    test.set_timestamp(date("2027-04-15"));
    test.run(|tx| Billing::record(tx, 1, 1_000)).unwrap();
    test.advance(17 * DAY);
    assert_eq!(
        invoices(&test),
        [
            "1 2027-01 19.90",
            "2 2027-02 19.90",
            "3 2027-03 19.90",
            "4 2027-04 24.90"
        ]
    );
}

#[test]
fn a_negative_price_or_a_start_date_far_in_the_past_is_refused() {
    let mut test = subscribed();
    let negative =
        test.run(|tx| Billing::set_plan(tx, "x".into(), Decimal::new(-1, 2), Decimal::ZERO));
    let ancient =
        test.run(|tx| Billing::subscribe(tx, "x".into(), "team".into(), Some(date("2001-01-01"))));
    assert_eq!(
        [negative.unwrap_err().code, ancient.unwrap_err().code],
        [OUT_OF_RANGE; 2]
    );
}
