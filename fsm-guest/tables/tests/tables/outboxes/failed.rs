//! The function that learns of messages which cannot be delivered.

use rkv_tables::Test;
use rkv_tables::prelude::*;
use serde_json::{Value, json};

use super::{Order, SECOND, data, take};
use crate::shorthands::*;

struct Till;

#[service(tables(Order), outboxes(pay(data = u32, failed = Self::declined, attempts = 2)))]
impl Till {
    fn declined(tx: &mut Tx, id: u32, error: String) -> Result<()> {
        let (number, note) = (tx.next_id() as u32, format!("{id}: {error}"));
        tx.insert(&Order { id: number, note })?;
        match &*error {
            "odd" => refuse(10, "unknown reason"),
            _ => Ok(()),
        }
    }
}

/// Sends 1 and 2 with the same key, and takes the first.
fn begin() -> (Test<Till>, Value) {
    let mut test = Test::<Till>::new();
    test.run(|tx| (1..=2_u32).try_for_each(|id| tx.send_in_order(Till::PAY, "k", &id)))
        .unwrap();
    let first = take(&mut test, "pay").remove(0);
    (test, first)
}

fn fail(test: &mut Test<Till>, message: &Value, error: &str, dead: bool) {
    let failed = json!({"receipt": message["receipt"], "error": error, "dead": dead});
    test.call("pay_fail", json!({"messages": [failed]}))
        .unwrap();
}

fn notes(test: &Test<Till>) -> Vec<String> {
    test.read(|db| db.range::<Order>(..).map(|order| order.note).collect())
}

#[test]
fn a_rejection_calls_the_failure_handler_once_and_unblocks_the_next_message_of_the_key() {
    let (mut test, first) = begin();
    (0..2).for_each(|_| fail(&mut test, &first, "card \"declined\"", true));
    assert_eq!(notes(&test), ["1: card \"declined\""]);
    assert_eq!(test.messages("pay"), [json!(2)]);
    assert_eq!(data(&take(&mut test, "pay")), [2]);
}

#[test]
fn the_failure_handler_is_called_only_after_the_last_attempt() {
    let (mut test, first) = begin();
    fail(&mut test, &first, "down", false);
    test.advance(SECOND);
    let second = take(&mut test, "pay").remove(0);
    fail(&mut test, &first, "outdated", true);
    assert!(notes(&test).is_empty());
    fail(&mut test, &second, "still down", false);
    assert_eq!(notes(&test), ["1: gave up after 2 attempts: still down"]);
    assert_eq!(data(&take(&mut test, "pay")), [2]);
}

#[test]
fn the_failure_handler_is_called_when_the_lease_of_the_last_attempt_expires() {
    let (mut test, _) = begin();
    test.advance(5 * SECOND);
    assert_eq!(data(&take(&mut test, "pay")), [1]);
    test.advance(5 * SECOND);
    let later = [take(&mut test, "pay"), take(&mut test, "pay")].concat();
    assert_eq!(data(&later), [2]);
    assert_eq!(
        notes(&test),
        ["1: gave up after 2 attempts: the lease has ended"]
    );
}

#[test]
fn a_failure_handler_that_refuses_is_rolled_back_and_leaves_a_dead_letter() {
    let (mut test, first) = begin();
    fail(&mut test, &first, "odd", true);
    assert!(notes(&test).is_empty() && take(&mut test, "pay").is_empty());
    let dead = test.call("pay_dead", json!({})).unwrap();
    assert_eq!(dead["items"][0]["data"], 1);
    dead["items"][0]["error"].assert_contains("unknown reason");
    test.call("pay_retry", json!({})).unwrap();
    let again = take(&mut test, "pay").remove(0);
    fail(&mut test, &again, "declined", true);
    assert_eq!(notes(&test), ["1: declined"]);
}
