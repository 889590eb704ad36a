//! Outboxes: leases, order, retries, dead letters, replies and feeds.

/// Declares a service with replies.
macro_rules! asking {
    ($asking:ident, $data:ty) => {
        struct $asking;
        #[service(outboxes(pay(data = $data, reply = Self::paid)))]
        impl $asking {
            fn paid(_: &mut Tx, _: $data, _: String) -> Result<()> {
                Ok(())
            }
        }
    };
}

/// Declares a service without replies.
macro_rules! telling {
    ($telling:ident, $data:ty) => {
        struct $telling;
        #[service(outboxes(pay = $data))]
        impl $telling {}
    };
}

mod data;
mod edits;
mod failed;
mod flattened;
mod operator;
mod renames;
mod versions;

use std::collections::BTreeMap;

use rkv_tables::Test;
use rkv_tables::failure::{MALFORMED, NOT_FOUND, TOO_LONG};
use rkv_tables::prelude::*;
use serde_json::{Value, json};

use crate::shorthands::*;

const SECOND: Duration = Duration::from_secs(1);

#[table(orders)]
struct Order {
    #[key]
    id: u32,
    note: String,
}

struct Shop;

#[service(tables(Order), outboxes(mail(data = u32, attempts = 3), charge(data = u32, reply = Self::charged), feed(changes(Order))))]
impl Shop {
    fn charged(tx: &mut Tx, id: u32, note: String) -> Result<()> {
        tx.insert(&Order { id, note })
    }
}

fn send(test: &mut Test<Shop>, key: &str, number: u32) {
    test.run(|tx| tx.send_in_order(Shop::MAIL, key, &number))
        .unwrap();
}

pub(crate) fn take(test: &mut Test<impl rkv_tables::Service>, outbox: &str) -> Vec<Value> {
    let taken = test
        .call(&format!("{outbox}_take"), json!({"lease_ms": 5_000}))
        .unwrap();
    taken["messages"].as_array().unwrap().clone()
}

fn data(messages: &[Value]) -> Vec<u64> {
    messages
        .iter()
        .map(|message| message["data"].as_u64().unwrap())
        .collect()
}

/// Acknowledges a message of `charge`, and returns the answer.
fn reply(test: &mut Test<Shop>, message: &Value, reply: Value) -> Result<Value> {
    let messages = json!([{"receipt": message["receipt"], "reply": reply}]);
    test.call("charge_ack", json!({"messages": messages}))
}

fn ack(test: &mut Test<Shop>, message: &Value) {
    let messages = json!({"messages": [{"receipt": message["receipt"]}]});
    test.call("mail_ack", messages).unwrap();
}

fn fail(test: &mut Test<Shop>, message: &Value) {
    let messages = json!({"messages": [{"receipt": message["receipt"], "error": "down"}]});
    test.call("mail_fail", messages).unwrap();
}

fn backlog(test: &mut Test<Shop>) -> (u64, u64) {
    let status = test.call("mail_backlog", json!({})).unwrap();
    (
        status["messages"].as_u64().unwrap(),
        status["dead"].as_u64().unwrap(),
    )
}

#[test]
fn a_message_is_rolled_back_with_its_transaction_and_refused_if_too_large() {
    let mut test = Test::<Shop>::new();
    test.run(|tx| tx.send(Shop::MAIL, &1).and(refuse::<()>(10, "no")))
        .unwrap_err();
    test.run(|tx| {
        tx.attempt(|tx| tx.send(Shop::MAIL, &2).and(refuse::<()>(10, "no")))
            .unwrap_err();
        let long_key = tx.send_in_order(Shop::MAIL, "k".repeat(1_025), &3);
        assert_eq!(long_key.unwrap_err().code, TOO_LONG);
        let note = "x".repeat(1 << 20);
        assert_eq!(tx.put(&Order { id: 1, note }).unwrap_err().code, TOO_LONG);
        tx.send_in_order(Shop::MAIL, "\0".repeat(1_024), &4)
    })
    .unwrap();
    assert_eq!(test.messages("mail"), [4]);
    assert!(test.messages("feed").is_empty());
    assert_eq!(backlog(&mut test), (1, 0));
}

