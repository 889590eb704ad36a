//! Changes of flattened fields in stored rows.

use super::*;

type Rest<T> = BTreeMap<String, T>;

/// The objection to the second list of types, if a row has `$value` as an `Outer` of the first list.
macro_rules! change {
    ($value:tt, { $($before:item)* } => { $($after:item)* }) => {{
        version!(before { #[key] pub id: u8, pub all: Vec<Outer> } $(#[data] #[derive(Debug, Clone, PartialEq)] $before)*);
        version!(after { #[key] pub id: u8, pub all: Vec<Outer> } $(#[data] #[derive(Debug, Clone, PartialEq)] $after)*);
        let test = before::V::with_json([json!({"id": 1, "all": [$value]})]);
        assert_eq!(objection::<before::V>(&test), "");
        objection::<after::V>(&test)
    }};
}

/// As [`change`], for the content of a flattened `Option`.
macro_rules! content {
    ($value:tt, $before:item => $after:item) => {
        change!($value,
            { pub struct Outer { #[serde(flatten)] inner: Option<Inner> } $before } =>
            { pub struct Outer { #[serde(flatten)] inner: Option<Inner> } $after }
        )
    };
}

const X_LOST: &str = "`all.0.x` would be lost";
const MOVED: &str = "changes the types of items.all, whose flattened members";

#[test]
fn a_type_change_that_drops_a_stored_value_of_a_flattened_option_needs_confirmation() {
    for objection in [
        content!({"x": 1}, pub struct Inner { x: u8 } => pub struct Inner { x: u8, y: u8 }),
        content!({"x": 1}, pub struct Inner { x: u8 } => pub struct Inner {
            x: u8,
            #[serde(deserialize_with = "rkv_tables::serde::Deserialize::deserialize")]
            y: Option<u8>,
        }),
        content!({"x": "a"}, pub struct Inner { x: String } => pub struct Inner { x: Email }),
        content!({"x": 1}, pub struct Inner { x: u64 } => pub struct Inner { x: u128 }),
        change!({"x": 1}, {
            pub struct Outer { #[serde(flatten)] first: Option<First>, #[serde(flatten)] second: Option<Second> }
            pub struct First { y: u8, z: u8 }
            pub struct Second { x: u8 }
        } => {
            pub struct Outer { #[serde(flatten)] first: Option<First>, #[serde(flatten)] second: Option<Second> }
            pub struct First { y: u8 }
            pub struct Second { x: u8, z: u8 }
        }),
    ] {
        objection.assert_contains(X_LOST);
    }
}

#[test]
fn removing_a_flattened_map_with_stored_entries_needs_confirmation() {
    let removed = change!({"size": 1, "x": 2},
        { pub struct Outer { size: u8, #[serde(flatten)] rest: Rest<Value> } } =>
        { pub struct Outer { size: u8 } }
    );
    removed.assert_contains(X_LOST);
    let beside_enum = change!({"Small": 1, "x": 2}, {
        pub struct Outer { #[serde(flatten)] kind: Kind, #[serde(flatten)] rest: Rest<u8> }
        pub enum Kind { Small(u8), Large(u8) }
    } => {
        pub struct Outer { #[serde(flatten)] kind: Kind }
        pub enum Kind { Small(u8), Large(u8) }
    });
    beside_enum.assert_contains(X_LOST);
}

#[test]
fn a_type_change_that_reads_a_stored_value_into_another_field_needs_confirmation() {
    for objection in [
        content!({}, pub struct Inner { x: String } => pub struct Inner { x: Option<String> }),
        change!({"x": 1},
            { pub struct Outer { size: Option<u8>, #[serde(flatten)] rest: Rest<Value> } } =>
            { pub struct Outer { size: Option<u8>, x: Option<u8>, #[serde(flatten)] rest: Rest<Value> } }
        ),
        change!({"x": 1},
            { pub struct Outer { #[serde(flatten)] ban: Option<Ban> } pub struct Ban { x: u8 } } =>
            { pub struct Outer { #[serde(flatten)] ban: Option<Ban>, x: Option<u8> } pub struct Ban { x: u8 } }
        ),
        change!({"x": 1}, {
            pub struct Outer { #[serde(flatten)] inner: Inner }
            pub struct Inner { x: Option<u8> }
        } => {
            pub struct Outer { #[serde(flatten)] inner: Inner, #[serde(alias = "x")] y: Option<u8> }
            pub struct Inner { x: Option<u8> }
        }),
    ] {
        objection.assert_contains(MOVED);
    }
}

#[test]
fn removing_a_variant_or_retyping_a_field_of_a_flattened_enum_is_reported() {
    let fewer = content!({"kind": "Held"},
        #[serde(tag = "kind")] pub enum Inner { Open, Held } => #[serde(tag = "kind")] pub enum Inner { Open }
    );
    fewer.assert_contains(r#"has the stored variant "Held""#);
    let wider = content!({"x": 1},
        #[serde(untagged)] pub enum Inner { Counted { x: u64 }, Named { name: String } } =>
        #[serde(untagged)] pub enum Inner { Counted { x: u128 }, Named { name: String } }
    );
    wider.assert_contains("does not read");
}

#[test]
fn a_row_is_refused_if_a_flattened_map_duplicates_the_tag_of_a_flattened_enum() {
    macro_rules! marked {
        ($module:ident, $($variants:tt)*) => {
            version!($module { #[key] pub id: u8, pub meta: Option<Meta> }
                #[data] #[derive(Debug, Clone, PartialEq)]
                pub struct Meta { pub name: String, #[serde(flatten)] pub mark: Mark, #[serde(flatten)] pub rest: Rest<Value> }
                #[data] #[derive(Debug, Clone, PartialEq)]
                #[serde(tag = "kind")]
                pub enum Mark { $($variants)* }
            );
        };
    }
    marked!(one, Chip);
    marked!(two, Chip, Tattoo);
    let row = json!({"id": 1, "meta": {"name": "", "kind": "Chip"}});
    let row: one::Item = serde_json::from_value(row).unwrap();
    let mut test = Test::<one::V>::new();
    test.run(|tx| tx.put(&row))
        .assert_refused("duplicate field `kind`");
    refusal::<two::V>(&test).assert_starts_with("items.meta has a new variant or flattened type");
}
