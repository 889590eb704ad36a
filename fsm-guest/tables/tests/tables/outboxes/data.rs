//! The function for replies gets the data that was sent.

use super::operator::{import, import_error};
use super::*;
use crate::{as_text, refusal};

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
telling!(TellsSkipped, Skipped);
telling!(TellsNested, Nested);

#[test]
fn sending_data_that_would_deserialize_to_another_value_is_refused() {
    telling!(Telling, Defaulted);

    let (mut test, currency) = (Test::<Telling>::new(), String::new());
    let refused = test.run(|tx| tx.send(Telling::PAY, &Defaulted { currency }));
    refused.assert_refused("currency would be read as \"EUR\"");
}

/// A later version could give the field any default, and no activation would notice.
#[test]
fn a_field_without_a_default_cannot_be_omitted() {
    let (mut test, currency) = (Test::<TellsSkipped>::new(), String::new());
    let refused = test.run(|tx| tx.send_in_order(TellsSkipped::PAY, 1, &Skipped { currency }));
    refused.assert_refused("missing field `currency`");
    test.send(TellsSkipped::PAY, &Skipped { currency: euro() });
    let asking = test.activate::<AsksSkipped>().unwrap();
    assert_eq!(asking.messages("pay"), [json!({"currency": "EUR"})]);
}

#[test]
fn imported_message_data_is_validated_in_nested_fields() {
    let mut test = Test::<AsksNested>::new();
    let mut error = |data: Value| import_error(&mut test, &data).to_string();
    error(json!({"price": {"amount": 5}})).assert_contains("unknown field `price.amount`");
    error(json!({"price": {"amount": 5, "cents": 5}, "note": null, "removed": 1}))
        .assert_contains("`price.amount`");
    error(json!({"price": {"cents": "5"}})).assert_contains("price.cents: invalid type");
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
fn adding_a_reply_handler_is_refused_if_an_imported_message_does_not_match_its_type() {
    let mut test = Test::<TellsNested>::new();
    import(&mut test, &json!({"price": {"amount": 5}})).unwrap();
    refusal::<AsksNested>(&test).assert_contains("unknown field `price.amount`");
}

#[test]
fn moving_a_field_into_another_field_is_refused_while_old_messages_are_pending() {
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
    test.send(First::PAY, &Before { cents: 5, lines });
    refusal::<Merging>(&test).assert_contains("does not fit its type");
    refusal::<Moving>(&test).assert_contains("and lacks `cents` in `lines`");
    let removing = test.activate::<Removing>().unwrap();
    removing
        .warnings()
        .assert_contains("no longer gets `cents`");
    refusal::<Moving>(&removing).assert_contains("and lacks `cents` in `lines`");
}

#[test]
fn the_refusal_names_a_field_that_moved_from_one_variant_to_another() {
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
    test.send(First::PAY, &Before::Card { number: 1 });
    let reason = refusal::<Second>(&test);
    reason.assert_contains(".number is stored, and the new type lacks it");
}

#[test]
fn moving_a_skipped_field_into_another_field_is_refused_while_old_messages_are_pending() {
    #[data]
    struct Cents {
        cents: u32,
    }

    #[data]
    struct Money {
        cents: u32,
        #[serde(default = "euro")]
        currency: String,
    }

    #[data]
    struct Before {
        price: Cents,
        #[serde(default, skip_serializing_if = "String::is_empty")]
        currency: String,
    }

    #[data]
    struct Both {
        price: Money,
        #[serde(default, skip_serializing_if = "String::is_empty")]
        currency: String,
    }

    #[data]
    struct Moved {
        price: Money,
    }

    asking!(First, Before);
    asking!(Second, Both);
    asking!(Last, Moved);

    const REASON: &str = "`currency` may have moved into `price`";
    let (price, currency) = (Cents { cents: 5 }, String::new());
    let mut first = Test::<First>::new();
    first.send(First::PAY, &Before { price, currency });
    refusal::<Last>(&first).assert_contains(REASON);

    let mut second = first.activate::<Second>().unwrap();
    let currency = euro();
    let (price, currency) = (Money { cents: 5, currency }, String::new());
    second.send(Second::PAY, &Both { price, currency });
    refusal::<Last>(&second).assert_contains(REASON);
    second.acknowledge("pay", &"paid").unwrap();
    second.activate::<Last>().unwrap();
}

#[test]
fn a_variant_can_be_renamed_beside_untagged_enums_and_custom_serialized_fields() {
    #[data]
    #[serde(untagged)]
    enum Ids {
        Numbers(Vec<u32>),
        Names(Vec<String>),
    }

    #[data]
    enum Old {
        Coins,
    }

    #[data]
    enum New {
        #[serde(alias = "Coins")]
        Cash,
    }

    #[data]
    struct Payment<T> {
        method: T,
        #[serde(serialize_with = "as_text::write", deserialize_with = "as_text::read")]
        id: u64,
        ids: Ids,
    }

    type Before = Payment<Old>;
    type After = Payment<New>;
    asking!(First, Before);
    asking!(Second, After);

    let (mut test, ids) = (Test::<First>::new(), Ids::Names(vec!["a".to_owned()]));
    let (method, id) = (Old::Coins, 5);
    test.send(First::PAY, &Payment { method, id, ids });
    test.activate::<Second>().unwrap();
}