#[test]
fn a_message_is_redelivered_after_its_lease_and_a_fail_with_an_old_receipt_is_ignored() {
    let mut test = Test::<Shop>::new();
    send(&mut test, "a", 1);
    let first = take(&mut test, "mail").remove(0);
    assert!(take(&mut test, "mail").is_empty());
    test.advance(5 * SECOND);
    let second = take(&mut test, "mail").remove(0);
    assert_eq!(
        (&second["id"], &second["attempt"]),
        (&first["id"], &json!(2))
    );
    for (message, ready_in_ms) in [(&first, 5_000), (&second, 2_000)] {
        fail(&mut test, message);
        let status = test.call("mail_backlog", json!({})).unwrap();
        assert_eq!(status["ready_in_ms"], ready_in_ms);
    }
    ack(&mut test, &first);
    assert_eq!(backlog(&mut test), (0, 0));
    let wrong = test.call("mail_ack", json!({"messages": [{"receipt": "1"}]}));
    assert_eq!(wrong.unwrap_err().code, MALFORMED);
}

#[test]
fn a_dead_letter_blocks_later_messages_with_its_ordering_key_until_retried_or_discarded() {
    let mut test = Test::<Shop>::new();
    (1..=3).for_each(|number| send(&mut test, "a", number));
    for (number, verb, next) in [(1, "retry", 1), (1, "discard", 2)] {
        while backlog(&mut test).1 == 0 {
            test.advance(10 * SECOND);
            take(&mut test, "mail");
        }
        test.advance(1_000 * SECOND);
        assert!(take(&mut test, "mail").is_empty());
        assert_eq!(
            test.call("mail_dead", json!({})).unwrap()["items"][0]["error"],
            "the lease has ended"
        );
        let mut handle = |number| test.call(&format!("mail_{verb}"), json!({"numbers": [number]}));
        assert_eq!(handle(3).unwrap_err().code, NOT_FOUND);
        assert_eq!(handle(number).unwrap(), json!({"handled": 1, "dead": 0}));
        assert_eq!(data(&take(&mut test, "mail")), [next]);
    }
}

#[test]
fn the_reply_handler_runs_once_and_a_refused_reply_keeps_the_message_pending() {
    let mut test = Test::<Shop>::new();
    test.send(Shop::CHARGE, &7);
    let message = take(&mut test, "charge").remove(0);
    let mut reply = |value| reply(&mut test, &message, value).unwrap();
    reply(json!(5))["refused"][0]["error"].assert_contains("the reply: ");
    assert_eq!(
        [reply(json!("paid")), reply(json!("again"))],
        [json!({"refused": []}), json!({"refused": []})]
    );
    assert_eq!(test.read(|db| db.get::<Order>(7).unwrap().note), "paid");
    assert!(test.messages("charge").is_empty());
    let commands = &test.schema()["commands"];
    let message = |schema: &Value| schema["properties"]["messages"]["items"]["properties"].clone();
    let taken = message(&commands["charge_take"]["result"]);
    assert_eq!(taken["data"]["format"], "uint32");
    let delivered = message(&commands["charge_ack"]["arguments"]);
    assert_eq!(delivered["reply"]["type"], "string");
}

#[test]
fn a_change_feed_records_every_write_including_operator_writes() {
    let mut test = Test::<Shop>::new();
    let order = Order {
        id: 1,
        note: "a".to_owned(),
    };
    test.run(|tx| tx.put(&order).and(tx.delete(&order)))
        .unwrap();
    test.put("orders", json!([{"id": 2, "note": "b"}])).unwrap();
    let change = |id, row| json!({"table": "orders", "key": [id], "row": row});
    let all = [
        change(1, json!({"id": 1, "note": "a"})),
        change(1, json!(null)),
        change(2, json!({"id": 2, "note": "b"})),
    ];
    assert_eq!(test.messages("feed"), all);
    let taken = take(&mut test, "feed");
    let keys = Vec::from_iter(taken.iter().map(|message| &message["key"]));
    assert_eq!(keys, ["orders/1", "orders/2"]);
    let begun = test.begin_import(&["orders"], true);
    begun.assert_refused("no messages to the outbox feed");
}

