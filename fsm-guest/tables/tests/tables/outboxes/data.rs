//! The function for replies gets the data that was sent.

use super::operator::{begin, row_of};
use super::*;
use crate::{inquire, refusal};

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

#[data]
struct Skipped {
    #[serde(skip_serializing_if = "String::is_empty")]
    currency: String,
}

#[data]
struct Defaulted {
    #[serde(default = "euro", skip_serializing_if = "String::is_empty")]
    currency: String,
}

fn euro() -> String {
    "EUR".to_owned()
}

#[data]
#[serde(tag = "type")]
struct Price {
    #[serde(skip_serializing_if = "Option::is_none")]
    cents: Option<u32>,
}

#[data]
#[serde(tag = "type")]
struct Nested {
    price: Price,
    note: Option<String>,
}

asking!(AsksSkipped, Skipped);
asking!(AsksNested, Nested);

struct TellsSkipped;
#[service(outboxes(pay = Skipped))]
impl TellsSkipped {}

struct TellsNested;
#[service(outboxes(pay = Nested))]
impl TellsNested {}

fn row_with(data: &Value) -> Value {
    let id = "00000000-0000-4000-8000-000000000001";
    row_of(1, &json!({"id": id, "data": data}))
}

#[test]
fn data_that_would_come_back_changed_is_not_sent() {
    struct Telling;
    #[service(outboxes(pay = Defaulted))]
    impl Telling {}

    let (mut test, currency) = (Test::<Telling>::new(), String::new());
    let refused = test.run(|tx| tx.send(Telling::PAY, &Defaulted { currency }));
    assert!(
        refused
            .unwrap_err()
            .message
            .contains("currency would be read as \"EUR\"")
    );
}

/// A later version could give the field any default, and no activation would notice.
#[test]
fn a_field_without_a_default_cannot_be_omitted() {
    let (mut test, currency) = (Test::<TellsSkipped>::new(), String::new());
    let refused = test.run(|tx| tx.send_in_order(TellsSkipped::PAY, 1, &Skipped { currency }));
    assert!(
        refused
            .unwrap_err()
            .message
            .contains("missing field `currency`")
    );
    test.run(|tx| tx.send(TellsSkipped::PAY, &Skipped { currency: euro() }))
        .unwrap();
    let asking = test.activate::<AsksSkipped>().unwrap();
    assert_eq!(asking.messages("pay"), [json!({"currency": "EUR"})]);
}

#[test]
fn imported_data_is_checked_at_any_depth() {
    let mut test = Test::<AsksNested>::new();
    let mut error = |data: Value| {
        let check = json!({"check": {"table": "pay", "replaces": true, "rows": [row_with(&data)]}});
        inquire(&mut test, check)["error"].to_string()
    };
    assert!(error(json!({"price": {"amount": 5}})).contains("unknown field `price.amount`"));
    assert!(
        error(json!({"price": {"amount": 5, "cents": 5}, "note": null, "removed": 1}))
            .contains("`price.amount`")
    );
    assert!(error(json!({"price": {"cents": "5"}})).contains("price.cents: invalid type"));
    assert_eq!(
        error(json!({"price": {"cents": 5}, "note": null, "removed": 1})),
        "null"
    );
    assert_eq!(
        error(json!({"type": "Nested", "price": {"type": "Price", "cents": 5}})),
        "null"
    );
}

#[test]
fn a_version_that_adds_replies_checks_imported_data() {
    let (mut test, row) = (
        Test::<TellsNested>::new(),
        row_with(&json!({"price": {"amount": 5}})),
    );
    begin(&mut test, &["pay"], true).unwrap();
    operate(
        &mut test,
        json!({"put": {"table": "pay", "import": 1, "rows": [row]}}),
    )
    .unwrap();
    operate(&mut test, json!({"end_import": {"import": 1}})).unwrap();
    assert!(refusal::<AsksNested>(&test).contains("unknown field `price.amount`"));
}

#[test]
fn only_an_import_without_replies_counts_for_messages_that_are_too_many_to_read() {
    fn import(test: &mut Test<impl rkv_tables::Service>, number: u64) {
        begin(test, &["pay"], false).unwrap();
        operate(test, json!({"end_import": {"import": number}})).unwrap();
    }

    let (mut asking, data) = (Test::<AsksSkipped>::new(), Skipped { currency: euro() });
    asking
        .run(|tx| (0..1_001).try_for_each(|_| tx.send(AsksSkipped::PAY, &data)))
        .unwrap();
    import(&mut asking, 1);
    let warnings = asking.activate::<AsksSkipped>().unwrap().schema()["warnings"].to_string();
    assert!(warnings.contains("keep the aliases"), "{warnings}");
    let mut telling = asking.activate::<TellsSkipped>().unwrap();
    telling.activate::<AsksSkipped>().unwrap();
    import(&mut telling, 2);
    assert!(refusal::<AsksSkipped>(&telling).contains("may be from an import"));
}

