//! An operator's writes to an outbox.

use rkv_tables::failure::BUILDING;

use super::*;
use crate::{inquire, own_value, refusal};

#[test]
fn operator_edits_cannot_stall_reorder_or_duplicate_the_messages_of_a_key() {
    let mut test = Test::<Shop>::new();
    for (key, number) in [("b", 1), ("a", 2), ("a", 3), ("a", 4)] {
        send(&mut test, key, number);
    }
    let id = take(&mut test, "mail")[0]["id"].clone();
    test.delete("mail", "1502").unwrap();
    let row = |number| json!({"number": number, "id": id, "key": "a", "data": 0, "sent": "2020-01-01", "attempts": 0, "ready": 1_u64 << 50});
    let mut put = |number| test.put("mail", json!([row(number)]));
    assert_eq!(
        [put(2).unwrap_err().code, put(3).unwrap_err().code],
        [NOT_FOUND; 2]
    );
    put(1).unwrap();
    assert!(take(&mut test, "mail").is_empty(), "the lease stays");
    test.advance(5 * SECOND);
    for expected in [0, 3, 4] {
        let taken = take(&mut test, "mail");
        assert_eq!(data(&taken), [expected]);
        ack(&mut test, &taken[0]);
    }
    own_value(&mut test, "outboxes")
        .to_string()
        .assert_contains(r#""messages":0,"oldest_ms":null"#);
}

/// Replaces the messages of the outbox `pay` by one with this data. It must be the first import.
pub(super) fn import(test: &mut Test<impl rkv_tables::Service>, data: &Value) -> Result<()> {
    test.begin_import(&["pay"], true)?;
    test.finish_import("pay", json!([row_with(data)]))
}

/// Why [`import`] would be refused, or null.
pub(super) fn import_error(test: &mut Test<impl rkv_tables::Service>, data: &Value) -> Value {
    let check = json!({"check": {"table": "pay", "replaces": true, "rows": [row_with(data)]}});
    inquire(test, check)["error"].take()
}

fn row_with(data: &Value) -> Value {
    row_of(
        1,
        &json!({"id": "00000000-0000-4000-8000-000000000001", "data": data}),
    )
}

/// The row of a message that a consumer has taken.
pub(super) fn row_of(number: u32, taken: &Value) -> Value {
    json!({"number": number, "id": taken["id"], "key": taken["key"], "data": taken["data"], "sent": "2020-01-01", "attempts": 0})
}

#[test]
fn an_import_can_replace_an_outbox_only_together_with_its_dependent_tables() {
    struct Bare;
    #[service(outboxes(charge = u32))]
    impl Bare {}

    let mut test = Test::<Shop>::new();
    test.begin_import(&["charge"], true).unwrap_err();
    test.send(Shop::CHARGE, &1);
    test.acknowledge("charge", &"paid").unwrap();
    let mut bare = test.activate::<Bare>().unwrap();
    assert_eq!(bare.schema()["outboxes"]["charge"]["ever_replies"], true);
    let without_orders = test.begin_import(&["charge", "mail", "feed"], true);
    without_orders.assert_refused("written to orders");
    let without_feed = bare.begin_import(&["charge"], true);
    without_feed.assert_refused("written to feed");
    let only_feed = test.begin_import(&["feed"], true);
    only_feed.assert_refused("lose changes of orders");
    test.begin_import(&["mail"], true).unwrap();
    test.begin_import(&["mail", "charge", "orders", "feed"], true)
        .unwrap();
}

#[test]
fn a_partial_replacing_import_that_would_repeat_or_lose_messages_is_refused() {
    #[table(notes)]
    struct Note {
        #[key]
        id: u32,
    }

    struct Both;
    #[service(tables(Order, Note), outboxes(feed(changes(Order, Note))))]
    impl Both {}

    let mut test = Test::<Shop>::new();
    send(&mut test, "a", 1);
    let refused = test.begin_import(&["charge", "orders", "feed"], true);
    refused.assert_refused("written to mail");

    let mut test = Test::<Both>::new();
    let mut interrupted = test.activate::<Both>().unwrap();
    test.store(&Order {
        id: 1,
        note: String::new(),
    });
    let message = test.call("feed_take", json!({})).unwrap()["messages"][0].take();
    interrupted.begin_import(&["orders", "feed"], true).unwrap();
    interrupted
        .operate(json!({"put": {"table": "feed", "import": 1, "rows": [row_of(1, &message)]}}))
        .unwrap();
    interrupted.begin_import(&["orders", "feed"], true).unwrap();

    let mut test = Test::<Both>::new();
    test.store(&Note { id: 1 });
    test.delete("notes", "1501").unwrap();
    let refused = test.begin_import(&["orders", "feed"], true);
    refused.assert_refused("lose changes of notes");
}

#[test]
fn an_import_that_merges_into_an_outbox_blocks_acks_and_keeps_message_leases() {
    let mut test = Test::<Shop>::new();
    send(&mut test, "a", 1);
    let message = take(&mut test, "mail").remove(0);
    test.begin_import(&["mail"], false).unwrap();
    let messages = json!({"messages": [{"receipt": message["receipt"]}]});
    let held = test.call("mail_ack", messages);
    assert_eq!(held.unwrap_err().code, BUILDING);
    let mut row = row_of(1, &message);
    row["dead"] = json!("2020-01-02");
    test.finish_import("mail", json!([row])).unwrap();
    let status = test.call("mail_backlog", json!({})).unwrap();
    assert_eq!([&status["dead"], &status["ready_in_ms"]], [0, 5_000]);
}

#[test]
fn a_late_acknowledgement_is_ignored_if_an_import_restored_an_earlier_message_of_the_key() {
    let mut test = Test::<Shop>::new();
    (1..=2).for_each(|number| send(&mut test, "a", number));
    let first = take(&mut test, "mail").remove(0);
    ack(&mut test, &first);
    let second = take(&mut test, "mail").remove(0);
    test.begin_import(&["mail"], true).unwrap();
    let rows = [row_of(1, &first), row_of(2, &second)];
    test.finish_import("mail", json!(rows)).unwrap();
    ack(&mut test, &second);
    assert_eq!(test.messages("mail"), [1, 2]);
}

#[test]
fn deleting_a_message_is_refused_while_the_order_index_is_rebuilt() {
    let mut test = Test::<Shop>::new();
    (1..=2).for_each(|number| send(&mut test, "a", number));
    test.operate(json!({"rebuild": {"table": "mail", "index": "order"}}))
        .unwrap();
    let deleted = test.delete("mail", "1501");
    assert_eq!(deleted.unwrap_err().code, BUILDING);
}

#[test]
fn an_import_dry_run_includes_the_size_of_change_feed_messages() {
    let mut test = Test::<Shop>::new();
    let batch = |note: String| json!({"table": "orders", "rows": [{"id": 1, "note": note}]});
    let checked = inquire(&mut test, json!({"check": batch("x".repeat(1 << 20))}));
    checked["error"].assert_contains("a message for feed");
    // The first message also adds the counters.
    test.operate(json!({"put": batch(String::new())})).unwrap();
    let before = test.used_bytes();
    let checked = inquire(&mut test, json!({"check": batch("x".repeat(100))}));
    test.operate(json!({"put": batch("x".repeat(100))}))
        .unwrap();
    let grown = test.used_bytes() - before;
    assert!(
        (grown..2 * grown).contains(&checked["growth"].as_u64().unwrap()),
        "{grown} {checked}"
    );
}

#[test]
fn imported_data_with_an_old_field_name_is_refused_for_an_outbox_with_a_reply_handler() {
    #[data]
    struct Payment {
        #[serde(default)]
        cents: u32,
    }

    asking!(Paying, Payment);
    telling!(Telling, Payment);

    let mut telling = Test::<Telling>::new();
    import(&mut telling, &json!({"amount": 7})).unwrap();
    refusal::<Paying>(&telling).assert_contains("number 1 has `amount`");

    let mut test = Test::<Paying>::new();
    let mut error = |data: Value| import_error(&mut test, &data);
    error(json!({"amount": 7})).assert_contains("lacks `cents`");
    assert!(error(json!({})).is_null() && error(json!({"cents": 7, "removed": 1})).is_null());
}
