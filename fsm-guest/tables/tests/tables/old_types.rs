//! Conversions whose old type, or a type in it, has no `#[data]`, and can therefore drop a field without an error.

use std::collections::BTreeMap;

use rkv_tables::Test;
use rkv_tables::schemars::JsonSchema;
use serde_json::{Value, json};

use crate::readable::Email;
use crate::{refusal, version};

version!(first { #[key] pub id: u8, pub name: String, pub email: String, pub meta: BTreeMap<String, Value> });

fn stored(email: &str) -> Test<first::V> {
    let row =
        json!({"id": 1, "name": "a", "email": email, "meta": {"color": "red", "unused": {"a": 1}}});
    let mut test = Test::new();
    test.run(|tx| tx.put(&serde_json::from_value::<first::Item>(row).unwrap()))
        .unwrap();
    test
}

#[test]
fn a_flattened_option_drops_no_field_of_the_row_but_the_conversion_can() {
    macro_rules! converted {
        ($module:ident, $($serialize:path)?) => {
            version!($module (version = 2, from = Old) { #[key] pub id: u8, pub who: Option<String>, pub color: String }
                #[derive(serde::Deserialize, JsonSchema, $($serialize)?)]
                pub struct Old { id: u8, meta: BTreeMap<String, Value>, #[serde(flatten)] contact: Option<Contact> }
                #[derive(serde::Deserialize, JsonSchema, $($serialize)?)]
                pub struct Contact { name: String, email: Email }
                impl From<Old> for Item {
                    fn from(old: Old) -> Self {
                        let who = old.contact.map(|it| format!("{} {}", it.name, json!(it.email)));
                        Self { id: old.id, who, color: old.meta.get("color").and_then(Value::as_str).unwrap_or_default().to_uppercase() }
                    }
                }
            );
            let test = stored("a@b").activate::<$module::V>().unwrap();
            assert_eq!(test.read(|db| db.get::<$module::Item>(1)).unwrap().color, "RED");
            let reason = refusal::<$module::V>(&stored("a"));
            assert!(reason.contains("`email` would be lost"), "{reason}");
        };
    }
    converted!(with_serialize, serde::Serialize);
    converted!(without_serialize,);
}

/// Each old type reads `email` in a flattened `Option` that plain serde decodes.
#[test]
fn a_flattened_option_drops_no_field_in_any_mix_of_plain_and_data_types() {
    macro_rules! converted {
        ($module:ident, |$old:ident| $contact:expr, $($types:item),*) => {{
            version!($module (version = 2, from = Old) { #[key] pub id: u8, pub email: Option<String> }
                $($types)*
                impl From<Old> for Item {
                    fn from($old: Old) -> Self { Self { id: $old.id, email: $contact.map(|it| json!(it.email).to_string()) } }
                }
            );
            let test = stored("a@b").activate::<$module::V>().unwrap();
            let row = test.read(|db| db.get::<$module::Item>(1)).unwrap();
            assert_eq!(row.email.as_deref(), Some(r#""a@b""#));
            let refusal = stored("a").activate::<$module::V>().err();
            (stringify!($module), refusal.is_some_and(|it| it.message.contains("`email` would be lost")))
        }};
    }
    let refusals = [
        converted!(
            data_in_plain,
            |old| old.contact,
            #[derive(serde::Deserialize, JsonSchema)]
            pub struct Old {
                id: u8,
                #[serde(flatten)]
                contact: Option<Contact>,
            },
            #[data]
            pub struct Contact {
                email: Email,
            }
        ),
        converted!(
            plain_in_data,
            |old| old.rest.contact,
            #[data]
            pub struct Old {
                id: u8,
                #[serde(flatten)]
                rest: Rest,
            },
            #[derive(serde::Serialize, serde::Deserialize, JsonSchema)]
            pub struct Rest {
                #[serde(flatten)]
                contact: Option<Contact>,
            },
            #[derive(serde::Serialize, serde::Deserialize, JsonSchema)]
            pub struct Contact {
                email: Email,
            }
        ),
        converted!(
            with_default,
            |old| old.contact,
            #[derive(serde::Deserialize, JsonSchema)]
            pub struct Old {
                id: u8,
                #[serde(flatten)]
                contact: Option<Contact>,
            },
            #[derive(serde::Deserialize, JsonSchema)]
            pub struct Contact {
                #[serde(default)]
                email: Option<Email>,
            }
        ),
    ];
    assert!(refusals.iter().all(|it| it.1), "{refusals:?}");
}

/// A list that must not be empty.
#[rkv_tables::data]
#[serde(try_from = "Vec<u8>")]
pub struct Tags(Vec<u8>);

impl TryFrom<Vec<u8>> for Tags {
    type Error = &'static str;

    fn try_from(all: Vec<u8>) -> Result<Self, Self::Error> {
        (!all.is_empty()).then_some(Self(all)).ok_or("no tag")
    }
}

type Rest = BTreeMap<String, Value>;

version!(meta_first { #[key] pub id: u8, pub meta: Value, pub tags: Vec<u8> });
version!(tags_first { #[key] pub id: u8, pub tags: Vec<u8>, pub meta: Value });

/// A `Test` of `$module` with one row.
macro_rules! with_row {
    ($module:ident, $row:expr) => {{
        let row: $module::Item = serde_json::from_value($row).unwrap();
        let mut test = Test::<$module::V>::new();
        test.run(|tx| tx.put(&row)).unwrap();
        test
    }};
}

/// The `note` of the converted row, or the reason for the refusal.
macro_rules! note_after {
    ($test:expr, $module:ident) => {
        match $test.activate::<$module::V>() {
            Ok(test) => Ok(test.read(|db| db.get::<$module::Item>(1)).unwrap().note),
            Err(refusal) => Err(refusal.message),
        }
    };
}

/// Calls `$check!` with each attribute that an old type can have, and fails with the descriptions that these calls return.
macro_rules! with_each_attribute {
    ($check:ident, $($fields:tt)*) => {
        let failures = [
            $check!(without_serialize, derive(serde::Deserialize, JsonSchema), $($fields)*),
            $check!(with_serialize, derive(serde::Serialize, serde::Deserialize, JsonSchema), $($fields)*),
            $check!(with_data, data, $($fields)*),
        ];
        assert!(failures.iter().all(Option::is_none), "{}: {failures:#?}", stringify!($($fields)*));
    };
}

type Note = Result<Option<Value>, String>;

/// Describes the outcomes, unless the valid row has kept its note and the other row is refused.
fn wrong_outcomes([valid, invalid]: [Note; 2]) -> Option<String> {
    let is_refused = matches!(&invalid, Err(reason) if reason.contains("meta` would be lost"));
    (valid != Ok(Some(json!("m"))) || !is_refused).then(|| format!("{valid:?}, {invalid:?}"))
}

/// The wrong value is an empty list, which is not lost itself. No value is wrong for `meta`, or for a flattened map.
#[test]
fn a_flattened_option_drops_no_field_that_takes_any_value() {
    macro_rules! check {
        ($module:ident, $attribute:meta, $($fields:tt)*) => {{
            version!($module (version = 2, from = Old) { #[key] pub id: u8, pub note: Option<Value> }
                #[$attribute]
                #[allow(dead_code, reason = "the conversion drops the map")]
                pub struct Old { id: u8, $($fields)* }
                #[$attribute]
                #[allow(dead_code, reason = "the conversion drops the tags")]
                pub struct Extra { meta: Value, tags: Tags }
                impl From<Old> for Item {
                    fn from(old: Old) -> Self { Self { id: old.id, note: old.extra.map(|it| it.meta) } }
                }
            );
            let rows = || [json!([7]), json!([])].map(|tags| json!({"id": 1, "meta": "m", "tags": tags}));
            wrong_outcomes(rows().map(|row| note_after!(with_row!(meta_first, row), $module)))
                .or_else(|| wrong_outcomes(rows().map(|row| note_after!(with_row!(tags_first, row), $module))))
        }};
    }
    with_each_attribute!(check, #[serde(flatten)] extra: Option<Extra>);
    with_each_attribute!(check, #[serde(flatten)] rest: Rest, #[serde(flatten)] extra: Option<Extra>);
    with_each_attribute!(check, #[serde(flatten)] extra: Option<Extra>, #[serde(flatten)] rest: Rest);
}

#[test]
fn a_nested_flattened_option_drops_no_field_that_takes_any_value() {
    macro_rules! check {
        ($module:ident, $attribute:meta, $($fields:tt)*) => {{
            version!(lax { #[key] pub id: u8, pub inner: Inner }
                #[derive(Debug, Default, Clone, PartialEq, serde::Serialize, serde::Deserialize, JsonSchema)]
                pub struct Inner { $($fields)* }
                #[derive(Debug, Clone, PartialEq, serde::Serialize, serde::Deserialize, JsonSchema)]
                pub struct Extra { meta: Value, tags: Tags }
                #[data] #[derive(Debug, Clone, PartialEq)]
                pub struct Tags(Vec<u8>);
            );
            version!($module (version = 2, from = Old) { #[key] pub id: u8, pub note: Option<Value> }
                #[$attribute]
                pub struct Old { id: u8, inner: Inner }
                #[$attribute]
                #[allow(dead_code, reason = "the conversion drops the map")]
                pub struct Inner { $($fields)* }
                #[$attribute]
                #[allow(dead_code, reason = "the conversion drops the tags")]
                pub struct Extra { meta: Value, tags: Tags }
                impl From<Old> for Item {
                    fn from(old: Old) -> Self { Self { id: old.id, note: old.inner.extra.map(|it| it.meta) } }
                }
            );
            let rows = [json!([7]), json!([])].map(|tags| json!({"id": 1, "inner": {"meta": "m", "tags": tags}}));
            wrong_outcomes(rows.map(|row| note_after!(with_row!(lax, row), $module)))
        }};
    }
    with_each_attribute!(check, #[serde(flatten)] extra: Option<Extra>);
    with_each_attribute!(check, #[serde(flatten)] extra: Option<Extra>, #[serde(flatten)] rest: Rest);
}

#[test]
fn a_conversion_keeps_the_fields_of_a_failed_option_with_the_map_that_has_read_them() {
    version!(kept (version = 2, from = Old) { #[key] pub id: u8, pub rest: Rest }
        #[data]
        pub struct Old { id: u8, #[serde(flatten)] rest: Rest, #[serde(flatten)] extra: Option<Extra> }
        #[data]
        pub struct Extra { meta: Value, tags: Tags }
        impl From<Old> for Item {
            fn from(old: Old) -> Self { Self { id: old.id, rest: old.rest } }
        }
    );
    let row = json!({"id": 1, "meta": "own", "tags": []});
    let test = with_row!(meta_first, row).activate::<kept::V>().unwrap();
    assert_eq!(
        test.read(|db| db.get::<kept::Item>(1)).unwrap().rest["meta"],
        "own"
    );
}

#[test]
fn a_conversion_renames_a_value_in_a_flattened_enum_and_drops_an_optional_one() {
    version!(raw { #[key] pub id: u8, pub raw: Value, pub note: Value });
    version!(renamed (version = 2, from = Old) { #[key] pub id: u8, pub text: String }
        #[derive(serde::Deserialize, JsonSchema)]
        #[allow(dead_code, reason = "the conversion drops the note")]
        pub struct Old { id: u8, note: Option<Value>, #[serde(flatten)] content: Content }
        #[derive(serde::Deserialize, JsonSchema)]
        #[serde(rename_all = "lowercase")]
        pub enum Content { Raw(Value), Text(String) }
        impl From<Old> for Item {
            fn from(old: Old) -> Self {
                let text = match old.content { Content::Raw(it) => it.as_str().unwrap().to_owned(), Content::Text(it) => it };
                Self { id: old.id, text }
            }
        }
    );
    let row = json!({"id": 1, "raw": "a", "note": "b"});
    let test = with_row!(raw, row).activate::<renamed::V>().unwrap();
    assert_eq!(
        test.read(|db| db.get::<renamed::Item>(1)).unwrap().text,
        "a"
    );
}

#[test]
fn a_conversion_drops_a_wrong_value_that_the_old_type_accepts() {
    version!(cleaned (version = 2, from = Old) { #[key] pub id: u8, pub email: Option<String> }
        #[data]
        pub struct Old { id: u8, #[serde(flatten)] contact: Option<Contact> }
        #[data]
        pub struct Contact { email: String, #[serde(default, skip_serializing)] name: String }
        impl From<Old> for Item {
            fn from(old: Old) -> Self {
                let email = old.contact.filter(|it| it.email.contains('@')).map(|it| format!("{} {}", it.name, it.email));
                Self { id: old.id, email }
            }
        }
    );
    for (email, converted) in [("a", None), ("a@b", Some("a a@b"))] {
        let test = stored(email).activate::<cleaned::V>().unwrap();
        let row = test.read(|db| db.get::<cleaned::Item>(1)).unwrap();
        assert_eq!(row.email.as_deref(), converted);
    }
}

#[test]
fn a_deserializer_of_the_old_type_can_drop_a_field_of_the_row() {
    version!(cleaned (version = 2, from = Old) { #[key] pub id: u8, pub is_reachable: bool }
        #[derive(serde::Deserialize, JsonSchema)]
        pub struct Old { id: u8, #[serde(deserialize_with = "if_valid")] email: Option<Email> }
        fn if_valid<'de, D: serde::Deserializer<'de>>(from: D) -> Result<Option<Email>, D::Error> {
            <Value as serde::Deserialize>::deserialize(from).map(|it| serde_json::from_value(it).ok())
        }
        impl From<Old> for Item {
            fn from(old: Old) -> Self { Self { id: old.id, is_reachable: old.email.is_some() } }
        }
    );
    let test = stored("a").activate::<cleaned::V>().unwrap();
    assert!(
        !test
            .read(|db| db.get::<cleaned::Item>(1))
            .unwrap()
            .is_reachable
    );
}
