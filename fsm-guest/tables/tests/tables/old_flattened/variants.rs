//! Conversions whose old type flattens an enum, or has a variant that flattens a field.

use super::*;

#[test]
fn a_flattened_enum_drops_no_field_of_an_unknown_or_another_variant() {
    macro_rules! check {
        ($module:ident, $attribute:meta, $wrong:tt, $lost:literal) => {
            check_contacts!(
                $module,
                $attribute,
                $wrong,
                $lost,
                |old| old.contact.map(|it| match it {
                    Contact::Mail { email: it } | Contact::Call { phone: it } => it,
                }),
                pub struct Old {
                    id: u8,
                    #[serde(flatten)]
                    contact: Option<Contact>,
                },
                #[serde(tag = "kind")]
                pub enum Contact {
                    Mail { email: String },
                    Call { phone: String },
                }
            )
        };
    }
    with_each_attribute!(check, {"kind": "mail"}, "email");
    with_each_attribute!(check, {"phone": "1"}, "phone");
}

#[test]
fn a_typed_map_does_not_hide_a_variant_with_a_wrong_value() {
    macro_rules! check {
        ($module:ident, $attribute:meta, $($fields:tt)*) => {
            check_contacts!($module, $attribute, {"email": "a"}, "email",
                |old| old.contact.map(|Contact::Email(it)| it),
                pub struct Old { id: u8, $($fields)* },
                #[serde(rename_all = "lowercase")] pub enum Contact { Email(Email) }
            )
        };
    }
    with_each_attribute!(check, #[serde(flatten)] rest: Texts, #[serde(flatten)] contact: Option<Contact>);
    with_each_attribute!(check, #[serde(flatten)] contact: Option<Contact>, #[serde(flatten)] rest: Texts);
}

#[test]
fn one_variant_does_not_stand_for_another_with_the_same_fields() {
    version!(lax { #[key] pub id: u8, pub list: Vec<Entry> }
        #[derive(Debug, Clone, PartialEq, serde::Serialize, serde::Deserialize, JsonSchema)] #[serde(tag = "kind")]
        pub enum Entry { Text { email: String }, Mail { #[serde(flatten)] contact: Option<Contact> } }
        #[derive(Debug, Clone, PartialEq, serde::Serialize, serde::Deserialize, JsonSchema)]
        pub struct Contact { email: Email }
        #[data] #[derive(Debug, Clone, PartialEq)]
        pub struct Email(String);
    );
    version!(counted (version = 2, from = Old) { #[key] pub id: u8, pub note: Option<Value> }
        #[derive(serde::Deserialize, JsonSchema)]
        pub struct Old { id: u8, list: Vec<Entry> }
        #[derive(Debug, serde::Deserialize, JsonSchema)] #[serde(tag = "kind")]
        #[allow(dead_code, reason = "the conversion uses `Debug`")]
        pub enum Entry { Text { email: String }, Mail { #[serde(flatten)] contact: Option<Contact> } }
        #[derive(Debug, serde::Deserialize, JsonSchema)]
        #[allow(dead_code, reason = "the conversion uses `Debug`")]
        pub struct Contact { email: Email }
        conversion!(|old| Self { id: old.id, note: Some(format!("{:?}", old.list).into()) });
    );
    let [valid, invalid] = ["a@b", "a"].map(|email| {
        let list = json!([{"kind": "Text", "email": "x"}, {"kind": "Mail", "email": email}]);
        objection_to!(with_row!(lax, json!({"id": 1, "list": list})), counted)
    });
    valid.assert_contains("would be lost or changed");
    invalid.assert_contains("would be lost or changed");
}

#[test]
fn a_second_variant_does_not_hide_a_variant_with_a_wrong_value() {
    version!(reached (version = 2, from = Old) { #[key] pub id: u8, pub note: Option<Value> }
        #[data]
        pub struct Old { id: u8, #[serde(flatten)] rest: Texts, #[serde(flatten)] contact: Option<Contact> }
        #[data] #[serde(rename_all = "lowercase")]
        pub enum Contact { Email(Email), Phone(String) }
        conversion!(|old| Self { id: old.id, note: old.contact.map(|it| json!(it)) });
    );
    let row = json!({"id": 1, "kind": "Mail", "email": "a", "phone": "1"});
    let reason = objection_to!(with_row!(contacts, row), reached);
    reason.assert_contains("`email` would be lost");
}

#[test]
fn a_variant_with_a_flattened_map_does_not_hide_a_dropped_column() {
    version!(wide { #[key] pub id: u8, pub legacy: String, pub mode: String, pub text: String });
    macro_rules! check {
        ($module:ident, $attribute:meta,) => {{
            version!($module (version = 2, from = Old) { #[key] pub id: u8, pub note: Option<Value> }
                #[$attribute]
                pub struct Old { id: u8, #[serde(flatten)] content: Option<Content> }
                #[$attribute] #[serde(tag = "mode")]
                pub enum Content { Open { #[serde(flatten)] rest: Rest }, Plain { text: String } }
                conversion!(|old| {
                    let note = old.content.map(|it| match it { Content::Open { rest } => json!(rest), Content::Plain { text } => json!(text) });
                    Self { id: old.id, note }
                });
            );
            let rows = ["Plain", "open"].map(|mode| json!({"id": 1, "legacy": "l", "mode": mode, "text": "t"}));
            wrong_outcomes(rows.map(|row| objection_to!(with_row!(wide, row), $module)), "legacy")
        }};
    }
    with_each_attribute!(check,);
}

version!(nullable { #[key] pub id: u8, pub email: Option<String>, pub fax: Option<String>, pub tel: Option<String> });

#[test]
fn a_null_variant_does_not_hide_a_later_variant_in_the_map() {
    macro_rules! check {
        ($module:ident, $attribute:meta,) => {{
            version!($module (version = 2, from = Old) { #[key] pub id: u8, pub note: Option<Value> }
                #[$attribute]
                #[allow(dead_code, reason = "the conversion drops the map")]
                pub struct Old { id: u8, #[serde(flatten)] contact: Option<Contact>, #[serde(flatten)] rest: Texts }
                #[$attribute] #[serde(rename_all = "lowercase")]
                pub enum Contact { Fax(Option<String>), Email(String), Tel(String) }
                conversion!(|old| Self { id: old.id, note: old.contact.map(|it| match it { Contact::Fax(it) => json!(it), Contact::Email(it) | Contact::Tel(it) => json!(it) }) });
            );
            let note = objection_to!(with_row!(nullable, json!({"id": 1, "tel": "1"})), $module);
            (!note.contains("`tel` would be lost")).then_some(note)
        }};
    }
    with_each_attribute!(check,);
}

#[test]
fn a_null_variant_does_not_hide_a_later_variant_in_a_row_that_fits_no_schema() {
    version!(unfit (version = 2, from = Old) { #[key] pub id: u8, pub note: Option<Value> }
        #[data]
        pub struct Old { id: u8, #[serde(flatten)] extra: Option<Extra>, #[serde(flatten)] rest: Rest }
        #[data]
        pub struct Extra { #[serde(flatten)] contact: Contact, #[serde(flatten)] fax: Fax }
        #[data] #[serde(rename_all = "lowercase")]
        pub enum Contact { Email(String), Tel(String) }
        #[data] #[serde(tag = "fax")]
        pub enum Fax { Known, Unknown }
        conversion!(|old| Self { id: old.id, note: old.extra.map(|it| json!(it)) });
    );
    let reason = objection_to!(with_row!(nullable, json!({"id": 1, "tel": "1"})), unfit);
    reason.assert_contains("`tel` would be lost");
}

#[test]
fn an_item_with_a_valid_variant_does_not_stand_for_an_item_with_an_empty_one() {
    version!(lax { #[key] pub id: u8, pub list: Vec<Entry> }
        #[derive(Debug, Clone, PartialEq, serde::Serialize, serde::Deserialize, JsonSchema)]
        pub struct Entry { #[serde(flatten)] content: Option<Content>, #[serde(flatten)] rest: BTreeMap<String, String> }
        #[derive(Debug, Clone, PartialEq, serde::Serialize, serde::Deserialize, JsonSchema)]
        pub enum Content { Tags(Tags), Tel(String) }
        #[data] #[derive(Debug, Clone, PartialEq)]
        pub struct Tags(Vec<u8>);
    );
    version!(strict (version = 2, from = Old) { #[key] pub id: u8, pub note: Option<Value> }
        #[derive(serde::Serialize, serde::Deserialize, JsonSchema)]
        pub struct Old { id: u8, list: Vec<Entry> }
        #[derive(serde::Serialize, serde::Deserialize, JsonSchema)]
        pub struct Entry { #[serde(flatten)] content: Option<Content>, #[serde(flatten)] rest: BTreeMap<String, String> }
        #[derive(serde::Serialize, serde::Deserialize, JsonSchema)]
        pub enum Content { Tags(Tags), Tel(String) }
        conversion!(|old| Self { id: old.id, note: Some(old.list.iter().map(|it| json!(it.content)).collect()) });
    );
    let list = json!([{"Tags": [7], "Tel": "1"}, {"Tags": [], "Tel": "2"}]);
    let reason = objection_to!(with_row!(lax, json!({"id": 1, "list": list})), strict);
    reason.assert_contains(".Tel` would be lost");
}

#[test]
fn a_map_in_an_option_that_lacks_a_variant_drops_no_entry() {
    version!(plain (version = 2, from = Old) { #[key] pub id: u8, pub note: Option<Value> }
        #[derive(serde::Deserialize, JsonSchema)]
        pub struct Old { id: u8, #[serde(flatten)] extra: Option<Extra> }
        #[derive(serde::Deserialize, JsonSchema)]
        #[allow(dead_code, reason = "the conversion drops the tag")]
        pub struct Extra { #[serde(flatten)] state: State, #[serde(flatten)] rest: Rest }
        #[derive(serde::Deserialize, JsonSchema)] #[serde(tag = "email")]
        pub enum State { Known }
        conversion!(|old| Self { id: old.id, note: old.extra.and_then(|mut it| it.rest.remove("tel")) });
    );
    let [valid, invalid] = [json!("Known"), json!(null)].map(|tag| {
        objection_to!(
            with_row!(nullable, json!({"id": 1, "email": tag, "tel": "1"})),
            plain
        )
    });
    assert_eq!(wrong_outcomes([valid, invalid], "tel"), None);
}

#[test]
fn a_row_that_fits_no_variant_keeps_the_entries_of_a_map_in_the_option() {
    macro_rules! check {
        ($module:ident, $attribute:meta, $($types:item),*) => {{
            version!($module (version = 2, from = Old) { #[key] pub id: u8, pub note: Option<Value> }
                #[$attribute]
                pub struct Old { id: u8, #[serde(flatten)] extra: Option<Extra> }
                $(#[$attribute] #[derive(Debug)] #[allow(dead_code, reason = "the conversion uses `Debug`")] $types)*
                conversion!(|old| Self { id: old.id, note: old.extra.map(|it| json!(format!("{it:?}"))) });
            );
            let note = objection_to!(with_row!(nullable, json!({"id": 1, "tel": "1"})), $module);
            (!note.contains("`tel` would be lost")).then_some(note)
        }};
    }
    with_each_attribute!(
        check,
        #[serde(untagged)]
        pub enum Extra {
            Mail {
                email: String,
            },
            Fax {
                fax: String,
                #[serde(flatten)]
                rest: Rest,
            },
        }
    );
    with_each_attribute!(
        check,
        pub struct Extra {
            #[serde(flatten)]
            mail: Mail,
            #[serde(flatten)]
            fax: Fax,
            #[serde(flatten)]
            rest: Rest,
        },
        #[serde(tag = "email")]
        pub enum Mail {
            Known,
            Unknown,
        },
        #[serde(tag = "fax")]
        pub enum Fax {
            Known,
            Unknown,
        }
    );
}

#[test]
fn a_map_does_not_hide_the_fields_of_an_unknown_variant() {
    with_each_attribute!(check_contacts, {"kind": "mail"}, "email",
        |old| old.contact.map(|Contact::Mail { email }| email),
        pub struct Old { id: u8, #[serde(flatten)] contact: Option<Contact>, #[serde(flatten)] rest: Texts },
        #[serde(tag = "kind")] pub enum Contact { Mail { email: String } }
    );
}

#[test]
fn a_later_variant_that_makes_an_option_fail_does_not_hide_the_first() {
    macro_rules! check {
        ($other:ty) => {{
            version!(failed (version = 2, from = Old) { #[key] pub id: u8, pub note: Option<Value> }
                #[data]
                pub struct Old { id: u8, #[serde(flatten)] extra: Option<Extra>, #[serde(flatten)] rest: Rest }
                #[derive(serde::Serialize, serde::Deserialize, JsonSchema)]
                pub struct Extra { #[serde(flatten)] contact: Contact, #[serde(flatten)] other: $other }
                #[data] #[serde(rename_all = "lowercase")]
                pub enum Contact { Email(String), Fax(String) }
                #[data] #[serde(rename_all = "lowercase")] #[allow(dead_code, reason = "only one check uses it")]
                pub enum Second { Tel(String), Email(String) }
                #[derive(serde::Serialize, serde::Deserialize, JsonSchema)] #[serde(untagged)] #[allow(dead_code, reason = "as above")]
                pub enum Untagged { Call { tel: String }, Mail { email: String } }
                conversion!(|old| Self { id: old.id, note: old.extra.map(|it| json!([it.contact])) });
            );
            let reason = objection_to!(with_row!(nullable, json!({"id": 1, "email": "a@b"})), failed);
            reason.assert_contains("`email` would be lost");
        }};
    }
    check!(BTreeMap<String, String>);
    check!(Second);
    check!(Untagged);
}

#[test]
fn a_variant_that_fits_through_an_outer_field_does_not_hide_another() {
    version!(shared (version = 2, from = Old) { #[key] pub id: u8, pub note: Option<Value> }
        #[data]
        pub struct Old { id: u8, email: String, #[serde(flatten)] contact: Option<Contact>, #[serde(flatten)] rest: Rest }
        #[data] #[serde(untagged)]
        pub enum Contact { Mail { #[serde(alias = "email")] address: String }, Call { phone: u8 } }
        conversion!(|old| Self { id: old.id, note: Some(json!([old.email, old.contact])) });
    );
    let row = json!({"id": 1, "kind": "Mail", "email": "a@b", "phone": "1"});
    let reason = objection_to!(with_row!(contacts, row), shared);
    reason.assert_contains("`phone` would be lost");
}
