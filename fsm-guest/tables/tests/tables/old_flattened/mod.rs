//! Conversions whose old type flattens a `Value`, a map or an enum. A wrong value alone does not show whether such a type reads a field.

use std::collections::BTreeMap;

use rkv_tables::Test;
use rkv_tables::schemars::JsonSchema;
use serde_json::{Value, json};

use crate::readable::Email;
use crate::shorthands::*;
use crate::version;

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
type Texts = BTreeMap<String, Option<String>>;

version!(meta_first { #[key] pub id: u8, pub meta: Value, pub tags: Vec<u8> });
version!(tags_first { #[key] pub id: u8, pub tags: Vec<u8>, pub meta: Value });

/// A `Test` of `$module` with one row.
macro_rules! with_row {
    ($module:ident, $row:expr) => {{
        let row: $module::Item = serde_json::from_value($row).unwrap();
        let mut test = Test::<$module::V>::new();
        test.store(&row);
        test
    }};
}

/// The objection to the conversion of `$module`.
macro_rules! objection_to {
    ($test:expr, $module:ident) => {
        crate::objection::<$module::V>(&$test)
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

/// Describes the objections, unless the one to the invalid row names the path `lost`, and the valid address has come back.
fn wrong_outcomes([valid, invalid]: [String; 2], lost: &str) -> Option<String> {
    let is_named = invalid.contains(&format!("`{lost}` would be lost"));
    (!is_named || valid.contains(r#"is "a@b" now"#)).then(|| format!("{valid:?}, {invalid:?}"))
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
                conversion!(|old| Self { id: old.id, note: old.extra.map(|it| it.meta) });
            );
            let rows = || [json!([7]), json!([])].map(|tags| json!({"id": 1, "meta": "m", "tags": tags}));
            wrong_outcomes(rows().map(|row| objection_to!(with_row!(meta_first, row), $module)), "meta")
                .or_else(|| wrong_outcomes(rows().map(|row| objection_to!(with_row!(tags_first, row), $module)), "meta"))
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
                conversion!(|old| Self { id: old.id, note: old.inner.extra.map(|it| it.meta) });
            );
            let rows = [json!([7]), json!([])].map(|tags| json!({"id": 1, "inner": {"meta": "m", "tags": tags}}));
            wrong_outcomes(rows.map(|row| objection_to!(with_row!(lax, row), $module)), "inner.meta")
        }};
    }
    with_each_attribute!(check, #[serde(flatten)] extra: Option<Extra>);
    with_each_attribute!(check, #[serde(flatten)] extra: Option<Extra>, #[serde(flatten)] rest: Rest);
}

version!(contacts { #[key] pub id: u8, pub kind: String, pub email: String, pub phone: Option<String> });

/// Checks an old type of `contacts` whose `From` takes the note from `$note`. The valid row has the address `a@b`, and the other row has
/// the fields in `$wrong`, and would lose the field `$lost`.
macro_rules! check_contacts {
    ($module:ident, $attribute:meta, $wrong:tt, $lost:literal, |$old:ident| $note:expr, $($types:item),*) => {{
        version!($module (version = 2, from = Old) { #[key] pub id: u8, pub note: Option<Value> }
            $(#[$attribute] #[allow(dead_code, reason = "the conversion drops fields")] $types)*
            conversion!(|$old| Self { id: $old.id, note: $note.map(|it| json!([it])) });
        );
        let outcomes = [json!({}), json!($wrong)].map(|changes| {
            let mut row = json!({"id": 1, "kind": "Mail", "email": "a@b"});
            row.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
            objection_to!(with_row!(contacts, row), $module)
        });
        wrong_outcomes(outcomes, $lost)
    }};
}

// After the macros, which the modules use.
mod fallback_columns;
mod fallbacks;
mod variants;

#[test]
fn a_flattened_option_of_a_map_drops_no_entry() {
    with_each_attribute!(check_contacts, {"email": "a"}, "email",
        |old| old.all.and_then(|mut it| it.remove("email").flatten()),
        pub struct Old { id: u8, kind: String, #[serde(flatten)] all: Option<BTreeMap<String, Option<Email>>> }
    );
}

#[test]
fn a_map_in_a_failed_option_drops_no_entry() {
    macro_rules! check {
        ($module:ident, $attribute:meta,) => {{
            version!($module (version = 2, from = Old) { #[key] pub id: u8, pub note: Option<Value> }
                #[$attribute]
                pub struct Old { id: u8, #[serde(flatten)] extra: Option<Extra> }
                #[$attribute]
                #[allow(dead_code, reason = "the conversion drops the tags")]
                pub struct Extra { tags: Tags, #[serde(flatten)] rest: Rest }
                conversion!(|old| Self { id: old.id, note: old.extra.and_then(|mut it| it.rest.remove("meta")) });
            );
            let rows = [json!([7]), json!([])].map(|tags| json!({"id": 1, "meta": "m", "tags": tags}));
            wrong_outcomes(rows.map(|row| objection_to!(with_row!(meta_first, row), $module)), "meta")
        }};
    }
    with_each_attribute!(check,);
}

/// The stored type has the same schema as the old type, but its map is outside of the `Option`.
#[test]
fn a_map_in_an_option_that_lacks_a_field_drops_no_entry() {
    version!(lax { #[key] pub id: u8, pub inner: Inner }
        #[derive(Debug, Default, Clone, PartialEq, serde::Serialize, serde::Deserialize, JsonSchema)]
        pub struct Inner { #[serde(flatten)] extra: Option<Extra>, #[serde(flatten)] rest: Rest }
        #[derive(Debug, Clone, PartialEq, serde::Serialize, serde::Deserialize, JsonSchema)]
        pub struct Extra { name: String }
    );
    version!(plain (version = 2, from = Old) { #[key] pub id: u8, pub note: Option<Value> }
        #[derive(serde::Deserialize, JsonSchema)]
        pub struct Old { id: u8, inner: Inner }
        #[derive(serde::Deserialize, JsonSchema)]
        pub struct Inner { #[serde(flatten)] extra: Option<Extra> }
        #[derive(serde::Deserialize, JsonSchema)]
        #[allow(dead_code, reason = "the conversion drops the name")]
        pub struct Extra { name: String, #[serde(flatten)] rest: Rest }
        conversion!(|old| Self { id: old.id, note: old.inner.extra.and_then(|mut it| it.rest.remove("meta")) });
    );
    for invalid in [json!({"meta": "m"}), json!({"name": null, "meta": "m"})] {
        let [valid, invalid] = [json!({"name": "n", "meta": "m"}), invalid]
            .map(|inner| objection_to!(with_row!(lax, json!({"id": 1, "inner": inner})), plain));
        assert_eq!(wrong_outcomes([valid, invalid], "inner.meta"), None);
    }
}

#[test]
fn a_nested_default_does_not_stand_for_a_field_of_the_row() {
    version!(flat { #[key] pub id: u8, pub size: u8, pub part: Part }
        #[derive(Debug, Default, Clone, PartialEq, serde::Serialize, serde::Deserialize, JsonSchema)]
        pub struct Part { pub name: String }
    );
    version!(boxed (version = 2, from = Old) { #[key] pub id: u8, pub note: Option<Value> }
        #[derive(serde::Serialize, serde::Deserialize, JsonSchema)]
        pub struct Old { id: u8, part: Part, #[serde(flatten)] sizes: Option<Sizes> }
        #[derive(serde::Serialize, serde::Deserialize, JsonSchema)]
        pub struct Part { name: String, #[serde(default)] size: u8 }
        #[derive(serde::Serialize, serde::Deserialize, JsonSchema)]
        pub struct Sizes { size: u8, weight: u8 }
        conversion!(|old| Self { id: old.id, note: old.sizes.map(|it| it.size.into()) });
    );
    let row = json!({"id": 1, "size": 0, "part": {"name": "a"}});
    let reason = objection_to!(with_row!(flat, row), boxed);
    reason.assert_contains("`size` would be lost");
}

/// `Contact` takes `email`, although its first variant fits the row, too.
#[test]
fn a_map_does_not_hide_the_fields_of_a_second_enum_that_has_failed() {
    version!(all { #[key] pub id: u8, pub email: String, pub fax: String, pub phone: String });
    version!(two (version = 2, from = Old) { #[key] pub id: u8, pub email: String, pub fax: String, pub note: Option<Value> }
        #[data]
        pub struct Old { id: u8, #[serde(flatten)] contact: Contact, #[serde(flatten)] second: Option<Second>, #[serde(flatten)] rest: Rest }
        #[data] #[serde(rename_all = "lowercase")]
        pub enum Contact { Fax(String), Email(String) }
        #[data] #[serde(untagged)]
        pub enum Second { Mail { email: String }, Call { phone: u8 } }
        conversion!(|old| {
            let (Contact::Fax(email) | Contact::Email(email)) = old.contact;
            let fax = old.rest.get("fax").and_then(Value::as_str).unwrap_or_default().to_owned();
            Self { id: old.id, email, fax, note: old.second.map(|it| json!(it)) }
        });
    );
    let row = json!({"id": 1, "email": "a@b", "fax": "2", "phone": "1"});
    let reason = objection_to!(with_row!(all, row), two);
    reason.assert_contains("`phone` would be lost");
}

#[test]
fn a_map_does_not_hide_a_wrong_value_in_an_optional_field() {
    with_each_attribute!(check_contacts, {"email": "a"}, "email",
        |old| old.contact.map(|it| match it { Contact::Fax { fax } => Some(Email(fax)), Contact::Mail { email } => email }),
        pub struct Old { id: u8, #[serde(flatten)] contact: Option<Contact>, #[serde(flatten)] rest: Texts },
        #[serde(untagged)] pub enum Contact { Fax { fax: String }, Mail { #[serde(default, skip_serializing_if = "Option::is_none")] email: Option<Email> } }
    );
}

#[test]
fn a_map_does_not_hide_the_wrong_value_of_an_untagged_variant() {
    version!(phoned { #[key] pub id: u8, pub phone: String });
    macro_rules! check {
        ($contact:ty, $($definition:tt)*) => {{
            version!(passed (version = 2, from = Old) { #[key] pub id: u8, pub note: Option<Value> }
                #[data]
                pub struct Old { id: u8, #[serde(flatten)] contact: Option<$contact>, #[serde(flatten)] rest: Rest }
                #[data] #[serde(untagged)] $($definition)*
                conversion!(|old| Self { id: old.id, note: Some(json!([old.contact])) });
            );
            let reason = objection_to!(with_row!(phoned, json!({"id": 1, "phone": "1"})), passed);
            reason.assert_contains("`phone` would be lost");
        }};
    }
    check!(
        Contact,
        pub enum Contact {
            Call { phone: Option<u8> },
            Nothing {},
        }
    );
    check!(
        Contact<u8>,
        pub enum Contact<T> {
            Call { phone: T },
            Nothing {},
        }
    );
    check!(
        Contact,
        #[serde(deny_unknown_fields)]
        pub enum Contact {
            Call { phone: u8 },
            Nothing {},
        }
    );
}
