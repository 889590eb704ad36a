//! Schedules and `init`.

use rkv_tables::prelude::*;
use rkv_tables::{Service, Test};
use serde_json::json;

use crate::refusal;
use crate::shorthands::*;

const MINUTE: Duration = Duration::from_secs(60);
/// 2100-01-01, from which the tests count minutes.
const START_MS: i64 = 4_102_444_800_000;

#[table(flags)]
struct Flag {
    #[key]
    id: u64,
    #[timer(lower)]
    until: Option<Steady>,
}

fn lower(tx: &mut Tx, flag: Flag) -> Result<()> {
    tx.delete(&flag)
}

/// Emits the minute for which it was due. Refuses while there is a flag.
fn digest(tx: &mut Tx) -> Result<()> {
    let minute = (tx.due_timestamp().unwrap().unix_ms() - START_MS) / 60_000;
    tx.emit_json("digest", &minute);
    match tx.get::<Flag>(1_u64) {
        Some(_) => refuse(10, "not now"),
        None => Ok(()),
    }
}

fn seed(tx: &mut Tx) -> Result<()> {
    let (id, until) = (tx.next_id(), Some(tx.now() + MINUTE));
    tx.emit_json("seeded", &id);
    tx.insert(&Flag { id, until })
}

fn quiet(tx: &mut Tx) -> Result<()> {
    let until = Some(tx.now() + MINUTE);
    tx.insert(&Flag { id: 1, until })
}

fn broken(tx: &mut Tx) -> Result<()> {
    seed(tx).and(refuse(10, "no seeds"))
}

macro_rules! services {
    ($($name:ident($($options:tt)*))+) => {$(
        struct $name;
        #[service(tables(Flag), $($options)*)]
        impl $name {}
    )+};
}

services! {
    Bare()
    Hourly(crons(digest("0 * * * *") = digest))
    HalfPast(crons(digest("30 * * * *") = digest))
    Other(crons(yearly("@yearly") = digest))
    Seeded(init = seed)
    Quiet(init = quiet)
    Broken(init = broken)
}

fn at(minute: i64) -> Timestamp {
    Timestamp::from_unix_ms(START_MS + minute * 60_000).unwrap()
}

fn hourly() -> Test<Hourly> {
    Test::<Bare>::new()
        .set_timestamp(at(10))
        .activate()
        .unwrap()
}

/// The runs within the next minutes.
fn runs(test: &mut Test<impl Service>, minutes: u32) -> Vec<i64> {
    test.advance(MINUTE * minutes);
    test.events()
        .iter()
        .map(|(_, minute)| minute.as_i64().unwrap())
        .collect()
}

fn flags(test: &Test<impl Service>) -> usize {
    test.read(|db| db.range::<Flag>(..).count())
}

#[test]
fn a_schedule_runs_once_in_each_period_and_once_after_an_outage() {
    let mut test = hourly();
    assert_eq!(
        test.schema()["schedules"],
        json!({"digest": {"cron": "0 * * * *"}})
    );
    assert!(runs(&mut test, 49).is_empty());
    assert_eq!(runs(&mut test, 122), [60, 120, 180]);
    test.set_timestamp(at(610));
    assert_eq!(runs(&mut test, 45), [240]);
    assert_eq!(runs(&mut test, 10), [660]);
}

#[test]
fn only_a_replacing_import_rewinds_the_next_run_of_a_schedule() {
    for (replace, expected) in [(false, &[][..]), (true, &[60][..])] {
        let mut test = hourly();
        assert_eq!(runs(&mut test, 60), [60]);
        let exported = json!({"name": "digest", "cron": "0 * * * *", "last": null, "next": at(60)});
        test.begin_import(&["_schedules"], replace).unwrap();
        test.finish_import("_schedules", json!([exported])).unwrap();
        assert_eq!(runs(&mut test, 10), expected);
    }
}

#[test]
fn a_failed_scheduled_run_is_retried_even_after_the_cron_expression_changes() {
    let mut test = hourly();
    let until = Some(test.read(|db| db.now()) + MINUTE * 52);
    test.store(&Flag { id: 1, until });
    assert!(runs(&mut test, 51).is_empty());
    let mut changed = test.activate::<HalfPast>().unwrap();
    assert_eq!(runs(&mut test, 60), [60, 120]);
    assert_eq!(runs(&mut changed, 60), [60, 90]);
}

#[test]
fn an_activation_neither_repeats_nor_skips_a_run() {
    let mut test = hourly();
    assert_eq!(runs(&mut test, 50), [60]);
    let mut test = test.activate::<Hourly>().unwrap();
    assert!(runs(&mut test, 59).is_empty());
    test.set_timestamp(at(125));
    assert_eq!(
        runs(&mut test.activate::<Hourly>().unwrap(), 60),
        [120, 180]
    );
}

#[test]
fn a_schedule_follows_the_active_cron_expression_after_a_change_and_a_rollback() {
    let mut test = hourly().activate::<HalfPast>().unwrap();
    assert_eq!(runs(&mut test, 90), [30, 90]);
    assert_eq!(runs(&mut test.activate::<Hourly>().unwrap(), 60), [120]);
}

#[test]
fn a_removed_schedule_stops_until_a_rollback() {
    let mut test = hourly().activate::<Other>().unwrap();
    assert!(runs(&mut test, 120).is_empty());
    let mut test = test.activate::<Hourly>().unwrap();
    assert_eq!(runs(&mut test, 60), [180]);
    let mut test = test.activate::<Bare>().unwrap();
    assert!(runs(&mut test, 120).is_empty());
    // Without any schedule, the time of the next run stays stored, as in an outage.
    assert_eq!(
        runs(&mut test.activate::<Hourly>().unwrap(), 60),
        [240, 360]
    );
}

#[test]
fn init_runs_only_once_and_its_events_and_timers_take_effect() {
    let mut test = Test::<Seeded>::new();
    assert_eq!(flags(&test), 1);
    test.run(|_| Ok(())).unwrap();
    assert_eq!(test.events(), [("seeded".to_owned(), json!(1))]);
    assert!(runs(&mut test, 2).is_empty());
    assert_eq!(flags(&test), 0);
    let test = test
        .activate::<Broken>()
        .unwrap()
        .activate::<Bare>()
        .unwrap();
    let mut test = test.activate::<Seeded>().unwrap();
    assert_eq!((flags(&test), runs(&mut test, 2)), (0, vec![]));
}

#[test]
fn a_timer_set_by_init_fires_without_any_command_or_event() {
    let mut test = Test::<Quiet>::new();
    assert_eq!(flags(&test), 1);
    test.advance(2 * MINUTE);
    assert_eq!(flags(&test), 0);
}

#[test]
fn a_failing_init_refuses_the_activation() {
    Test::<Broken>::try_new().assert_refused("no seeds");
    let test = Test::<Bare>::new();
    refusal::<Broken>(&test).assert_contains("`init` has failed: no seeds");
    assert_eq!(flags(&test.activate::<Seeded>().unwrap()), 1);
}