#[test]
fn consumer_calls_never_increase_storage_use_and_work_with_a_full_quota() {
    let mut test = Test::<Shop>::new();
    (0..24).for_each(|number| send(&mut test, &(number % 12).to_string(), number));
    test.host().set_quota(0);
    let mut used = test.used_bytes();
    let mut run = |test: &mut Test<Shop>, name: &str, arguments: Value| {
        let result = test.call(name, arguments).unwrap();
        let before = std::mem::replace(&mut used, test.used_bytes());
        assert!(used <= before, "{name} needs {} bytes", used - before);
        result["messages"].as_array().cloned().unwrap_or_default()
    };
    // Leases that end, then failures, each until the messages are dead.
    for round in 0..8 {
        test.advance(SECOND * 100_000_000);
        let taken = run(&mut test, "mail_take", json!({"lease_ms": 86_400_000}));
        let error = "\"".repeat(300);
        let failure = |message: &Value| json!({"receipt": message["receipt"], "error": error});
        let failed = Vec::from_iter(taken.iter().map(failure).filter(|_| round > 3));
        run(&mut test, "mail_fail", json!({"messages": failed}));
        if round % 4 == 3 {
            assert_eq!(backlog(&mut test), (24, 12));
            run(&mut test, "mail_retry", json!({}));
        }
    }
    for _ in 0..2 {
        let taken = run(&mut test, "mail_take", json!({}));
        let receipt = |message: &Value| json!({"receipt": message["receipt"]});
        let receipts = Vec::from_iter(taken.iter().map(receipt));
        run(&mut test, "mail_ack", json!({"messages": receipts}));
    }
    assert_eq!(backlog(&mut test), (0, 0));
}

#[test]
fn a_reply_that_exceeds_the_quota_is_refused_without_failing_the_ack_call() {
    let mut test = Test::<Shop>::new();
    test.send(Shop::CHARGE, &1);
    let message = take(&mut test, "charge").remove(0);
    test.host().set_quota(0);
    let acknowledged = reply(&mut test, &message, json!("x".repeat(1_000)));
    acknowledged.unwrap()["refused"][0]["error"].assert_contains("quota");
    assert_eq!(
        (test.messages("charge").len(), test.messages("feed").len()),
        (1, 0)
    );
}

#[test]
#[ignore = "needs much time"]
fn random_consumers_get_every_message_in_the_order_of_its_key() {
    for seed in 1..=20_u64 {
        let (mut test, mut state) = (Test::<Shop>::new(), seed);
        let mut below = |end: usize| {
            state = state
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1);
            (state >> 33) as usize % end
        };
        let (mut waiting, mut held) = (BTreeMap::<u64, String>::new(), Vec::<Value>::new());
        for step in 0..1_000 {
            match below(7) {
                0 if step < 200 => {
                    let key = below(4).to_string();
                    send(&mut test, &key, step);
                    waiting.insert(step.into(), key);
                }
                1 => test.advance(SECOND * below(6) as u32),
                2 if !held.is_empty() => fail(&mut test, &held[below(held.len())]),
                3 | 4 if !held.is_empty() => {
                    let message = held.swap_remove(below(held.len()));
                    ack(&mut test, &message);
                    waiting.remove(&data(&[message])[0]);
                }
                5 => drop(test.call("mail_retry", json!({})).unwrap()),
                _ => {
                    for message in take(&mut test, "mail") {
                        let first = waiting.iter().find(|(_, key)| message["key"] == **key);
                        assert_eq!(
                            message["data"].as_u64(),
                            first.map(|(number, _)| *number),
                            "seed {seed}"
                        );
                        held.push(message);
                    }
                }
            }
            assert_eq!(backlog(&mut test).0, waiting.len() as u64, "seed {seed}");
        }
        assert!(waiting.is_empty(), "seed {seed}: {waiting:?}");
    }
}
