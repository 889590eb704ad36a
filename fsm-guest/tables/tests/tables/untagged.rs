//! A write cannot see the variant of an untagged enum without `#[data]`, so a switch asks about such an enum.

#![allow(dead_code, reason = "only the schemas of most types are used")]

use std::collections::BTreeMap;

use rkv_tables::Test;
use rkv_tables::prelude::*;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::shorthands::*;
use crate::{objection, version};

#[data]
#[derive(Debug, Clone, PartialEq)]
pub enum Tagged {
    Left { x: u8 },
    Right { x: u8 },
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

by_hand!(texts: Login(String), Mail(String));
by_hand!(numbers: Small(u8), Large(u64));
by_hand!(more_fields: Flat { x: u8 }, Deep { x: u8, y: Option<u8> });

const QUESTION: &str = "items.value may be read back as another variant";

#[test]
fn a_new_untagged_enum_without_the_data_attribute_needs_confirmation() {
    crate::questions(&Test::<texts::V>::new()).assert_starts_with(QUESTION);
    objection::<texts::V>(&Test::<without::V>::new()).assert_starts_with(QUESTION);
    objection::<numbers::V>(&Test::<checked::V>::new()).assert_starts_with(QUESTION);
    assert_eq!(objection::<texts::V>(&Test::<texts::V>::new()), "");
}

#[test]
fn writing_an_untagged_variant_that_would_be_read_back_as_different_json_is_refused() {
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
fn an_untagged_map_key_that_could_be_read_as_another_variant_is_reported_or_refused() {
    let reason = objection::<text_keys::V>(&Test::<without::V>::new());
    reason.assert_starts_with(QUESTION);
    let mut test = Test::<mixed_keys::V>::new();
    let mut put = |key| {
        let value = [(key, 1)].into();
        test.run(|tx| tx.put(&mixed_keys::Item { id: 1, value }))
    };
    put(mixed_keys::Key::Name("1".into())).unwrap();
    put(mixed_keys::Key::Id(1)).assert_refused("a map key that is not a string");
}

version!(converted { #[key] pub id: u32, pub value: Option<Who> }
    #[data] #[derive(Debug, Clone, PartialEq)] #[serde(untagged, into = "String")]
    pub enum Who { Login(String), Mail(String) }
    impl From<Who> for String {
        fn from((Who::Login(text) | Who::Mail(text)): Who) -> Self { text }
    }
);

#[test]
fn a_variant_serialized_through_another_type_is_refused_if_read_back_as_another_variant() {
    let mut test = Test::<converted::V>::new();
    let mut put = |who| {
        let value = Some(who);
        test.run(|tx| tx.put(&converted::Item { id: 1, value }))
    };
    put(converted::Who::Login("ann".into())).unwrap();
    put(converted::Who::Mail("ann".into())).assert_refused("`Who::Mail`");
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
fn an_untagged_data_enum_needs_no_confirmation_if_writes_can_verify_its_variant() {
    let test = Test::<without::V>::new();
    let schema = test.activate::<flattened::V>().unwrap().schema();
    assert!(
        schema["questions"].is_null() && !schema.to_string().contains("x-note"),
        "{schema}"
    );
    let reason = objection::<bounded::V>(&test);
    reason.assert_contains(QUESTION);
}

version!(checked { #[key] pub id: u32, pub value: Option<Vec<Untagged>> }
    #[data] #[derive(Debug, Clone, PartialEq)] #[serde(untagged)]
    pub enum Untagged { Small(u8), Large(u64) }
);
