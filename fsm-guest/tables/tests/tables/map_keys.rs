//! A map keeps one value for two spellings of a key, so a row that gives them different values is refused.

use std::collections::{BTreeMap, HashSet};

use rkv_tables::prelude::*;
use rkv_tables::{Service, Test, Uuid};
use serde_json::value::RawValue;
use serde_json::{Value, json};

use crate::operator::begin_import;
use crate::readable::Email;
use crate::{inquire, of_operator, operate, own_value, refusal, version};

const SPELLINGS: &str = "a map has two spellings of one key";

#[data]
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Drink {
    #[serde(alias = "Chai", alias = "Cha")]
    Tea,
    Water,
}

type Drinks = BTreeMap<Drink, u8>;

#[data]
#[derive(Debug, Clone, PartialEq)]
pub struct Day {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    note: Option<String>,
    #[serde(default, alias = "clerks")]
    staff: BTreeMap<Uuid, u8>,
    #[serde(default = "usual")]
    drinks: Drinks,
    #[serde(default)]
    tables: HashSet<u8>,
    weather: Option<Weather>,
}

fn usual() -> Drinks {
    [(Drink::Tea, 1), (Drink::Water, 1)].into()
}

/// Its schema does not have the alias.
#[derive(Debug, Clone, PartialEq, serde::Serialize, serde::Deserialize, schemars::JsonSchema)]
pub struct Weather {
    #[serde(alias = "celsius")]
    degrees: i8,
    rain: bool,
}

