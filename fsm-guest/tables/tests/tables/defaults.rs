//! Stored values lack a field that was skipped, so the default of such a field cannot change.

use rkv_tables::Test;

use crate::shorthands::*;
use crate::{refusal, version};

macro_rules! skipping {
    ($module:ident, $default:literal) => {
        version!($module { #[key] pub id: u32, pub limits: Option<Limits> }
            #[data] #[derive(Debug, Clone, PartialEq)] #[serde(default)]
            pub struct Limits {
                #[serde(default = "usual", skip_serializing_if = "is_usual")] days: u8,
                #[serde(skip_serializing_if = "is_usual")] weeks: u8,
                #[serde(default, skip_serializing_if = "Vec::is_empty")] names: Vec<String>,
            }
            impl Default for Limits {
                fn default() -> Self {
                    Self { days: usual(), weeks: usual(), names: Vec::new() }
                }
            }
            fn usual() -> u8 { $default }
            fn is_usual<T: PartialEq<u8>>(value: &T) -> bool { *value == $default }
        );
    };
}
skipping!(five, 5);
skipping!(seven, 7);

#[test]
fn changing_the_default_of_a_field_omitted_from_stored_rows_is_refused() {
    let test = Test::<five::V>::new().activate::<five::V>().unwrap();
    refusal::<seven::V>(&test)
        .assert_starts_with("in items.limits, `days` would read as 7 instead of 5");
}

version!(optional { #[key] pub id: u32, pub limits: Option<Limits> }
    #[data] #[derive(Debug, Clone, PartialEq)]
    pub struct Limits { days: Option<u8>, weeks: Option<u8>, names: Option<Vec<String>> }
);

macro_rules! in_variant {
    ($module:ident, $name:ident, $($options:tt)*) => {
        version!($module { #[key] pub id: u32, pub plans: Vec<$name> }
            #[data] #[derive(Debug, Clone, PartialEq)] #[serde(tag = "kind")]
            pub enum $name {
                Free,
                Trial { #[serde($($options)* skip_serializing_if = "is_usual")] days: Option<u8> },
            }
            #[allow(dead_code, clippy::unnecessary_wraps, reason = "the default of some versions")]
            fn week() -> Option<u8> { Some(7) }
            fn is_usual<T: PartialEq<Option<u8>>>(days: &T) -> bool { *days == None || *days == Some(7) }
        );
    };
}
in_variant!(plan, Plan,);
in_variant!(renamed_plan, Tariff, default,);
in_variant!(renamed_with_week, Tariff, default = "week",);

#[test]
fn a_changed_default_of_an_omitted_field_is_detected_across_type_changes_and_renames() {
    let reason = refusal::<optional::V>(&Test::<five::V>::new());
    reason.assert_contains("`days` would read as null instead of 5");
    let test = Test::<plan::V>::new()
        .activate::<renamed_plan::V>()
        .unwrap();
    assert!(!test.schema().to_string().contains("x-note"));
    for reason in [
        refusal::<renamed_with_week::V>(&Test::<plan::V>::new()),
        refusal::<renamed_with_week::V>(&test),
    ] {
        reason.assert_starts_with("in items.plans, `days` would read as 7 instead of null");
    }
}

macro_rules! retrying {
    ($module:ident, $default:literal $(, $option:meta)?) => {
        version!($module { #[key] pub id: u32, pub pair: Option<Pair>, pub named: Option<Named> }
            #[data] #[derive(Debug, Clone, PartialEq)]
            pub struct Pair(u8, #[serde(default = "usual", skip_serializing_if = "is_usual")] u8);
            #[data] #[derive(Debug, Clone, PartialEq)]
            pub struct Named {
                #[serde(default = "nine" $(, $option)?)] retries: u8,
            }
            fn nine() -> u8 { 9 }
            fn usual() -> u8 { $default }
            fn is_usual<T: PartialEq<u8>>(value: &T) -> bool { *value == $default }
        );
    };
}
retrying!(thrice, 3, skip_serializing_if = "is_usual");
retrying!(thrice_in_full, 3);
retrying!(twice, 2);

#[test]
fn a_default_valued_field_may_start_being_serialized_but_a_tuple_default_cannot_change() {
    let test = Test::<thrice::V>::new()
        .activate::<thrice_in_full::V>()
        .unwrap();
    let reason = refusal::<twice::V>(&test);
    reason.assert_starts_with("in items.pair, `1` would read as 2 instead of 3");
}

macro_rules! pausing {
    ($module:ident, $default:literal) => {
        version!($module { #[key] pub id: u32, pub named: Option<Named> }
            #[data] #[derive(Debug, Clone, PartialEq)]
            pub struct Named { #[serde(default = "usual")] pauses: u8 }
            fn usual() -> u8 { $default }
        );
    };
}
pausing!(three_pauses, 3);
pausing!(two_pauses, 2);

#[test]
fn the_refusal_names_a_changed_default_of_a_field_that_is_not_skipped() {
    let reason = refusal::<two_pauses::V>(&Test::<three_pauses::V>::new());
    let expected = "items.named.pauses would read as 2 instead of 3 where it is missing";
    assert!(reason.starts_with(expected), "{reason}");
}

macro_rules! pair {
    ($module:ident, $($options:tt)*) => {
        version!($module { #[key] pub id: u32, pub pair: Option<Pair> }
            #[data] #[derive(Debug, Clone, PartialEq)]
            pub struct Pair(u8, #[serde($($options)*)] Option<u8>);
            #[allow(dead_code, clippy::unnecessary_wraps, reason = "the default of some versions")]
            fn week() -> Option<u8> { Some(7) }
        );
    };
}
pair!(short_pair, default, skip_serializing_if = "Option::is_none");
pair!(full_pair, default);
pair!(pair_with_week, default = "week");
pair!(required_pair,);

#[test]
fn the_default_of_a_tuple_field_cannot_change_even_when_no_longer_skipped() {
    let test = Test::<required_pair::V>::new()
        .activate::<short_pair::V>()
        .unwrap();
    let later = test.activate::<full_pair::V>().unwrap();
    refusal::<pair_with_week::V>(&test).assert_contains("read as 7 instead of null");
    refusal::<pair_with_week::V>(&later).assert_contains("read as 7 instead of null");
    refusal::<required_pair::V>(&later).assert_contains("no longer read as null");
}

version!(ranges { #[key] pub id: u32, pub range: Range }
    #[data] #[derive(Debug, Default, Clone, PartialEq)]
    pub struct Range(
        #[serde(default, skip_serializing_if = "Option::is_none")] pub Option<u32>,
        #[serde(default, skip_serializing_if = "Option::is_none")] pub Option<u32>,
    );
);

#[test]
fn a_tuple_with_none_in_its_first_or_last_field_round_trips() {
    let mut test = Test::<ranges::V>::new();
    for range in [ranges::Range(None, Some(5)), ranges::Range(Some(5), None)] {
        let row = ranges::Item { id: 1, range };
        test.store(&row);
        assert_eq!(test.read(|db| db.get(1)), Some(row));
    }
}

macro_rules! unusual {
    ($module:ident, $days:literal, $weeks:literal) => {
        version!($module { #[key] pub id: u32, pub limits: Option<Limits<u8>> }
            #[data] #[derive(Debug, Clone, PartialEq)]
            pub struct Limits<T> {
                #[serde(default, skip_serializing_if = "Vec::is_empty")] values: Vec<T>,
                #[serde(default, skip_serializing_if = "always")]
                names: std::collections::BTreeMap<String, u8>,
                #[serde(default = "days", skip_serializing_if = "always")] days: u8,
                #[serde(default = "weeks", skip_serializing_if = "always", serialize_with = "as_is")] weeks: u8,
                #[serde(default, skip_serializing_if = "always", with = "as_unit")] #[schemars(with = "()")] mark: Mark,
            }
            fn days() -> u8 { $days }
            fn weeks() -> u8 { $weeks }
        );
    };
}
unusual!(generic, 5, 5);
unusual!(generic_with_days, 7, 5);
unusual!(generic_with_weeks, 5, 7);

fn always<T>(_: &T) -> bool {
    true
}

fn as_is<S: serde::Serializer>(value: &impl serde::Serialize, to: S) -> Result<S::Ok, S::Error> {
    value.serialize(to)
}

/// Has no `Serialize`.
#[derive(Debug, Default, Clone, PartialEq)]
pub struct Mark(u8);

mod as_unit {
    use serde::{Deserialize, Deserializer, Serializer};

    use super::Mark;

    pub fn serialize<S: Serializer>(_: &Mark, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_unit()
    }

    pub fn deserialize<'a, D: Deserializer<'a>>(from: D) -> Result<Mark, D::Error> {
        <()>::deserialize(from).map(|()| Mark(0))
    }
}

#[test]
fn a_changed_default_is_refused_in_generic_types_and_with_custom_serializers() {
    let test = Test::<generic::V>::new().activate::<generic::V>().unwrap();
    refusal::<generic_with_days::V>(&test).assert_contains("`days` would read as 7 instead of 5");
    refusal::<generic_with_weeks::V>(&test).assert_contains("`weeks` would read as 7 instead of 5");
}

macro_rules! uncomputable {
    ($module:ident, $mark:literal, $($default:tt)*) => {
        version!($module { #[key] pub id: u32, pub limits: Option<Limits<u8>> }
            #[data] #[derive(Debug, Clone, PartialEq)]
            pub struct Limits<T: Default> {
                #[serde(default, skip_serializing_if = "always")] pub least: T,
                #[serde($($default)*, skip_serializing_if = "Vec::is_empty")] pub values: Vec<T>,
                #[serde(default = "mark", skip_serializing_if = "always", with = "as_unit")]
                #[schemars(with = "()")] pub mark: Mark,
            }
            pub fn mark() -> Mark { Mark($mark) }
            #[allow(dead_code, reason = "the default of some versions")]
            fn one<T: Default>() -> Vec<T> { vec![T::default()] }
        );
    };
}
uncomputable!(opaque, 1, default);
uncomputable!(opaque_with_mark, 2, default);
uncomputable!(opaque_with_value, 1, default = "one::<T>");

#[test]
fn a_default_with_no_json_form_round_trips_and_cannot_be_changed() {
    let mut test = Test::<opaque::V>::new().activate::<opaque::V>().unwrap();
    let limits = Some(opaque::Limits {
        least: 7,
        values: Vec::new(),
        mark: opaque::mark(),
    });
    let row = opaque::Item { id: 1, limits };
    test.store(&row);
    assert_eq!(test.read(|db| db.get(1)), Some(row));
    let mark = r#"in items.limits, `mark` would read as "Mark(2)" instead of "Mark(1)""#;
    refusal::<opaque_with_mark::V>(&test).assert_starts_with(mark);
    let values = r#"in items.limits, `values` would read as "one::<T>()" instead of []"#;
    refusal::<opaque_with_value::V>(&test).assert_starts_with(values);
}
