//! The data of messages that an operator has imported or edited.

use rkv_tables::rkv_fsm::stored::Span;
use rkv_tables::schemars::JsonSchema;
use rkv_tables::serde::{Deserialize, Serialize};

use super::operator::{import, import_error};
use super::*;
use crate::{own_value, refusal, tamper};

#[data]
#[derive(Default)]
struct Price {
    #[serde(alias = "amount", skip_serializing_if = "Option::is_none")]
    cents: Option<u32>,
}

/// Without `#[data]`, the schema lists no alias.
#[derive(Serialize, Deserialize, JsonSchema)]
enum Foreign {
    #[serde(alias = "Old")]
    Unit,
    Fields {
        #[serde(alias = "amount")]
        cents: u32,
    },
}

#[data]
enum Method {
    #[serde(alias = "Coins")]
    Cash,
    #[serde(alias = "Cheque")]
    Card {
        #[serde(alias = "amount")]
        cents: Option<u32>,
    },
}

#[data]
#[serde(tag = "kind")]
enum Tagged {
    #[serde(alias = "Cheque")]
    Card {
        #[serde(alias = "amount")]
        cents: Option<u32>,
    },
}

#[data]
#[derive(Default)]
struct Payment {
    price: Option<Price>,
    #[serde(default)]
    methods: Vec<Method>,
    tagged: Option<Tagged>,
    foreign: Option<Foreign>,
    at: Option<Timestamp>,
    #[serde(alias = "comment")]
    note: Option<String>,
    refund: Option<Box<Payment>>,
}

asking!(Asking, Payment);
telling!(Telling, Payment);

#[data]
#[derive(Default)]
struct Short {
    cents: Option<u32>,
}

#[data]
struct Long {
    cents: Option<u32>,
    note: Option<String>,
}

asking!(AsksShort, Short);
asking!(AsksLong, Long);
telling!(TellsShort, Short);

/// Sends one message more than an activation reads.
fn send_many(test: &mut Test<impl rkv_tables::Service>) {
    test.run(|tx| (0..1_001).try_for_each(|_| tx.send(AsksShort::PAY, &Short::default())))
        .unwrap();
}

/// Replaces the data of a waiting message.
fn edit(test: &mut Test<impl rkv_tables::Service>, number: u32, data: Value) -> Result<()> {
    let pairs = test
        .host()
        .map()
        .page(&Span::all(), false, 2_000, 1 << 20)
        .pairs;
    let mut rows = pairs
        .iter()
        .filter_map(|(_, row)| serde_json::from_slice::<Value>(row).ok());
    let mut row = rows.find(|row| row["number"] == number).unwrap();
    row["data"] = data;
    test.put("pay", json!([row]))
}

/// A later version could drop the alias or give it to another field, and the function for replies would get a default.
#[test]
fn imported_or_edited_data_that_uses_a_field_alias_is_refused() {
    let mut test = Test::<Asking>::new();
    let mut refuses = |data: Value, path: &str| {
        import_error(&mut test, &data).assert_contains(&format!("`{path}`"));
    };
    refuses(json!({"comment": "soon"}), "comment");
    refuses(json!({"price": {"amount": 5}}), "price.amount");
    refuses(json!({"price": [5]}), "price");
    for variant in ["Card", "Cheque"] {
        let data = json!({"methods": [{variant: {"amount": 5}}]});
        refuses(data, &format!("methods.0.{variant}.amount"));
    }
    let tagged = json!({"tagged": {"kind": "Cheque", "amount": 5}});
    refuses(tagged, "tagged.amount");
    let foreign = json!({"foreign": {"Fields": {"amount": 5}}});
    refuses(foreign, "foreign.Fields.amount");
    let recursive = json!({"refund": {"refund": {"comment": "soon"}}});
    refuses(recursive, "refund.refund.comment");

    test.send(Asking::PAY, &Payment::default());
    let refused = edit(&mut test, 1, json!({"price": {"amount": 5}}));
    refused.assert_refused("`price.amount` has a former");
    edit(&mut test, 1, json!({"price": {"cents": 5}})).unwrap();
    assert_eq!(test.messages("pay"), [json!({"price": {"cents": 5}})]);
}