version!(days { #[key] pub id: u32, pub sales: BTreeMap<Timestamp, Day> });
version!(without { #[key] pub id: u32 });

/// Imports a row that is given as text, which keeps the order and the repetitions of its members.
fn import(test: &mut Test<impl Service>, row: &str) -> Result<()> {
    let command = format!(r#"{{"put":{{"table":"items","import":1,"rows":[{row}]}}}}"#);
    let now = of_operator(test);
    let applied = test.host().apply(now, format!("\0{command}"));
    applied.response.map(drop)
}

fn importing<S: Service>(mut test: Test<S>) -> Test<S> {
    operate(&mut test, begin_import(&["items"], false)).unwrap();
    test
}

#[test]
fn an_operator_cannot_write_two_spellings_of_one_map_key() {
    let mut test = importing(Test::<days::V>::new());
    let mut put = |sales| import(&mut test, &json!({"id": 1, "sales": sales}).to_string());
    let id = "4e33049f-0c67-4e5d-8257-67cbf4e2d36b";
    put(json!({
        "2027-01-31": {"note": null, "clerks": {id.to_uppercase(): 1}, "tables": [1, 2, 3, 4, 5]},
        "2027-02-01": {"drinks": {"Chai": 1, "Water": 2}, "weather": {"celsius": 3, "rain": true}},
    }))
    .unwrap();
    for sales in [
        json!({"2027-01-31": {"drinks": {"Chai": 1, "Tea": 2}}}),
        json!({"2027-01-31": {"drinks": {"Cha": 1, "Chai": 2, "Tea": 1}}}),
        json!({"2027-01-31": {"drinks": {"Chai": 1, "Tea": 2}}, "2027-02-01": {}}),
        json!({"2027-01-31": {"note": "a"}, "2027-01-31T00:00:00Z": {}}),
        json!({"2027-01-31": {"weather": {"degrees": 1, "rain": true}}, "2027-01-31T00:00:00Z": {"weather": {"degrees": 2, "rain": false}}}),
        json!({"2027-01-31": {"staff": {id: 1, id.to_uppercase(): 2}}}),
    ] {
        let reason = put(sales).unwrap_err().message;
        assert!(
            reason.starts_with(&format!("sales: {SPELLINGS}")),
            "{reason}"
        );
    }
}

#[test]
fn values_that_differ_only_in_the_order_of_a_list_are_different() {
    version!(scores { #[key] pub id: u32, pub scores: BTreeMap<Drink, (u8, u8)>, pub tags: HashSet<u8> });
    let mut test = importing(Test::<scores::V>::new());
    let refused = import(
        &mut test,
        r#"{"id":1,"scores":{"Chai":[3,1],"Tea":[1,3]},"tags":[1,2,3]}"#,
    );
    assert!(refused.unwrap_err().message.contains(SPELLINGS));
}

#[test]
fn a_set_in_random_order_is_no_difference() {
    let mut test = importing(Test::<days::V>::new());
    for _ in 0..100 {
        import(
            &mut test,
            r#"{"id":1,"sales":{"2027-01-31":{"tables":[1,2]}}}"#,
        )
        .unwrap();
    }
}

#[test]
fn a_type_that_needs_its_tag_first_is_checked_too() {
    version!(tagged { #[key] pub id: u32, pub order: Option<Order> }
        #[data] #[derive(Debug, Clone, PartialEq)] #[serde(tag = "kind", content = "cups")]
        pub enum Order { Tables(BTreeMap<u32, Drinks>) }
    );
    let mut test = importing(Test::<tagged::V>::new());
    let row = |other| {
        format!(r#"{{"id":1,"order":{{"kind":"Tables","cups":{{"1":{{"Chai":1,"{other}":2}}}}}}}}"#)
    };
    import(&mut test, &row("Water")).unwrap();
    assert!(
        import(&mut test, &row("Tea"))
            .unwrap_err()
            .message
            .contains(SPELLINGS)
    );
}

#[test]
fn only_the_objects_that_lose_no_name_keep_their_tag_first() {
    version!(tagged { #[key] pub id: u32, pub any: Option<Any>, pub notes: BTreeMap<Drink, Option<String>> }
        #[data] #[derive(Debug, Clone)] #[serde(tag = "kind", content = "data")]
        pub enum Any { Raw(Box<RawValue>) }
        impl PartialEq for Any {
            fn eq(&self, _: &Self) -> bool { true }
        }
    );
    let mut test = importing(Test::<tagged::V>::new());
    let row = |other| {
        format!(
            r#"{{"id":1,"any":{{"kind":"Raw","data":"a"}},"notes":{{"Chai":"x","{other}":null}}}}"#
        )
    };
    import(&mut test, &row("Water")).unwrap();
    assert!(
        import(&mut test, &row("Tea"))
            .unwrap_err()
            .message
            .contains(SPELLINGS)
    );
}

#[cfg(feature = "decimal")]
#[test]
fn equal_values_are_no_difference_if_a_key_keeps_its_spelling() {
    version!(priced { #[key] pub id: u32, pub counts: BTreeMap<Decimal, u8> });
    let mut test = importing(Test::<priced::V>::new());
    import(&mut test, r#"{"id":1,"counts":{"1.0":2,"1.00":2}}"#).unwrap();
}

#[test]
fn two_spellings_with_the_same_value_are_one_entry() {
    version!(cups { #[key] pub id: u32, pub drinks: Drinks });
    let mut test = importing(Test::<cups::V>::new());
    import(&mut test, r#"{"id":1,"drinks":{"Chai":2,"Tea":2}}"#).unwrap();
    let row: cups::Item = test.read(|db| db.require(1)).unwrap();
    assert_eq!(row.drinks, [(Drink::Tea, 2)].into());
}

#[test]
fn a_row_of_the_previous_version_is_checked_too() {
    version!(summed (version = 2, from = Old) { #[key] pub id: u32, pub cups: u8 }
        #[derive(serde::Deserialize, schemars::JsonSchema)] pub struct Old { id: u32, drinks: Drinks }
        impl From<Old> for Item {
            fn from(Old { id, drinks }: Old) -> Self {
                Self { id, cups: drinks.values().sum() }
            }
        }
    );
    let mut test = importing(Test::<summed::V>::new());
    let row = |other| format!(r#"{{"$v":1,"id":1,"drinks":{{"Chai":1,"{other}":2}}}}"#);
    import(&mut test, &row("Water")).unwrap();
    let reason = import(&mut test, &row("Tea")).unwrap_err().message;
    assert!(
        reason.starts_with(&format!("cups: {SPELLINGS}")),
        "{reason}"
    );
}

#[test]
fn keys_that_were_imported_without_their_type_are_checked_by_the_activation() {
    version!(with { #[key] pub id: u32, #[serde(default)] pub drinks: Drinks, #[serde(default)] pub any: Value });
    let mut test = importing(Test::<with::V>::new().activate::<without::V>().unwrap());
    for field in [
        r#""drinks":{"Chai":1,"Tea":2}"#,
        r#""drinks":{},"any":{"a":1,"a":2}"#,
    ] {
        import(&mut test, &format!(r#"{{"id":1,{field}}}"#)).unwrap();
        let mut ended = test.activate::<without::V>().unwrap();
        operate(&mut ended, json!({"resume": {}})).unwrap();
        let reason = refusal::<with::V>(&ended);
        assert!(reason.contains(SPELLINGS), "{reason}");
    }
    import(
        &mut test,
        r#"{"id":1,"drinks":{"Chai":1,"Water":2},"any":{"b":1,"a":2}}"#,
    )
    .unwrap();
    operate(&mut test, json!({"resume": {}})).unwrap();
    test.activate::<with::V>().unwrap();
}

#[test]
fn a_new_type_of_keys_cannot_merge_stored_keys() {
    version!(text { #[key] pub id: u32, pub owed: BTreeMap<String, u8> });
    version!(typed { #[key] pub id: u32, pub owed: BTreeMap<Email, u8> });
    version!(converted (version = 2, from = Old) { #[key] pub id: u32, pub owed: BTreeMap<Email, u8> }
        #[data] pub struct Old { id: u32, owed: BTreeMap<Email, u8> }
        impl From<Old> for Item {
            fn from(Old { id, owed }: Old) -> Self { Self { id, owed } }
        }
    );
    version!(built (version = 2, from = Old) { #[key] pub id: u32, pub owed: BTreeMap<Email, u8> }
        #[data] pub struct Old { id: u32, owed: BTreeMap<String, u8> }
        impl From<Old> for Item {
            fn from(Old { id, owed }: Old) -> Self { Self { id, owed: owed.into_iter().map(|it| (Email(it.0), it.1)).collect() } }
        }
    );
    let with_last = |last: u32| {
        let mut test = Test::<text::V>::new();
        let row = |id| {
            let other = if id == last { "A@b" } else { "C@d" };
            let owed = [("a@b".to_owned(), 1), (other.to_owned(), 2)].into();
            text::Item { id, owed }
        };
        test.run(|tx| (0..=last).try_for_each(|id| tx.put(&row(id))))
            .unwrap();
        test
    };
    let reason = refusal::<typed::V>(&with_last(1));
    assert!(
        reason.starts_with(&format!(
            "the row [1] of items cannot be read: owed: {SPELLINGS}"
        )),
        "{reason}"
    );

    assert!(
        reason.contains(r#"`{"a@b":2}` or as `{"a@b":1}`"#),
        "{reason}"
    );
    assert!(refusal::<converted::V>(&with_last(1)).contains(SPELLINGS));
    assert!(refusal::<built::V>(&with_last(1)).contains(SPELLINGS));
    let mut test = with_last(10_000).activate::<converted::V>().unwrap();
    test.advance(Duration::from_secs(10));
    assert_eq!(
        own_value(&mut test, "catalog")["jobs"][0]["state"],
        "failed"
    );

    let mut test = with_last(10_000).activate::<typed::V>().unwrap();
    assert!(
        test.schema()["warnings"]
            .to_string()
            .contains("rkv machine verify")
    );
    let (mut after, mut faults) = (Value::Null, Vec::new());
    for _ in 0..=10 {
        let mut page = inquire(
            &mut test,
            json!({"verify": {"table": "items", "after": after}}),
        );
        faults.append(page["faults"].as_array_mut().unwrap());
        after = page["after"].take();
    }
    assert_eq!(faults.len(), 1);
    assert!(faults[0].to_string().contains(SPELLINGS), "{faults:?}");
}

#[test]
fn a_map_whose_keys_json_cannot_hold_is_refused() {
    version!(pairs { #[key] pub id: u32, pub cells: BTreeMap<(u8, u8), u8> });
    let cells = [((1, 2), 3)].into();
    let written = Test::<pairs::V>::new().run(|tx| tx.put(&pairs::Item { id: 1, cells }));
    let reason = written.unwrap_err().message;
    assert!(
        reason.contains("cells: key must be a string: use"),
        "{reason}"
    );
}

#[test]
fn an_activation_sees_new_keys_behind_a_type_alias() {
    version!(text { #[key] pub id: u32, pub owed: Owed } type Owed = BTreeMap<String, u8>;);
    version!(typed { #[key] pub id: u32, pub owed: Owed } type Owed = BTreeMap<Email, u8>;);
    let mut test = importing(Test::<text::V>::new());
    import(&mut test, r#"{"id":1,"owed":{"A@b":1,"a@b":2}}"#).unwrap();
    operate(&mut test, json!({"resume": {}})).unwrap();
    assert!(refusal::<typed::V>(&test).contains(SPELLINGS));
}

#[test]
fn a_conversion_may_keep_the_text_of_a_value() {
    version!(text (version = 2, from = Old) { #[key] pub id: u32, pub text: String }
        #[derive(serde::Deserialize, schemars::JsonSchema)] pub struct Old { id: u32, raw: Box<RawValue> }
        impl From<Old> for Item {
            fn from(Old { id, raw }: Old) -> Self { Self { id, text: raw.to_string() } }
        }
    );
    let mut test = importing(Test::<text::V>::new());
    import(&mut test, r#"{"$v":1,"id":1,"raw":{"a":1,"b":2}}"#).unwrap();
}

#[test]
fn a_conversion_may_use_the_order_of_members() {
    version!(first (version = 2, from = Old) { #[key] pub id: u32, pub first: String }
        #[data] pub struct Old { id: u32, steps: Box<RawValue> }
        impl From<Old> for Item {
            fn from(Old { id, steps }: Old) -> Self {
                Self { id, first: steps.get().split('"').nth(1).unwrap().to_owned() }
            }
        }
    );
    let mut test = importing(Test::<first::V>::new());
    import(&mut test, r#"{"$v":1,"id":1,"steps":{"b":1,"a":2}}"#).unwrap();
    assert_eq!(
        test.read(|db| db.require::<first::Item>(1)).unwrap().first,
        "b"
    );
}
