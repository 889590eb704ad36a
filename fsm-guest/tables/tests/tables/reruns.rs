//! The ids of messages from timers and replies that run again, and timers with wrong times.

use std::collections::BTreeSet;

use rkv_tables::Test;
use rkv_tables::prelude::*;
use rkv_tables::rkv_fsm::stored::Span;
use serde_json::{Value, json};

use crate::shorthands::*;
use crate::{own_value, tamper};

const SECOND: Duration = Duration::from_secs(1);

#[table(plans)]
struct Plan {
    #[key]
    id: u32,
    #[timer(Biller::bill)]
    at: Option<Steady>,
    next: String,
}

struct Biller;

#[service(tables(Plan), outboxes(charge(data = u64, reply = Self::charged), mail(data = u64)))]
impl Biller {
    fn bill(tx: &mut Tx, plan: Plan) -> Result<()> {
        let (now, due) = (tx.now(), tx.due().unwrap());
        tx.send(Self::CHARGE, &now.0)?;
        let at = match &*plan.next {
            "from now" => Some(now + SECOND),
            "from due" => Some(due + SECOND),
            "same" => Some(due),
            "behind" => Some(Steady(now.0 - 5)),
            "in seconds" => Some(Steady(now.0 / 1_000)),
            "batch" => (tx.next_id() < 20).then_some(now),
            _ => None,
        };
        tx.put(&Plan { at, ..plan })
    }

    fn charged(tx: &mut Tx, amount: u64, _: String) -> Result<()> {
        tx.send(Self::MAIL, &amount)?;
        tx.send(Self::MAIL, &amount)
    }
}

fn arm(test: &mut Test<Biller>, at: u64, next: &str) {
    let (at, next) = (Some(Steady(at)), next.to_owned());
    test.store(&Plan { id: 1, at, next });
}

/// A copy of the state, whose next entries have other indexes and seeds.
fn copy(test: &Test<Biller>) -> Test<Biller> {
    let mut copy = test.activate::<Biller>().unwrap();
    for _ in 0..50 {
        copy.run(|_| Ok(())).unwrap();
    }
    copy
}

fn take(test: &mut Test<Biller>, outbox: &str) -> Vec<Value> {
    let taken = test.call(&format!("{outbox}_take"), json!({})).unwrap();
    taken["messages"].as_array().unwrap().clone()
}

fn ids(test: &mut Test<Biller>, outbox: &str) -> BTreeSet<String> {
    let id = |it: &Value| it["id"].as_str().unwrap().to_owned();
    take(test, outbox).iter().map(id).collect()
}

fn records(test: &mut Test<Biller>) -> Vec<Vec<u8>> {
    let pairs = test
        .host()
        .map()
        .scan(Span::prefix(&b"\x14\x02armed\0"[..]));
    pairs.map(|it| it.0).collect()
}

#[test]
fn a_periodic_timer_sends_the_same_message_ids_on_two_copies_of_the_state() {
    for next in ["from now", "from due"] {
        let mut first = Test::<Biller>::new();
        arm(&mut first, 1_000, next);
        let mut second = copy(&first);
        arm(&mut second, 1_200, next);
        first.advance(Duration::from_millis(3_500));
        second.advance(Duration::from_millis(3_500));
        assert_ne!(first.messages("charge"), second.messages("charge"));
        let sent = ids(&mut first, "charge");
        assert_eq!((sent.len(), sent), (3, ids(&mut second, "charge")));
    }
}

#[test]
fn a_timer_that_is_set_again_sends_a_new_message_id_on_every_copy_of_the_state() {
    let mut first = Test::<Biller>::new();
    let (mut second, mut all) = (copy(&first), BTreeSet::new());
    for test in [&mut first, &mut second] {
        for _ in 0..2 {
            arm(test, 1_000, "");
            test.advance(SECOND);
        }
        all.extend(ids(test, "charge"));
        assert!(records(test).is_empty());
    }
    assert_eq!(all.len(), 4);
}

#[test]
fn message_ids_match_across_state_copies_even_if_the_id_record_of_the_timer_is_missing() {
    let mut first = Test::<Biller>::new();
    arm(&mut first, 1_000, "");
    let record = records(&mut first).pop().unwrap();
    tamper(&mut first, &record, None);
    let second = copy(&first);
    let [first, second] = [first, second].map(|mut test| {
        test.advance(SECOND);
        let receipt = take(&mut test, "charge")[0]["receipt"].clone();
        let ack = json!({"messages": [{"receipt": receipt, "reply": "paid"}]});
        test.call("charge_ack", ack).unwrap();
        ids(&mut test, "mail")
    });
    assert_eq!((first.len(), first), (2, second));
}

#[test]
fn a_caller_supplied_message_id_maps_to_a_deterministic_uuid() {
    const UUID: &str = "01234567-89ab-4def-8123-456789abcdef";
    let mut test = Test::<Biller>::new();
    let sent = test.run(|tx| {
        tx.send_with_id(Biller::MAIL, "charge-17", &1)?;
        tx.send_in_order_with_id(Biller::MAIL, "key", UUID, &2)
    });
    sent.unwrap();
    let expected = [UUID, "d19bebcb-d4fa-4b1a-8b6a-24bd7265e2b1"].map(str::to_owned);
    assert_eq!(ids(&mut test, "mail"), BTreeSet::from(expected));
    test.run(|tx| tx.send_with_id(Biller::MAIL, "", &1))
        .assert_refused("1 to 200 bytes");
}

#[test]
fn a_timer_backs_off_only_if_it_keeps_firing_without_making_progress() {
    // The pauses end after 1, 3 and 7 s.
    for (next, runs, is_stalled) in [
        ("same", 6, true),
        ("behind", 7, true),
        ("in seconds", 10, true),
        ("from due", 71, false),
        ("batch", 20, false),
    ] {
        let mut test = Test::<Biller>::new();
        test.advance(60 * SECOND);
        arm(&mut test, 0, next);
        test.advance(10 * SECOND);
        let stalled = own_value(&mut test, "timers")["retries"]["next"][0]["stalled"] == true;
        assert_eq!(
            (test.messages("charge").len(), stalled),
            (runs, is_stalled),
            "{next}"
        );
    }
}

#[test]
fn a_timer_set_to_a_wall_clock_time_by_mistake_is_reported_until_corrected() {
    let mut test = Test::<Biller>::new();
    arm(&mut test, 1_700_000_001_000, "");
    assert_eq!(
        own_value(&mut test, "timers")["wall_clock"],
        json!(["plans.at"])
    );
    arm(&mut test, 1_000, "");
    assert_eq!(own_value(&mut test, "timers").get("wall_clock"), None);
}
