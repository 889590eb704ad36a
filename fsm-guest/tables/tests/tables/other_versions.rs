//! An operator writes fields that only another version of the service has.

use rkv_tables::Test;
use serde_json::json;

use crate::shorthands::*;
use crate::{refusal, version};

#[test]
fn only_an_import_can_change_a_field_that_the_active_version_no_longer_declares() {
    version!(with { #[key] pub id: u8, pub cents: Option<Vec<u8>> });
    version!(without { #[key] pub id: u8 });
    let row = |cents| json!({"put": {"table": "items", "rows": [{"id": 1, "cents": [cents]}]}});
    let mut first = Test::<with::V>::new();
    first.operate(row(5)).unwrap();
    let mut test = first.activate::<without::V>().unwrap();
    test.operate(format!("{:#}", row(5))).unwrap();
    let failure = test.operate(row(999)).unwrap_err();
    failure.message.assert_contains("knows the field `cents`");
    test.begin_import(&["items"], false).unwrap();
    let mut imported = row(6);
    test.operate(imported.clone()).unwrap_err();
    imported["put"]["import"] = 1.into();
    test.operate(imported).unwrap();
    let back = test.activate::<with::V>().unwrap();
    assert_eq!(back.row::<with::Item>(1).cents, Some(vec![6]));
}

#[test]
fn an_import_checks_the_type_of_a_field_that_the_active_version_no_longer_declares() {
    version!(with { #[key] pub id: u8, pub extra: Vec<Extra> }
        #[data] #[derive(Debug, Clone, PartialEq)]
        pub enum Extra {
            Nothing,
            Small(i8),
            Letter(char),
            Large(u128),
            Pair(bool, Option<Steady>),
            Dated { at: Timestamp, note: Option<String> },
            Counts(std::collections::BTreeMap<u8, Finite>),
            Tagged(Tagged),
            Nested(Box<Extra>),
        }
        #[data] #[derive(Debug, Clone, PartialEq)] #[serde(tag = "kind")]
        pub enum Tagged { Plain, Sized { size: u8 } }
    );
    version!(without { #[key] pub id: u8 });
    let mut test = Test::<with::V>::new().activate::<without::V>().unwrap();
    test.begin_import(&["items"], false).unwrap();
    for extra in [
        r#""Nothing""#,
        r#""nothing""#,
        "null",
        "5",
        "{}",
        r#"{"Small":-128}"#,
        r#"{"Small":128}"#,
        r#"{"Small":1.0}"#,
        r#"{"Small":"1"}"#,
        r#"{"Large":99999999999999999999999}"#,
        r#"{"Large":-1}"#,
        r#"{"Large":0.5}"#,
        r#"{"Pair":[true,null]}"#,
        r#"{"Pair":[true,-5]}"#,
        r#"{"Pair":[1,5]}"#,
        r#"{"Pair":[true]}"#,
        r#"{"Dated":{"at":"2027-01-31"}}"#,
        r#"{"Dated":{"at":"soon"}}"#,
        r#"{"Dated":{"note":""}}"#,
        r#"{"Counts":{"1":0.5}}"#,
        r#"{"Counts":{"1":"x"}}"#,
        r#"{"Counts":{"x":0.5}}"#,
        r#"{"Letter":"ä"}"#,
        r#"{"Letter":"ab"}"#,
        r#"{"Tagged":{"kind":"Sized","size":1}}"#,
        r#"{"Tagged":{"kind":"Sized"}}"#,
        r#"{"Tagged":{"kind":"Odd"}}"#,
        r#"{"Nested":"Nothing"}"#,
    ] {
        let command = format!(
            r#"{{"put":{{"table":"items","import":1,"rows":[{{"id":1,"extra":[{extra}]}}]}}}}"#
        );
        let written = test.operate(command);
        let is_readable = serde_json::from_str::<with::Extra>(extra).is_ok();
        assert_eq!(written.is_ok(), is_readable, "{extra}: {written:?}");
    }
}

#[test]
fn an_activation_validates_values_imported_while_their_field_was_undeclared() {
    version!(with { #[key] pub id: u32, pub counts: Option<std::collections::BTreeMap<u8, u8>> });
    version!(without { #[key] pub id: u32 });
    let with_last = |id: u32| {
        let mut test = Test::<with::V>::new().activate::<without::V>().unwrap();
        test.store_all((0..id).map(|id| without::Item { id }));
        let rows = json!({"put": {"table": "items", "import": 1, "rows": [{"id": id, "counts": {"256": 1}}]}});
        test.begin_import(&["items"], false).unwrap();
        for command in [rows, json!({"resume": {}})] {
            test.operate(command).unwrap();
        }
        test
    };
    let reason = refusal::<with::V>(&with_last(2_000));
    reason.assert_starts_with("the row [2000] of items cannot be read");
    let test = with_last(10_000).activate::<with::V>().unwrap();
    let warnings = test.warnings();
    warnings.assert_contains("items.counts may have values from an import");
}

#[test]
fn a_value_for_a_field_that_is_no_longer_declared_is_stored_exactly_or_refused() {
    version!(with {
        #[key] pub id: u8, pub any: Vec<serde_json::Value>, pub counts: std::collections::BTreeMap<String, u8>, pub wide: u128,
    });
    version!(without { #[key] pub id: u8 });
    let mut test = Test::<with::V>::new().activate::<without::V>().unwrap();
    test.begin_import(&["items"], false).unwrap();
    for (import, field, reason) in [
        ("1", r#""any":[{"a":1,"a":2}]"#, None),
        ("1", r#""any":[1e999]"#, None),
        ("null", r#""any":[1e999]"#, None),
        ("null", r#""any":[2e999]"#, Some("knows the field `any`")),
        (
            "1",
            r#""counts":{"a":1,"a":2}"#,
            Some("counts: the field `a` occurs twice"),
        ),
        ("1", r#""wide":100000000000000000000"#, None),
        (
            "null",
            r#""wide":100000000000000000001"#,
            Some("knows the field `wide`"),
        ),
    ] {
        let command = format!(
            r#"{{"put":{{"table":"items","import":{import},"rows":[{{"id":1,{field}}}]}}}}"#
        );
        match (test.operate(command), reason) {
            (Ok(_), None) => {}
            (Err(failure), Some(reason)) if failure.message.contains(reason) => {}
            (written, _) => panic!("{field}: {written:?}"),
        }
    }
}
