//! An operator's writes to an outbox.

use super::*;
use crate::own_value;

#[test]
fn an_operator_can_neither_stall_a_key_nor_break_its_order_nor_repeat_a_message() {
    let mut test = Test::<Shop>::new();
    [("b", 1), ("a", 2), ("a", 3), ("a", 4)]
        .into_iter()
        .for_each(|(key, it)| send(&mut test, key, it));
    let id = take(&mut test, "mail")[0]["id"].clone();
    operate(
        &mut test,
        json!({"delete": {"table": "mail", "key": "1502"}}),
    )
    .unwrap();
    let row = |number| json!({"number": number, "id": id, "key": "a", "data": 0, "sent": "2020-01-01", "attempts": 0, "ready": 1_u64 << 50});
    let mut put = |number| {
        operate(
            &mut test,
            json!({"put": {"table": "mail", "rows": [row(number)]}}),
        )
    };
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
    assert!(
        own_value(&mut test, "outboxes")
            .to_string()
            .contains(r#""messages":0,"oldest_ms":null"#)
    );
}

fn begin(test: &mut Test<Shop>, tables: &[&str], replace: bool) -> Result<()> {
    operate(
        test,
        json!({"begin_import": {"tables": tables, "replace": replace}}),
    )
}

#[test]
fn an_outbox_with_replies_is_replaced_only_with_the_rows_that_they_may_have_written() {
    let mut test = Test::<Shop>::new();
    test.run(|tx| tx.send(Shop::CHARGE, &1)).unwrap();
    test.acknowledge("charge", &"paid").unwrap();
    let refusal = begin(&mut test, &["charge"], true).unwrap_err().message;
    assert!(
        refusal.contains("may already have written to orders"),
        "{refusal}"
    );
    begin(&mut test, &["mail"], true).unwrap();
    begin(&mut test, &["mail", "charge", "orders", "feed"], true).unwrap();
}

#[test]
fn an_import_skips_a_message_that_is_delivered_meanwhile() {
    let mut test = Test::<Shop>::new();
    send(&mut test, "a", 1);
    let message = take(&mut test, "mail").remove(0);
    begin(&mut test, &["mail"], false).unwrap();
    ack(&mut test, &message);
    let row =
        json!({"number": 1, "id": message["id"], "data": 1, "sent": "2020-01-01", "attempts": 0});
    operate(
        &mut test,
        json!({"put": {"table": "mail", "import": 1, "rows": [row]}}),
    )
    .unwrap();
    assert_eq!(backlog(&mut test), (0, 0));
}
