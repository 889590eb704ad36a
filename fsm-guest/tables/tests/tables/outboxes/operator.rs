//! An operator's writes to an outbox.

use rkv_tables::failure::BUILDING;

use super::*;
use crate::{inquire, own_value, refusal};

#[test]
fn an_operator_can_neither_stall_a_key_nor_break_its_order_nor_repeat_a_message() {
    let mut test = Test::<Shop>::new();
    [("b", 1), ("a", 2), ("a", 3), ("a", 4)]
        .into_iter()
        .for_each(|(key, it)| send(&mut test, key, it));
    let id = take(&mut test, "mail")[0]["id"].clone();
    test.operate(json!({"delete": {"table": "mail", "key": "1502"}}))
        .unwrap();
    let row = |number| json!({"number": number, "id": id, "key": "a", "data": 0, "sent": "2020-01-01", "attempts": 0, "ready": 1_u64 << 50});
    let mut put = |number| test.operate(json!({"put": {"table": "mail", "rows": [row(number)]}}));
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

pub(super) fn begin(
    test: &mut Test<impl rkv_tables::Service>,
    tables: &[&str],
    replace: bool,
) -> Result<()> {
    test.operate(json!({"begin_import": {"tables": tables, "replace": replace}}))
}

/// Replaces the messages of the outbox `pay` by one with this data. It must be the first import.
pub(super) fn import(test: &mut Test<impl rkv_tables::Service>, data: &Value) -> Result<()> {
    begin(test, &["pay"], true)?;
    test.operate(json!({"put": {"table": "pay", "import": 1, "rows": [row_with(data)]}}))?;
    test.operate(json!({"end_import": {"import": 1}}))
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
fn an_outbox_is_replaced_only_with_the_rows_that_depend_on_it() {
    struct Bare;
    #[service(outboxes(charge = u32))]
    impl Bare {}

    let mut test = Test::<Shop>::new();
    begin(&mut test, &["charge"], true).unwrap_err();
    test.run(|tx| tx.send(Shop::CHARGE, &1)).unwrap();
    test.acknowledge("charge", &"paid").unwrap();
    let mut bare = test.activate::<Bare>().unwrap();
    assert_eq!(bare.schema()["outboxes"]["charge"]["ever_replies"], true);
    for (refused, reason) in [
        (
            begin(&mut test, &["charge", "mail", "feed"], true),
            "written to orders",
        ),
        (begin(&mut bare, &["charge"], true), "written to feed"),
        (begin(&mut test, &["feed"], true), "lose changes of orders"),
    ] {
        assert!(refused.unwrap_err().message.contains(reason));
    }
    begin(&mut test, &["mail"], true).unwrap();
    begin(&mut test, &["mail", "charge", "orders", "feed"], true).unwrap();
}

#[test]
fn a_replacement_neither_repeats_nor_loses_the_messages_of_a_table_that_it_leaves_out() {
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
    let refused = begin(&mut test, &["charge", "orders", "feed"], true);
    refused.assert_refused("written to mail");

    let mut test = Test::<Both>::new();
    let mut interrupted = test.activate::<Both>().unwrap();
    test.store(&Order {
        id: 1,
        note: String::new(),
    });
    let message = test.call("feed_take", json!({})).unwrap()["messages"][0].take();
    begin(&mut interrupted, &["orders", "feed"], true).unwrap();
    interrupted
        .operate(json!({"put": {"table": "feed", "import": 1, "rows": [row_of(1, &message)]}}))
        .unwrap();
    begin(&mut interrupted, &["orders", "feed"], true).unwrap();

    let mut test = Test::<Both>::new();
    test.store(&Note { id: 1 });
    test.operate(json!({"delete": {"table": "notes", "key": "1501"}}))
        .unwrap();
    let refused = begin(&mut test, &["orders", "feed"], true);
    refused.assert_refused("lose changes of notes");
}

#[test]
fn a_merge_holds_consumers_back_and_keeps_their_leases() {
    let mut test = Test::<Shop>::new();
    send(&mut test, "a", 1);
    let message = take(&mut test, "mail").remove(0);
    begin(&mut test, &["mail"], false).unwrap();
    let held = test.call(
        "mail_ack",
        json!({"messages": [{"receipt": message["receipt"]}]}),
    );
    assert_eq!(held.unwrap_err().code, BUILDING);
    let mut row = row_of(1, &message);
    row["dead"] = json!("2020-01-02");
    test.operate(json!({"put": {"table": "mail", "import": 1, "rows": [row]}}))
        .unwrap();
    test.operate(json!({"end_import": {"import": 1}})).unwrap();
    let status = test.call("mail_backlog", json!({})).unwrap();
    assert_eq!([&status["dead"], &status["ready_in_ms"]], [0, 5_000]);
}

#[test]
fn a_late_acknowledgement_does_not_overtake_a_restored_message() {
    let mut test = Test::<Shop>::new();
    (1..=2).for_each(|it| send(&mut test, "a", it));
    let first = take(&mut test, "mail").remove(0);
    ack(&mut test, &first);
    let second = take(&mut test, "mail").remove(0);
    begin(&mut test, &["mail"], true).unwrap();
    let rows = [row_of(1, &first), row_of(2, &second)];
    test.operate(json!({"put": {"table": "mail", "import": 1, "rows": rows}}))
        .unwrap();
    test.operate(json!({"end_import": {"import": 1}})).unwrap();
    ack(&mut test, &second);
    assert_eq!(test.messages("mail"), [1, 2]);
}

#[test]
fn no_message_is_deleted_while_the_order_is_rebuilt() {
    let mut test = Test::<Shop>::new();
    (1..=2).for_each(|it| send(&mut test, "a", it));
    test.operate(json!({"rebuild": {"table": "mail", "index": "order"}}))
        .unwrap();
    let deleted = test.operate(json!({"delete": {"table": "mail", "key": "1501"}}));
    assert_eq!(deleted.unwrap_err().code, BUILDING);
}

#[test]
fn the_check_of_an_import_counts_the_messages_of_a_feed() {
    let mut test = Test::<Shop>::new();
    let batch = |note: String| json!({"table": "orders", "rows": [{"id": 1, "note": note}]});
    let checked = inquire(&mut test, json!({"check": batch("x".repeat(1 << 20))}));
    checked["error"]
        .as_str()
        .unwrap()
        .assert_contains("a message for feed");
    // The first message also adds the counters.
    test.operate(json!({"put": batch(String::new())})).unwrap();
    let before = test.read(|db| db.usage().used_bytes);
    let checked = inquire(&mut test, json!({"check": batch("x".repeat(100))}));
    test.operate(json!({"put": batch("x".repeat(100))}))
        .unwrap();
    let grown = test.read(|db| db.usage().used_bytes) - before;
    assert!(
        (grown..2 * grown).contains(&checked["growth"].as_u64().unwrap()),
        "{grown} {checked}"
    );
}

#[test]
fn data_from_before_a_rename_does_not_reach_a_function_for_replies() {
    #[data]
    struct Payment {
        #[serde(default)]
        cents: u32,
    }

    asking!(Paying, Payment);

    struct Telling;
    #[service(outboxes(pay = Payment))]
    impl Telling {}

    let mut telling = Test::<Telling>::new();
    import(&mut telling, &json!({"amount": 7})).unwrap();
    refusal::<Paying>(&telling).assert_contains("number 1 has `amount`");

    let mut test = Test::<Paying>::new();
    let mut error = |data: Value| import_error(&mut test, &data);
    error(json!({"amount": 7}))
        .as_str()
        .unwrap()
        .assert_contains("lacks `cents`");
    assert!(error(json!({})).is_null() && error(json!({"cents": 7, "removed": 1})).is_null());
}
