//! A timer runs to completion once, or stays visible until it has.

use rkv_tables::Test;
use rkv_tables::prelude::*;
use serde_json::json;

use crate::shorthands::*;
use crate::{own_value, version};

const SECOND: Duration = Duration::from_secs(1);

macro_rules! with_timer {
    ($module:ident, $function:expr) => {
        version!($module { #[key] pub id: u32, #[timer(run)] pub at: Option<Steady>, pub runs: String }
            fn run(tx: &mut Tx, row: Item) -> Result<()> {
                let due = tx.due().unwrap().0;
                tx.put(&Item { runs: format!("{}{due} ", row.runs), ..row })?;
                ($function)(tx, row.id)
            }
        );
    };
}
with_timer!(failing, |_, id| if id % 2 == 0 {
    refuse(10, "not yet")
} else {
    Ok(())
});
with_timer!(late, |tx: &Tx, _| if tx.now().0 < 5_000 {
    refuse(10, "not yet")
} else {
    Ok(())
});
with_timer!(working, |_, _| Ok(()));
with_timer!(hungry, |tx: &mut Tx, id| tx.put(&Item {
    id,
    at: None,
    runs: "x".repeat(1_000)
}));
version!(untimed { #[key] pub id: u32, pub at: Option<Steady>, pub runs: String });

fn armed(rows: u32) -> Test<failing::V> {
    let row = |id| failing::Item {
        id,
        at: Some(Steady(10)),
        runs: String::new(),
    };
    failing::V::with_rows((0..rows).map(row))
}

fn expect_one_run(test: &Test<impl rkv_tables::Service>, rows: usize) {
    let mut test = test.activate::<working::V>().unwrap();
    test.advance(SECOND);
    let ran = test.read(|db| {
        db.range::<working::Item>(..)
            .filter(|row| row.runs == "10 ")
            .count()
    });
    assert_eq!((ran, test.host().wake_ms()), (rows, None));
    assert_eq!(own_value(&mut test, "timers").get("retries"), None);
}

#[test]
fn a_failed_timer_is_retried_with_backoff_and_listed_until_it_succeeds() {
    let mut test = armed(1).activate::<late::V>().unwrap();
    test.advance(7 * SECOND);
    let next = json!({"table": "items", "timer": "at", "key": [0], "attempts": 3, "message": "not yet", "code": 10});
    assert_eq!(
        own_value(&mut test, "timers")["retries"],
        json!({"count": 1, "next": [next]})
    );
    assert_eq!(test.host().wake_ms(), Some(10 + 1_000 + 2_000 + 4_000));
    test.advance(SECOND);
    assert_eq!(test.host().wake_ms(), None);
    expect_one_run(&test, 1);
}

#[test]
fn many_failing_timers_do_not_delay_others_and_an_activation_retries_them_at_once() {
    let mut test = armed(2_500);
    test.advance(100 * SECOND);
    assert_eq!(
        test.read(|db| db.find(failing::Item::BY_AT, ()).unwrap().count()),
        1_250
    );
    expect_one_run(&test, 2_500);
    let mut without = test.activate::<untimed::V>().unwrap();
    without.advance(SECOND);
    assert_eq!(without.host().wake_ms(), None);
    expect_one_run(&without, 2_500);
}

#[test]
fn writing_a_row_cancels_its_timer_retry_and_a_new_time_in_the_past_still_fires() {
    let mut test = armed(2);
    test.advance(SECOND);
    let rows = [(0, None), (1, Some(Steady(5)))];
    test.store_all(rows.map(|(id, at)| failing::Item {
        id,
        at,
        runs: String::new(),
    }));
    test.advance(SECOND);
    assert_eq!(test.row::<failing::Item>(1).runs, "5 ");
    assert_eq!(test.host().wake_ms(), None);
}

#[test]
fn resume_retries_a_failed_timer_immediately() {
    let mut test = armed(1).activate::<late::V>().unwrap();
    test.advance(6 * SECOND);
    test.operate(json!({"resume": {}})).unwrap();
    test.advance(Duration::ZERO);
    assert_eq!(test.row::<late::Item>(0).runs, "10 ");
}

#[test]
#[ignore = "needs much time"]
fn timers_pause_while_the_storage_quota_is_full_and_resume_when_it_is_raised() {
    let mut test = armed(2_000).activate::<hungry::V>().unwrap();
    let quota = test.used_bytes();
    test.host().set_quota(quota);
    test.advance(60 * SECOND);
    assert!(test.used_bytes() < quota + quota / 10);
    assert!(own_value(&mut test, "timers")["full_until"].is_u64());
    test.host().set_quota(100 * quota);
    test.advance(300 * SECOND);
    assert!(test.read(|db| {
        db.range::<hungry::Item>(..)
            .all(|row| row.runs.len() == 1_000)
    }));
    assert_eq!(test.host().wake_ms(), None);
}

/// The host refuses a wake that grows such a map, and then pauses the clock.
#[test]
fn timers_add_no_data_while_storage_use_is_far_above_the_quota() {
    let mut test = armed(20).activate::<hungry::V>().unwrap();
    let used = test.used_bytes();
    test.host().set_quota(used / 2);
    test.advance(60 * SECOND);
    assert_eq!(test.used_bytes(), used);
    test.host().set_quota(100 * used);
    test.advance(6 * SECOND);
    assert!(test.read(|db| {
        db.range::<hungry::Item>(..)
            .all(|row| row.runs.len() == 1_000)
    }));
}

version!(monthly { #[key] pub id: u32, #[timer(bill)] pub at: Option<Timestamp> }
    fn bill(tx: &mut Tx, row: Item) -> Result<()> {
        let due = tx.due_timestamp().unwrap();
        tx.emit_json(due.to_string(), &(tx.timestamp() - due).as_secs());
        tx.put(&Item { at: Some(due.add_months(1)), ..row })
    }
);

#[test]
fn a_calendar_timer_keeps_its_scheduled_dates_across_an_outage() {
    let (day, date) = (86_400 * SECOND, |month, day| {
        Timestamp::from_date(2027, month, day).unwrap()
    });
    let mut test = Test::<monthly::V>::new();
    let row = monthly::Item {
        id: 1,
        at: Some(date(2, 1)),
    };
    test.set_timestamp(date(1, 15)).store(&row);
    assert_eq!(test.host().wake_ms(), Some(30_000));
    test.set_timestamp(date(1, 25)).advance(8 * day);
    test.set_timestamp(date(4, 1)).advance(day);
    let expected = [("02", 0), ("03", 31 * 86_400), ("04", 0)];
    let events = test.events();
    assert_eq!(events.len(), expected.len(), "{events:?}");
    for ((key, late), (month, seconds)) in events.into_iter().zip(expected) {
        assert_eq!(key, format!("2027-{month}-01T00:00:00.000Z"));
        assert!(
            (seconds..=seconds + 30).contains(&late.as_u64().unwrap()),
            "{key}: {late}"
        );
    }
}
