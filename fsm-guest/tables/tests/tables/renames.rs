//! Renamed fields, tables and variants need no conversion.

#![allow(
    unreachable_patterns,
    reason = "one version gives a name to two variants"
)]

use rkv_tables::Test;
use rkv_tables::prelude::*;
use serde_json::json;

use crate::shorthands::*;
use crate::{refusal, version};

version!(old { #[key] pub id: u32, #[index] pub note: String });
version!(new { #[key] #[serde(alias = "id")] pub number: u32, #[index] #[serde(alias = "note")] pub memo: String });
version!(converted (version = 2, from = Old) { #[key] #[serde(alias = "id")] pub number: u32, pub length: u64 }
    #[data] pub struct Old { #[serde(alias = "id")] number: u32, #[serde(alias = "note")] memo: String }
    conversion!(|old| Self { number: old.number, length: old.memo.len() as u64 });
);

fn old() -> Test<old::V> {
    old::V::with_json([json!({"id": 1, "note": "a"})])
}

#[test]
fn a_renamed_field_keeps_its_values_and_index_through_activation_and_rollback() {
    let mut test = old().activate::<new::V>().unwrap();
    let schema = test.schema();
    assert_eq!(schema["changes"], json!([]));
    assert_eq!(
        schema["tables"]["items"]["stored_fields"],
        json!({"memo": "note", "number": "id"})
    );
    test.store(&new::Item {
        number: 2,
        memo: "a".into(),
    });
    assert_eq!(
        test.read(|db| db.find(new::Item::BY_MEMO, "a").unwrap().count()),
        2
    );
    let back = test.activate::<old::V>().unwrap();
    assert_eq!(
        json!(back.row::<old::Item>(2)),
        json!({"id": 2, "note": "a"})
    );
    let row: converted::Item = test.activate::<converted::V>().unwrap().row(2);
    assert_eq!((row.number, row.length), (2, 1));
}

macro_rules! renamed_table {
    ($module:ident, $($options:tt)*) => {
        mod $module {
            use super::*;

            #[table($($options)*)]
            pub struct Article { #[key] pub id: u32, pub note: String }

            pub struct V;

            #[service(tables(Article))]
            impl V {}
        }
    };
}
renamed_table!(declared, articles, alias = items);
renamed_table!(undeclared, articles);

#[test]
fn renaming_a_table_with_rows_requires_an_alias() {
    let test = old().activate::<declared::V>().unwrap();
    assert_eq!(test.read(|db| db.range::<declared::Article>(..).count()), 1);
    assert_eq!(
        test.activate::<old::V>()
            .unwrap()
            .read(|db| db.range::<old::Item>(..).count()),
        1
    );
    refusal::<undeclared::V>(&test).assert_contains("`#[table(articles, alias = items)]`");
    Test::<old::V>::new().activate::<undeclared::V>().unwrap();
}

macro_rules! with_tables {
    ($module:ident, $($options:tt)*) => {
        mod $module {
            use super::*;

            #[table(articles)]
            pub struct Other { #[key] pub title: String }

            pub struct V;

            #[service($($options)*)]
            impl V {}
        }
    };
}
with_tables!(unrelated, tables(Other));
with_tables!(with_both, tables(Other, old::Item));

mod second_rename {
    use super::*;

    #[table(posts, alias = articles)]
    pub struct Post {
        #[key]
        pub id: u32,
    }

    pub struct V;

    #[service(tables(Post))]
    impl V {}
}

#[test]
fn a_rename_that_would_give_two_tables_the_same_name_is_refused() {
    let renamed = old().activate::<declared::V>().unwrap();
    refusal::<unrelated::V>(&renamed).assert_contains("`#[table(articles, alias = items)]`");
    refusal::<second_rename::V>(&renamed).assert_contains("`#[table(posts, alias = items)]`");
    let both = old().activate::<with_both::V>().unwrap();
    refusal::<declared::V>(&both).assert_starts_with("articles cannot be the new name of items");
}

#[test]
fn a_renamed_table_is_dropped_by_its_latest_name() {
    struct Dropping;

    #[service(drop(articles))]
    impl Dropping {}

    let renamed = old().activate::<declared::V>().unwrap();
    let back = renamed
        .activate::<Dropping>()
        .unwrap()
        .activate::<old::V>()
        .unwrap();
    assert_eq!(back.read(|db| db.range::<old::Item>(..).count()), 0);
}

macro_rules! with_variants {
    ($module:ident, $mark:meta, { $($plain:tt)* }, { $($rich:tt)* }) => {
        version!($module { #[key] pub id: u32, #[$mark] pub state: State, pub outer: Option<Outer>, pub inner: Option<Inner> }
            #[data] #[derive(Debug, Default, Clone, PartialEq)] pub enum State { #[default] $($plain)*, Off }
            #[data] #[derive(Debug, Clone, PartialEq)] pub enum Outer { $($rich)* }
            #[data] #[derive(Debug, Clone, PartialEq)] #[serde(tag = "kind")] pub enum Inner { $($rich)* }
        );
    };
}
with_variants!(on, index, { On }, { Card { last: u8 } });
with_variants!(
    active,
    index,
    {
        #[serde(alias = "On")]
        Active
    },
    {
        #[serde(alias = "Card")]
        Credit { last: u8 }
    }
);
with_variants!(forgotten, index, { Active }, { Card { last: u8 } });
with_variants!(reused, index, { Active, On }, { #[serde(alias = "Card")] Credit { last: u8 } });
with_variants!(twice, index, { On, #[serde(alias = "On")] Active }, { Card { last: u8 } });
with_variants!(on_in_key, key, { On }, { Card { last: u8 } });
with_variants!(
    active_in_key,
    key,
    {
        #[serde(alias = "On")]
        Active
    },
    { Card { last: u8 } }
);

#[test]
fn a_renamed_variant_needs_its_alias_while_rows_have_the_former_name() {
    let (outer, inner) = (
        json!({"Card": {"last": 1}}),
        json!({"kind": "Card", "last": 2}),
    );
    let test = on::V::with_json([json!({"id": 0, "state": "On", "outer": outer, "inner": inner})]);
    refusal::<forgotten::V>(&test).assert_contains(r#"`#[serde(alias = "On")]` declares a rename"#);
    refusal::<twice::V>(&test).assert_contains("gives to another variant");
    let test = test.activate::<active::V>().unwrap();
    let row = test.read(|db| {
        db.find(active::Item::BY_STATE, active::State::Active)
            .unwrap()
            .next()
    });
    let variant = &test.schema()["types"]["State"]["oneOf"];
    let renamed = json!({"type": "string", "enum": ["Active"], "x-aliases": ["On"]});
    assert!(variant.as_array().unwrap().contains(&renamed), "{variant}");
    assert_eq!(row.unwrap().inner, Some(active::Inner::Credit { last: 2 }));
    refusal::<forgotten::V>(&test).assert_contains(r#"the stored variant "On""#);
    refusal::<reused::V>(&test)
        .assert_starts_with(r#"items.state may have "Active" stored as "On""#);
    let back = test.activate::<on::V>().unwrap();
    let found = back.read(|db| db.find(on::Item::BY_STATE, on::State::On).unwrap().count());
    assert_eq!(found, 1);
    test.activate::<active::V>().unwrap();
    refusal::<active_in_key::V>(&Test::<on_in_key::V>::new())
        .assert_contains("variant names cannot change");
}

with_variants!(
    spelled,
    key,
    {
        #[serde(alias = "on")]
        On
    },
    {
        #[serde(alias = "card")]
        Card { last: u8 }
    }
);

#[test]
fn an_alias_that_no_row_uses_can_be_added_and_removed() {
    let test = Test::<on_in_key::V>::new()
        .activate::<spelled::V>()
        .unwrap();
    test.activate::<on_in_key::V>().unwrap();
}

version!(both { #[key] pub id: u32, pub note: String, pub memo: Option<String> });

#[test]
fn a_field_cannot_be_renamed_to_the_name_of_a_removed_field() {
    let hidden = Test::<both::V>::new().activate::<old::V>().unwrap();
    refusal::<new::V>(&hidden).assert_starts_with("items.memo cannot be the new name of note");
}

macro_rules! keyed_by {
    ($module:ident, $($variants:tt)*) => {
        version!($module { #[key] pub id: u32, pub counts: std::collections::BTreeMap<Kind, u8> }
            #[data] #[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)] pub enum Kind { $($variants)* }
        );
    };
}
keyed_by!(plain_keys, A, B);
keyed_by!(
    spelled_keys,
    #[serde(alias = "a")]
    A,
    B
);
keyed_by!(
    renamed_keys,
    #[serde(alias = "A")]
    C,
    B
);

#[test]
fn an_enum_used_as_a_map_key_can_gain_an_alias_but_its_variants_cannot_be_renamed() {
    let test = Test::<plain_keys::V>::new()
        .activate::<spelled_keys::V>()
        .unwrap();
    refusal::<renamed_keys::V>(&test).assert_starts_with("items.counts.A is stored");
}
