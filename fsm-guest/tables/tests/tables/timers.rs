//! Timers, also those that fail.

use rkv_tables::Test;
use rkv_tables::prelude::*;

use crate::shorthands::*;

#[table(alarms)]
struct Alarm {
    #[key]
    id: u32,
    #[timer(Clock::ring)]
    at: Option<Steady>,
    does: String,
}

#[table(bells)]
struct Bell {
    #[key]
    id: u32,
    #[timer(Clock::strike)]
    at: Option<Steady>,
}

struct Clock;

#[service(tables(Alarm, Bell), events(rang = Steady))]
impl Clock {
    fn ring(tx: &mut Tx, alarm: Alarm) -> Result<()> {
        assert!(alarm.at.is_none() && alarm.does != "panic");
        tx.emit(Self::RANG, alarm.id, &tx.now());
        match &*alarm.does {
            "repeat" => tx.put(&Alarm {
                at: Some(tx.now() + ms(100)),
                ..alarm
            }),
            "cancel the next" => tx.delete(&Alarm {
                id: alarm.id + 1,
                ..alarm
            }),
            "fail" => tx
                .delete(&alarm)
                .and(tx.put(&Bell {
                    id: 1,
                    at: Some(Steady(0)),
                }))
                .and(refuse(10, "no")),
            _ => tx.delete(&alarm),
        }
    }

    fn strike(tx: &mut Tx, bell: Bell) -> Result<()> {
        tx.emit(Self::RANG, "bell", &tx.now());
        tx.delete(&bell)
    }
}

fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

fn with<'a>(alarms: impl IntoIterator<Item = (u64, &'a str)>) -> Test<Clock> {
    let mut test = Test::<Clock>::new();
    let alarm = |(id, (at, does)): (u32, (u64, &str))| Alarm {
        id,
        at: Some(Steady(at)),
        does: does.to_owned(),
    };
    test.store_all((0..).zip(alarms).map(alarm));
    test
}

fn rung(test: &mut Test<Clock>) -> Vec<String> {
    let events = test.events().into_iter();
    events
        .map(|(key, at)| format!("{} at {at}", &key["rang/".len()..]))
        .collect()
}

fn left(test: &Test<Clock>) -> Vec<(u32, bool)> {
    test.read(|db| {
        db.range::<Alarm>(..)
            .map(|alarm| (alarm.id, alarm.at.is_some()))
            .collect()
    })
}

#[test]
fn timers_run_at_their_times_and_in_order() {
    let mut test = with([
        (300, ""),
        (100, "repeat"),
        (250, "cancel the next"),
        (250, ""),
    ]);
    test.store(&Bell {
        id: 1,
        at: Some(Steady(50)),
    });
    test.advance(ms(49));
    assert_eq!(rung(&mut test), [""; 0]);
    test.advance(ms(251));
    let expected = [
        "bell at 50",
        "1 at 100",
        "1 at 200",
        "2 at 250",
        "0 at 300",
        "1 at 300",
    ];
    assert_eq!(rung(&mut test), expected);
    assert_eq!(left(&test), [(1, true), (2, false)]);
}

#[test]
fn a_failing_timer_handler_is_rolled_back_and_rescheduled_without_affecting_others() {
    let mut test = with([(10, ""), (10, "fail"), (10, "")]);
    test.advance(ms(100));
    assert_eq!(rung(&mut test), ["0 at 10", "2 at 10"]);
    assert_eq!(
        (left(&test), test.host().wake_ms()),
        (vec![(1, true)], Some(1_010))
    );
}

#[test]
fn a_row_whose_timer_panics_is_skipped_until_the_next_activation() {
    for cursed in [0, 1, 499, 500, 999, 1_200] {
        let mut test = with((0..1_500).map(|id| (10, if id == cursed { "panic" } else { "" })));
        let mut wakes = 0;
        while test.host().wake_ms().is_some() {
            let now = rkv_tables::rkv_fsm::testing::context(10);
            test.host().tick(now);
            wakes += 1;
        }
        assert!(wakes <= 14, "{wakes} wakes for row {cursed}");
        assert_eq!(left(&test), [(cursed, true)]);
        assert!(!test.host().is_clock_held());
        assert_eq!(test.activate::<Clock>().unwrap().host().wake_ms(), Some(10));
    }
}

#[test]
fn a_timer_that_always_panics_stops_and_the_others_go_on() {
    let mut test = with((0..300).map(|_| (10, "panic")));
    test.store(&Bell {
        id: 1,
        at: Some(Steady(20)),
    });
    test.advance(ms(20));
    assert_eq!(rung(&mut test), ["bell at 20"]);
    assert_eq!((left(&test).len(), test.host().wake_ms()), (300, None));
}