#[test]
fn an_alias_cannot_be_dropped_while_a_message_needs_it() {
    #[data]
    struct Aliased {
        #[serde(alias = "amount")]
        cents: Option<u32>,
    }

    #[data]
    struct Outer {
        price: Aliased,
        #[serde(alias = "comment")]
        note: Option<String>,
    }

    asking!(Asking, Outer);

    let mut test = Test::<Asking>::new();
    let put =
        |data: Value| json!({"put": {"table": "pay", "import": 1, "rows": [row_with(&data)]}});
    begin(&mut test, &["pay"], true).unwrap();
    operate(&mut test, put(json!({"price": {}, "comment": "soon"}))).unwrap_err();
    operate(&mut test, put(json!({"price": {"amount": 5}}))).unwrap();
    operate(&mut test, json!({"end_import": {"import": 1}})).unwrap();
    test.activate::<Asking>().unwrap();
    assert!(refusal::<AsksNested>(&test).contains("unknown field `price.amount`"));

    let mut edited = Test::<Asking>::new();
    let (price, note) = (Aliased { cents: None }, None);
    edited
        .run(|tx| tx.send(Asking::PAY, &Outer { price, note }))
        .unwrap();
    let mut taken = take(&mut edited, "pay").remove(0);
    taken["data"] = json!({"price": {"amount": 5}});
    operate(
        &mut edited,
        json!({"put": {"table": "pay", "rows": [row_of(1, &taken)]}}),
    )
    .unwrap();
    assert!(refusal::<AsksNested>(&edited).contains("unknown field `price.amount`"));
}

#[test]
fn a_field_cannot_move_into_another_field() {
    #[data]
    struct Line {
        id: u32,
    }

    #[data]
    struct Priced {
        id: u32,
        cents: Option<u32>,
    }

    #[data]
    struct Before {
        cents: u32,
        lines: Vec<Line>,
    }

    #[data]
    struct Removed {
        lines: Vec<Line>,
    }

    #[data]
    struct Moved {
        lines: Vec<Priced>,
    }

    #[data]
    struct Merged {
        #[serde(alias = "cents")]
        lines: Vec<Line>,
    }

    asking!(First, Before);
    asking!(Removing, Removed);
    asking!(Moving, Moved);
    asking!(Merging, Merged);

    let (mut test, lines) = (Test::<First>::new(), vec![Line { id: 1 }]);
    test.run(|tx| tx.send(First::PAY, &Before { cents: 5, lines }))
        .unwrap();
    assert!(refusal::<Merging>(&test).contains("does not fit its type"));
    assert!(refusal::<Moving>(&test).contains("and lacks `cents` in `lines`"));
    let removing = test.activate::<Removing>().unwrap();
    assert!(
        removing.schema()["warnings"]
            .to_string()
            .contains("no longer gets `cents`")
    );
    assert!(refusal::<Moving>(&removing).contains("and lacks `cents` in `lines`"));
}

#[test]
fn a_refusal_names_the_field_that_a_variant_has_lost_to_another_variant() {
    #[data]
    #[serde(tag = "kind")]
    enum Before {
        Card { number: u32 },
        Cash { till: u32 },
    }

    #[data]
    #[serde(tag = "kind")]
    enum Swapped {
        Card { till: u32 },
        Cash { number: u32 },
    }

    asking!(First, Before);
    asking!(Second, Swapped);

    let mut test = Test::<First>::new();
    test.run(|tx| tx.send(First::PAY, &Before::Card { number: 1 }))
        .unwrap();
    let reason = refusal::<Second>(&test);
    assert!(
        reason.contains(".number is stored, and the new type lacks it"),
        "{reason}"
    );
}

#[test]
fn an_alias_does_not_hide_a_moved_field_from_an_import() {
    #[data]
    struct Aliased {
        #[serde(alias = "amount")]
        cents: u32,
        currency: Option<String>,
    }

    #[data]
    struct Outer {
        price: Aliased,
    }

    asking!(Asking, Outer);

    let row = row_with(&json!({"price": {"amount": 5}, "currency": "USD"}));
    let check = json!({"check": {"table": "pay", "replaces": true, "rows": [row]}});
    let error = inquire(&mut Test::<Asking>::new(), check)["error"].to_string();
    assert!(error.contains("has `currency`, and lacks"), "{error}");
}
