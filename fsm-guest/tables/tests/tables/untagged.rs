//! An untagged enum without `#[data]` cannot report its variant, so its variants must differ in their JSON.

#![allow(dead_code, reason = "only the schemas of most types are used")]

use std::collections::BTreeMap;

use rkv_tables::Test;
use rkv_tables::prelude::*;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::shorthands::*;
use crate::{own_value, refusal, tamper, version};

#[data]
#[derive(Debug, Clone, PartialEq)]
pub struct Point {
    x: u8,
}

#[data]
#[derive(Debug, Clone, PartialEq)]
pub enum Tagged {
    Left { x: u8 },
    Right { x: u8 },
}

#[data]
#[derive(Debug, Clone, PartialEq)]
#[serde(untagged)]
pub enum Scalar {
    Number(u8),
    Text(String),
    Nothing,
}

#[data]
#[derive(Debug, Clone, PartialEq)]
pub struct Maybe(Option<Scalar>);

#[data]
#[derive(Debug, Clone, PartialEq)]
pub enum Word {
    Never,
}

/// A version whose field `value` contains an untagged enum with these variants.
macro_rules! by_hand {
    ($module:ident: $($variants:tt)*) => {
        version!($module { #[key] pub id: u32, pub value: Option<Vec<Untagged>> }
            #[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
            #[serde(untagged)]
            pub enum Untagged { $($variants)* }
        );
    };
}

version!(without { #[key] pub id: u32 });

/// Expects for each list of variants that the activation is refused, or that it has no warning.
macro_rules! cases {
    ($test:ident, $is_refused:literal: $($module:ident { $($variants:tt)* })*) => {
        $(by_hand!($module: $($variants)*);)*

        #[test]
        fn $test() {
            let test = Test::<without::V>::new();
            $(match test.activate::<$module::V>() {
                Ok(next) => assert!(!$is_refused && next.schema()["warnings"] == json!([]), stringify!($module)),
                Err(Failure { message, .. }) => {
                    assert!($is_refused && message.starts_with("items.value has the untagged enum Untagged"), "{message}");
                }
            })*
        }
    };
}

cases! { variants_that_may_have_the_same_json_are_refused, true:
    texts { Login(String), Number(u8), Mail(String) }
    numbers { Small(u8), Large(u64) }
    any_number { Whole(u8), Any(serde_json::Number) }
    lists { Numbers(Vec<u8>), Texts(Vec<String>) }
    units { First, Second }
    nullable { Maybe(Option<u8>), Nothing }
    anything { Any(Value), Nothing }
    anything_last { Number(u8), Any(Value) }
    skipped_field { Flat { x: u8 }, Deep { x: u8, #[serde(skip_serializing_if = "Option::is_none")] y: Option<u8> } }
    struct_and_map { One(Point), Map(BTreeMap<String, u8>) }
    catch_all { Known { id: u8, x: u8 }, Other { id: u8, #[serde(flatten)] rest: BTreeMap<String, Value> } }
    only_written { First(String), #[serde(skip_deserializing)] Second(String) }
    nested { Inner(Scalar), Text(String) }
    recursive { Text(String), Boxed(Box<Self>) }
}

cases! { variants_whose_json_differs_are_accepted, false:
    kinds { Nothing, Flag(bool), Number(u64), Float(Finite), Text(String), List(Vec<Self>), Map(BTreeMap<String, Self>) }
    one_or_many { One(Point), Many(Vec<Point>) }
    more_fields { Flat { x: u8 }, Deep { x: u8, y: Option<u8> } }
    other_fields { Number { x: u8 }, Text { x: String } }
    swapped { Left(u8, String), Right(String, u8) }
    keywords { Word(Word), At(Timestamp) }
    tuples { Flat(u8, u8), Deep(u8, u8, u8) }
    formats { Id(rkv_tables::Uuid), At(Timestamp) }
    point_or_nothing { One(Point), Nothing }
    with_tags { Known(Tagged), Other(Point) }
    nested_apart { Inner(Scalar), Flag(bool) }
    in_newtype { Only(Maybe) }
}

#[test]
fn a_variant_that_is_read_back_with_other_json_is_refused_by_the_write() {
    let value = Some(vec![more_fields::Untagged::Deep { x: 1, y: None }]);
    let written =
        Test::<more_fields::V>::new().run(|tx| tx.put(&more_fields::Item { id: 1, value }));
    written.assert_refused("would be read as");
}

version!(text_keys { #[key] pub id: u32, pub value: Option<BTreeMap<Key, u8>> }
    #[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
    #[serde(untagged)]
    pub enum Key { Login(String), Mail(String) }
);
version!(mixed_keys { #[key] pub id: u32, pub value: Scores }
    pub type Scores = BTreeMap<Key, u8>;
    #[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
    #[serde(untagged)]
    pub enum Key { Id(u32), Name(String) }
);

#[test]
fn a_map_key_keeps_its_variant() {
    let reason = refusal::<text_keys::V>(&Test::<without::V>::new());
    reason.assert_starts_with("items.value has the untagged enum Key");
    let mut test = Test::<mixed_keys::V>::new();
    let mut put = |key| {
        test.run(|tx| {
            tx.put(&mixed_keys::Item {
                id: 1,
                value: [(key, 1)].into(),
            })
        })
    };
    put(mixed_keys::Key::Name("1".into())).unwrap();
    let reason = put(mixed_keys::Key::Id(1)).unwrap_err().message;
    reason.assert_contains("a map key that is not a string");
}

version!(converted { #[key] pub id: u32, pub value: Option<Who> }
    #[data] #[derive(Debug, Clone, PartialEq)] #[serde(untagged, into = "String")]
    pub enum Who { Login(String), Mail(String) }
    impl From<Who> for String {
        fn from((Who::Login(text) | Who::Mail(text)): Who) -> Self { text }
    }
);

#[test]
fn an_enum_that_is_written_as_another_type_keeps_its_variant() {
    let mut test = Test::<converted::V>::new();
    let mut put = |who| {
        test.run(|tx| {
            tx.put(&converted::Item {
                id: 1,
                value: Some(who),
            })
        })
    };
    put(converted::Who::Login("ann".into())).unwrap();
    let reason = put(converted::Who::Mail("ann".into())).unwrap_err().message;
    reason.assert_contains("`Who::Mail`");
}

version!(flattened { #[key] pub id: u32, pub value: Option<Outer> }
    #[data] #[derive(Debug, Clone, PartialEq)]
    pub struct Outer {
        #[serde(flatten)] tagged: Option<Tagged>,
        #[serde(flatten)] first: Checked,
        #[serde(flatten)] second: Option<Checked>,
    }
    #[data] #[derive(Debug, Clone, PartialEq)] #[serde(untagged)]
    pub enum Checked { Home { street: String }, Work { street: String } }
);
version!(bounded { #[key] pub id: u32, pub value: Option<Pair<u8>> }
    #[data] #[derive(Debug, Clone, PartialEq)] #[serde(untagged)]
    pub enum Pair<T: Clone> { Left(T), Right(T) }
);

#[test]
fn an_enum_with_data_is_accepted_if_it_reports_its_variant() {
    let test = Test::<without::V>::new();
    let schema = test.activate::<flattened::V>().unwrap().schema();
    assert!(
        schema["warnings"] == json!([]) && !schema.to_string().contains("x-note"),
        "{schema}"
    );
    let reason = refusal::<bounded::V>(&test);
    reason.assert_contains("the untagged enum Pair");
}

version!(checked { #[key] pub id: u32, pub value: Option<Vec<Untagged>> }
    #[data] #[derive(Debug, Clone, PartialEq)] #[serde(untagged)]
    pub enum Untagged { Small(u8), Large(u64) }
);

#[test]
fn an_enum_that_an_earlier_release_has_stored_gets_a_warning_until_it_has_data() {
    let mut test = Test::<checked::V>::new();
    refusal::<numbers::V>(&test).assert_contains("the untagged enum");
    let mut shapes = own_value(&mut test, "shapes");
    shapes["tables"]["items"]["type_names"] = json!({});
    tamper(&mut test, b"\x14\x02shapes\0", Some(&shapes.to_string()));
    let warned = test.activate::<numbers::V>().unwrap();
    let fixed = warned.activate::<checked::V>().unwrap();
    assert_eq!(fixed.schema()["warnings"], json!([]));
    for test in [warned, fixed.activate::<numbers::V>().unwrap()] {
        let warnings = test.schema()["warnings"].to_string();
        warnings.assert_contains("items.value has the untagged enum");
    }
}
