//! The map of stored machines, and the host of native tests.

use rkv_fsm::stored::testing::{Host, TRAPPED};
use rkv_fsm::stored::{Map, Migration, Span, StoredMachine};
use rkv_fsm::{Context, Description, Events, Failure, failure, testing};

use crate::described;

fn at(steady_ms: u64) -> Context {
    Context {
        steady_ms,
        ..testing::context(steady_ms)
    }
}

/// Runs words: `+key`, `-key`, `@time`, `refuse`, `panic`. `wake` panics once for each key with `trap`.
struct Words;

impl StoredMachine for Words {
    fn describe() -> Description {
        described("words", 1)
    }

    fn apply(
        map: &mut Map,
        _: &Context,
        command: Vec<u8>,
        events: &mut Events,
    ) -> Result<Vec<u8>, Failure> {
        for word in command.split(|&byte| byte == b' ') {
            events.emit(word, "");
            match word {
                [b'+', key @ ..] => map.set(key, &command[..2]),
                [b'-', key @ ..] => map.delete(key),
                [b'@', time] => map.wake_at(Some(u64::from(time - b'0'))),
                b"refuse" => {
                    return Err(Failure {
                        code: 10,
                        message: String::new(),
                    });
                }
                _ => panic!("as asked"),
            }
        }
        Ok(Vec::new())
    }

    fn wake(map: &mut Map, _: &Context, traps: u32, events: &mut Events) {
        map.set(format!("woken{traps}").as_bytes(), b"");
        events.emit(traps.to_string(), "");
        assert!(u64::from(traps) >= map.count(&Span::prefix("trap"), 9));
    }

    fn query(_: &Map, _: &Context, _: Vec<u8>) -> Result<Vec<u8>, Failure> {
        Ok(Vec::new())
    }
}

fn keys(pairs: impl Iterator<Item = (Vec<u8>, Vec<u8>)>) -> Vec<String> {
    pairs
        .map(|(key, _)| key.escape_ascii().to_string())
        .collect()
}

#[test]
fn a_refused_or_panicking_command_rolls_back_its_writes_events_and_timer() {
    let mut host = Host::<Words>::new();
    host.apply(at(1), "+a +b @9").response.unwrap();
    let before: Vec<_> = host.map().scan(Span::all()).collect();
    for (end, code) in [("refuse", 10), ("panic", TRAPPED)] {
        let outcome = host.apply(at(2), format!("+c -a +b +a -c +c @5 {end}"));
        assert_eq!(outcome.response.unwrap_err().code, code);
        assert_eq!(outcome.events, []);
        assert_eq!(host.map().scan(Span::all()).collect::<Vec<_>>(), before);
        assert_eq!(host.wake_ms(), Some(9));
        assert_eq!(host.map().usage().used_bytes, 2 * (1 + 2 + 32));
    }
}

#[test]
fn a_timer_handler_that_traps_is_tried_three_times_and_then_pauses_until_an_activation() {
    let mut host = Host::<Words>::new();
    host.apply(at(1), "+trap1 +trap2 @5");
    assert_eq!(host.tick(at(4)), []);
    let events = host.apply(at(5), "refuse").events;
    assert_eq!((events.len(), &events[0].key[..]), (1, &b"2"[..]));
    assert_eq!(keys(host.map().scan(Span::prefix("woken"))), ["woken2"]);
    assert_eq!(host.wake_ms(), None);

    host.apply(at(6), "+trap3 @7");
    assert_eq!(host.apply(at(7), "-trap3").events.len(), 1);
    assert!(host.is_clock_held());
    assert_eq!(host.tick(at(8)), []);
    assert_eq!(host.activate::<Words>(&at(9)).unwrap().tick(at(9)).len(), 1);
}

#[test]
fn scans_cross_pages_in_both_directions_and_read_little_ahead() {
    let mut host = Host::<Words>::new();
    let mut expected: Vec<_> = (0..100).map(|number| format!("k{number:02}")).collect();
    host.apply(at(1), format!("+j +l +{}", expected.join(" +")));
    host.apply(at(1), b"+\xff +\xff\xff".to_vec());
    let map = host.map();
    assert_eq!(keys(map.scan(Span::prefix("k"))), expected);
    expected.reverse();
    assert_eq!(keys(map.scan_back(Span::prefix("k"))), expected);
    assert_eq!(keys(map.scan(Span::prefix("k").after(b"k98"))), ["k99"]);
    assert_eq!(map.scan(Span::prefix("k").after(b"a")).count(), 100);
    assert_eq!(map.scan(Span::between("l", "k")).count(), 0);
    assert_eq!(map.scan(Span::prefix([0xff])).count(), 2);

    let calls = host.calls();
    assert_eq!(map.scan(Span::all()).take(3).count(), 3);
    assert_eq!(map.scan(Span::all()).expecting(50).take(50).count(), 50);
    assert_eq!(host.calls() - calls, 2);
}

/// The next version of [`Words`], which moves the keys with `k` to `new/`.
struct Moving;

const MOVE: Migration<'_> = Migration {
    prefix: b"k",
    position_key: b"moving",
};

impl StoredMachine for Moving {
    fn describe() -> Description {
        described("words", 2)
    }

    fn adopt(map: &mut Map, now: &Context, _: Option<&Description>) -> Result<(), Failure> {
        MOVE.start(map);
        map.wake_at(Some(now.steady_ms));
        Ok(())
    }

    fn apply(_: &mut Map, _: &Context, _: Vec<u8>, _: &mut Events) -> Result<Vec<u8>, Failure> {
        Ok(Vec::new())
    }

    fn wake(map: &mut Map, now: &Context, _: u32, events: &mut Events) {
        let has_more = MOVE.step(map, 2, |map, key, value| {
            events.emit(key, "");
            map.set(&[b"new/", key].concat(), value);
        });
        map.wake_at(has_more.then_some(now.steady_ms));
    }

    fn query(_: &Map, _: &Context, _: Vec<u8>) -> Result<Vec<u8>, Failure> {
        Ok(Vec::new())
    }
}

#[test]
fn a_migration_visits_each_key_once_and_the_old_module_refuses_the_new_schema() {
    let mut old = Host::<Words>::new();
    old.apply(at(1), "+a +k +k1 +k2 +k3 +k4 +z");
    let mut new = old.activate::<Moving>(&at(2)).unwrap();
    for pairs in [2, 2, 1] {
        assert!(MOVE.is_running(new.map()));
        assert_eq!(new.tick(at(2)).len(), pairs);
    }
    assert!(!MOVE.is_running(new.map()));
    assert_eq!(new.wake_ms(), None);
    assert_eq!(new.map().count(&Span::prefix("new/"), 9), 5);
    let refusal = new.activate::<Words>(&at(3)).unwrap_err();
    assert_eq!(refusal.code, failure::FOREIGN_SNAPSHOT);
}