/// An activation compares the aliases of variants, so they cannot be dropped unnoticed.
#[test]
fn imported_data_may_use_variant_aliases_and_alternative_spellings_of_values() {
    let data = json!({
        "price": {"cents": null},
        "methods": ["Coins", "Cash", {"Cheque": {"cents": 5}}],
        "tagged": {"kind": "Cheque", "cents": 5},
        "foreign": "Unit",
        "at": "2020-01-01",
        "refund": {"note": "late", "foreign": {"Fields": {"cents": 5}}},
    });
    let mut test = Test::<Asking>::new();
    import(&mut test, &data).unwrap();
    let telling = test.activate::<Telling>().unwrap();
    assert_eq!(
        telling.activate::<Asking>().unwrap().messages("pay"),
        [data]
    );
}

#[test]
fn a_variant_alias_is_refused_in_map_keys_and_in_untagged_or_flattened_enums() {
    #[data]
    #[derive(PartialEq, Eq, PartialOrd, Ord)]
    enum Key {
        /// With a comment, the schema of a map does not list this key.
        #[serde(alias = "Coins")]
        Cash,
        Card,
    }

    #[data]
    enum Open {
        #[serde(alias = "Coins")]
        Cash,
        #[serde(untagged)]
        Other(String),
    }

    #[data]
    struct Listed {
        methods: Vec<Open>,
    }

    asking!(Listing, Listed);

    let mut test = Test::<Listing>::new();
    let error = import_error(&mut test, &json!({"methods": ["Cash", "Card", "Coins"]}));
    error.assert_contains("`Coins` has a former name");

    #[data]
    struct Sums {
        sums: BTreeMap<Key, u32>,
        #[serde(flatten)]
        method: Tagged,
    }

    asking!(Summing, Sums);

    let mut test = Test::<Summing>::new();
    let mut error = |sums: Value, kind: &str| {
        import_error(&mut test, &json!({"sums": sums, "kind": kind})).to_string()
    };
    assert_eq!(error(json!({"Cash": 5}), "Card"), "null");
    error(json!({"Cash": 5, "Coins": 7}), "Card").assert_contains("`sums.Coins` has a former name");
    error(json!({}), "Cheque").assert_contains("has a former name");
}

#[test]
fn adding_a_reply_handler_is_refused_if_a_pending_message_uses_a_field_alias() {
    let mut test = Test::<Telling>::new();
    import(&mut test, &json!({"price": {"amount": 5}})).unwrap();
    refusal::<Asking>(&test).assert_contains("`price.amount` has a former");
}

#[test]
fn an_edited_message_past_the_first_1000_blocks_an_activation_if_it_may_be_incompatible() {
    let mut telling = Test::<TellsShort>::new();
    send_many(&mut telling);
    edit(&mut telling, 1_000, json!({"cents": 5})).unwrap();
    telling.activate::<AsksShort>().unwrap();
    edit(&mut telling, 1_001, json!({"amount": 5})).unwrap();
    refusal::<AsksShort>(&telling).assert_contains("may be from an import or an edit");
    telling.acknowledge("pay", &()).unwrap();
    refusal::<AsksShort>(&telling).assert_contains("number 1001 has `amount`");

    let mut asking = Test::<AsksShort>::new();
    send_many(&mut asking);
    edit(&mut asking, 1_001, json!({"cents": 5})).unwrap();
    asking.activate::<AsksLong>().unwrap();
    let mut telling = asking.activate::<TellsShort>().unwrap();
    edit(&mut telling, 1_001, json!({"cents": 5})).unwrap();
    telling.activate::<AsksShort>().unwrap();
    edit(&mut asking, 1_001, json!({"cents": 5, "remark": "soon"})).unwrap();
    asking.activate::<AsksShort>().unwrap();
    refusal::<AsksLong>(&asking).assert_contains("may have another field");
}

#[test]
fn a_valid_imported_message_among_the_first_1000_does_not_block_an_activation() {
    let mut test = Test::<TellsShort>::new();
    import(&mut test, &json!({"cents": 5})).unwrap();
    send_many(&mut test);
    test.activate::<AsksLong>().unwrap();
}

#[test]
fn an_activation_validates_pending_messages_whose_stored_type_is_missing() {
    fn forget(test: &mut Test<impl rkv_tables::Service>) {
        let mut shapes = own_value(test, "shapes");
        let stored = shapes["tables"]["pay"].as_object_mut().unwrap();
        stored.retain(|name, _| !name.contains("message") && !name.contains("replies"));
        tamper(test, b"\x14\x02shapes\0", Some(&shapes.to_string()));
    }

    let mut test = Test::<AsksShort>::new();
    send_many(&mut test);
    forget(&mut test);
    refusal::<Asking>(&test).assert_contains("number 1 has `cents`");
    let warnings = test.activate::<AsksShort>().unwrap().warnings();
    warnings.assert_contains("messages after number 1000");
}
