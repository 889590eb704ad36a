//! Changes of a flattened `Option` in stored rows.

use rkv_tables::Test;
use serde_json::{Value, json};

use crate::shorthands::*;
use crate::{own_value, refusal, tamper, version};

#[test]
fn a_new_field_in_a_flattened_option_needs_a_default() {
    macro_rules! with_point {
        ($module:ident { $($fields:tt)* }) => {
            version!($module { #[key] pub id: u8, pub places: Vec<Place> }
                #[data] #[derive(Debug, Clone, PartialEq)]
                pub enum Place { Shop {
                    name: String,
                    #[cfg(test)] #[serde(flatten)] point: Option<Point>,
                    #[cfg(not(test))] #[serde(flatten)] other: Option<Undefined>,
                } }
                #[data] #[derive(Debug, Clone, PartialEq)]
                pub struct Point { x: u8, $($fields)* }
            );
        };
    }
    with_point!(line {});
    with_point!(plane { y: u8 });
    with_point!(defaulted {
        #[serde(default)]
        y: u8
    });
    with_point!(custom { #[serde(deserialize_with = "rkv_tables::serde::Deserialize::deserialize")] y: Option<u8> });
    with_point!(recursive { next: Option<Box<Place>> });
    version!(named { #[key] pub id: u8, pub places: Vec<Place> }
        #[data] #[derive(Debug, Clone, PartialEq)]
        pub enum Place { Shop { name: String } }
    );
    let test = Test::<line::V>::new();
    let reason = refusal::<plane::V>(&test);
    reason.assert_contains("would lose `x`, because it needs a default for `y`");
    assert_eq!(refusal::<custom::V>(&test), reason);
    test.activate::<defaulted::V>().unwrap();
    test.activate::<recursive::V>().unwrap();
    Test::<named::V>::new().activate::<plane::V>().unwrap();
}

#[test]
fn a_field_of_a_flattened_option_neither_moves_to_another_one_nor_gets_a_stricter_type() {
    macro_rules! with_options {
        ($module:ident { $($first:tt)* } { $($second:tt)* }) => {
            version!($module { #[key] pub id: u8, pub all: Vec<Outer> }
                type Maybe = Option<Second>;
                #[data] #[derive(Debug, Clone, PartialEq)]
                pub struct Outer { #[serde(flatten)] first: Option<First>, #[serde(flatten)] second: Maybe }
                #[data] #[derive(Debug, Clone, PartialEq)]
                pub struct First { $($first)* }
                #[data] #[derive(Debug, Clone, PartialEq)]
                pub struct Second { $($second)* }
            );
        };
    }
    with_options!(before { #[serde(rename = "X")] x: u8, z: u8 } { y: u8 });
    with_options!(moved { #[serde(rename = "X")] x: u8 } { y: u8, z: u8 });
    with_options!(stricter { #[serde(rename = "X")] x: Level, z: u8 } { y: u8 });
    with_options!(respelled { #[serde(rename = "X")] x: super::Level, z: u8 } { y: u8 });
    let test = Test::<before::V>::new().activate::<before::V>().unwrap();
    refusal::<moved::V>(&test).assert_contains("would lose `y`");
    refusal::<stricter::V>(&test).assert_contains("`First.x: u8` must keep");
    Test::<stricter::V>::new()
        .activate::<respelled::V>()
        .unwrap();
}

type Rest<T> = std::collections::BTreeMap<String, T>;

/// Stands for a type that has the schema of a `u8`, and may refuse some numbers.
type Level = u8;

#[test]
fn no_type_in_a_flattened_option_becomes_stricter_unnoticed() {
    macro_rules! with_types {
        ($module:ident, $nested:ty, $of_variant:ty, $argument:ty, $second:ty) => {
            version!($module { #[key] pub id: u8, pub all: Vec<Outer> }
                #[data] #[derive(Debug, Clone, PartialEq)]
                pub enum Outer {
                    First { #[serde(flatten)] it: Option<Point<$argument>> },
                    Second { #[serde(flatten)] it: Option<$second> },
                    Third { #[serde(flatten)] it: Option<Kind> },
                }
                #[data] #[derive(Debug, Clone, PartialEq)] pub struct Line { x: u8 }
                #[data] #[derive(Debug, Clone, PartialEq)] pub struct Point<T> { x: T, inner: Inner }
                #[data] #[derive(Debug, Clone, PartialEq)] pub struct Inner { level: $nested, line: Line }
                #[data] #[derive(Debug, Clone, PartialEq)] pub enum Kind { Plain { level: $of_variant } }
            );
        };
    }
    with_types!(before, u8, u8, u8, Line);
    with_types!(wider, u16, u8, u8, Box<Line>);
    with_types!(nested, Level, u8, u8, Line);
    with_types!(variant, u8, Level, u8, Line);
    with_types!(argument, u8, u8, Level, Line);
    with_types!(longer, u8, u8, u8, Point<u8>);
    let test = Test::<before::V>::new();
    test.activate::<wider::V>().unwrap();
    for (reason, expected) in [
        (refusal::<nested::V>(&test), "`Inner.level: u8`"),
        (refusal::<variant::V>(&test), "`Kind::Plain.level: u8`"),
        (refusal::<argument::V>(&test), "`it: Option<Point<u8>>`"),
        (refusal::<longer::V>(&test), "would lose `x`"),
    ] {
        assert!(reason.contains(expected), "{reason}");
    }
}

#[test]
fn flattened_options_may_have_types_of_one_name_and_a_renamed_owner() {
    macro_rules! with_owner {
        ($module:ident, $owner:ident, $pair:ty) => {
            version!($module { #[key] pub id: u8, pub all: Vec<$owner> }
                #[data] #[derive(Debug, Clone, PartialEq)]
                pub enum $owner {
                    First { #[serde(flatten)] it: Option<Address> },
                    Second { #[serde(flatten)] it: Option<other::Address> },
                }
                #[data] #[derive(Debug, Clone, PartialEq)] pub struct Address { zip: $pair }
            );
        };
    }
    with_owner!(before, Outer, (u8, Level));
    with_owner!(renamed, Place, (u8, Level));
    with_owner!(stricter, Outer, (Level, Level));
    let test = Test::<before::V>::new().activate::<before::V>().unwrap();
    test.activate::<renamed::V>().unwrap();
    refusal::<stricter::V>(&test).assert_contains("`Address.zip: (u8,Level)`");
}

#[test]
fn an_activation_finds_the_row_that_a_flattened_option_cannot_read() {
    macro_rules! with_types {
        ($module:ident, $address:ty, $count:ty) => {
            version!($module { #[key] pub id: u8, pub all: Vec<Outer> }
                type Address = $address;
                #[data] #[derive(Debug, Clone, PartialEq)]
                pub struct Outer { #[serde(flatten)] it: Option<Inner> }
                #[data] #[derive(Debug, Clone, PartialEq)]
                pub struct Inner { email: Address, count: $count }
            );
        };
    }
    with_types!(before, String, u64);
    with_types!(stricter, crate::readable::Email, u64);
    with_types!(wider, String, u128);
    let with = |email: &str| {
        let row = json!({"id": 1, "all": [{}, {"email": email, "count": 1}]});
        let row: before::Item = serde_json::from_value(row).unwrap();
        let mut test = Test::<before::V>::new();
        test.store(&row);
        test
    };
    with("a@b").activate::<stricter::V>().unwrap();
    for (reason, expected) in [
        (refusal::<stricter::V>(&with("a")), "not an address"),
        (refusal::<wider::V>(&with("a")), "u128"),
    ] {
        assert!(reason.contains(expected), "{reason}");
    }
}

#[test]
fn an_enum_in_a_flattened_option_keeps_its_variants() {
    macro_rules! with_variants {
        ($module:ident { $($variants:tt)* }) => {
            version!($module { #[key] pub id: u8, pub all: Vec<Outer> }
                #[data] #[derive(Debug, Clone, PartialEq)]
                pub struct Outer { #[serde(flatten)] it: Option<State> }
                #[data] #[derive(Debug, Clone, PartialEq)] #[serde(tag = "kind")]
                pub enum State { $($variants)* }
            );
        };
    }
    with_variants!(before { Open, Held, Closed });
    with_variants!(fewer { Open, Closed });
    let reason = refusal::<fewer::V>(&Test::<before::V>::new());
    reason.assert_contains("stored variant \"Held\"");
}

/// serde reads no 128-bit integer there, and the error of an untagged enum does not show that.
#[test]
fn a_field_of_an_untagged_enum_in_a_flattened_option_is_not_widened() {
    macro_rules! with_count {
        ($module:ident, $count:ty) => {
            version!($module { #[key] pub id: u8, pub all: Vec<Outer> }
                #[data] #[derive(Debug, Clone, PartialEq)]
                pub struct Outer { #[serde(flatten)] it: Option<Stock> }
                #[data] #[derive(Debug, Clone, PartialEq)] #[serde(untagged)]
                pub enum Stock { Counted { count: $count }, Named { name: String } }
            );
        };
    }
    with_count!(before, u64);
    with_count!(wider, u128);
    let reason = refusal::<wider::V>(&Test::<before::V>::new());
    reason.assert_contains("does not read");
}

#[test]
fn a_flattened_map_is_not_removed_and_keeps_its_entries() {
    macro_rules! with_rest {
        ($module:ident { $($first:tt)* } { $($second:tt)* }) => {
            version!($module { #[key] pub id: u8, pub plain: Vec<Plain>, pub tagged: Vec<Tagged> }
                #[data] #[derive(Debug, Clone, PartialEq)] pub struct Plain { size: u8, $($first)* }
                #[data] #[derive(Debug, Clone, PartialEq)] pub struct Tagged { #[serde(flatten)] kind: Kind, $($second)* }
                #[data] #[derive(Debug, Clone, PartialEq)] pub enum Kind { Small(u8), Large(u8) }
            );
        };
    }
    with_rest!(both { #[serde(flatten)] rest: Rest<Value> } { #[serde(flatten)] rest: Rest<u8> });
    with_rest!(first { #[serde(flatten)] rest: Rest<Value> } {});
    with_rest!(second {} { #[serde(flatten)] rest: Rest<u8> });
    with_rest!(promoted { color: Option<u8>, #[serde(flatten)] rest: Rest<Value> } { #[serde(flatten)] rest: Rest<u8> });
    let test = Test::<both::V>::new().activate::<both::V>().unwrap();
    refusal::<promoted::V>(&test).assert_contains("`color` would take an entry");
    // The SDK of 0b9493d has recorded neither these maps nor the names of types.
    let mut earlier = test.activate::<both::V>().unwrap();
    let mut shapes = own_value(&mut earlier, "shapes");
    shapes["tables"]["items"]["type_names"] = json!({});
    let shapes = shapes.to_string().replace("\"others\":", "\"unknown\":");
    tamper(&mut earlier, b"\x14\x02shapes\0", Some(&shapes));
    earlier.activate::<both::V>().unwrap();
    refusal::<promoted::V>(&earlier).assert_contains("has other fields beside it");
    for test in [&test, &earlier] {
        for reason in [refusal::<first::V>(test), refusal::<second::V>(test)] {
            reason.assert_contains("the new type lacks that map");
        }
    }
}

#[test]
fn a_new_field_does_not_take_the_member_of_a_flattened_option() {
    macro_rules! with_fields {
        ($module:ident { $($fields:tt)* } $($variants:tt)*) => {
            version!($module { #[key] pub id: u8, pub all: Vec<Outer>, pub events: Vec<Event> }
                #[data] #[derive(Debug, Clone, PartialEq)] #[serde(rename_all = "camelCase")]
                pub struct Outer { #[serde(flatten)] ban: Option<Ban>, $($fields)* }
                #[data] #[derive(Debug, Clone, PartialEq)] #[serde(tag = "kind")]
                pub enum Event { Joined { #[serde(flatten)] ban: Option<Ban> }, $($variants)* }
                #[data] #[derive(Debug, Clone, PartialEq)] #[serde(rename_all = "camelCase")]
                pub struct Ban { banned_by: String }
            );
        };
    }
    with_fields!(before {});
    with_fields!(other { note: Option<String> } Banned { banned_by: String });
    with_fields!(same { banned_by: Option<String> });
    with_fields!(renamed { #[serde(rename(serialize = "bannedBy", deserialize = "bannedBy"))] by: Option<String> });
    with_fields!(aliased { #[cfg_attr(test, serde(alias = "bannedBy"))] by: Option<String> });
    with_fields!(elsewhere { #[serde(rename = "by")] banned_by: Option<String> });
    let test = Test::<before::V>::new();
    test.activate::<other::V>().unwrap();
    test.activate::<elsewhere::V>().unwrap();
    for reason in [
        refusal::<same::V>(&test),
        refusal::<renamed::V>(&test),
        refusal::<aliased::V>(&test),
    ] {
        reason.assert_contains("a new field `bannedBy` would take");
    }
}

#[test]
fn a_new_field_does_not_take_the_member_of_a_flattened_struct() {
    macro_rules! with_fields {
        ($module:ident { $($fields:tt)* }) => {
            version!($module { #[key] pub id: u8, pub all: Vec<Outer> }
                #[data] #[derive(Debug, Clone, PartialEq)] pub struct Outer { #[serde(flatten)] inner: Inner, $($fields)* }
                #[data] #[derive(Debug, Clone, PartialEq)] pub struct Inner { note: Option<String> }
            );
        };
    }
    with_fields!(before {});
    with_fields!(other { remark: Option<String> });
    with_fields!(aliased { #[serde(alias = "note")] remark: Option<String> });
    let test = Test::<before::V>::new();
    test.activate::<other::V>().unwrap();
    refusal::<aliased::V>(&test).assert_contains("a new field `note` would take");
}

mod other {
    #[rkv_tables::data]
    #[derive(Debug, Clone, PartialEq)]
    pub struct Address {
        zip: String,
    }
}
