//! Conversions whose old type flattens an enum, or has a variant that flattens a field.

use super::*;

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
        conversion!(|old| {
            let text = match old.content { Content::Raw(it) => it.as_str().unwrap().to_owned(), Content::Text(it) => it };
            Self { id: old.id, text }
        });
    );
    let row = json!({"id": 1, "raw": "a", "note": "b"});
    let test = with_row!(raw, row).activate::<renamed::V>().unwrap();
    assert_eq!(test.row::<renamed::Item>(1).text, "a");
}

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
        note_after!(with_row!(lax, json!({"id": 1, "list": list})), counted)
    });
    valid.unwrap().unwrap().to_string().assert_contains("a@b");
    invalid
        .unwrap_err()
        .assert_contains("`list.1.email` would be lost");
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
    let reason = note_after!(with_row!(contacts, row), reached).unwrap_err();
    reason.assert_contains("`email` would be lost");
}

#[test]
fn a_conversion_keeps_one_variant_and_the_map_that_has_read_a_second() {
    macro_rules! check {
        ($module:ident, $attribute:meta, $($fields:tt)*) => {{
            version!($module (version = 2, from = Old) { #[key] pub id: u8, pub note: Option<Value> }
                #[$attribute]
                pub struct Old { id: u8, $($fields)* }
                #[$attribute] #[serde(rename_all = "lowercase")]
                pub enum Contact { Email(String), Phone(String) }
                conversion!(|old| {
                    let own = old.contact.map(|(Contact::Email(it) | Contact::Phone(it))| it);
                    Self { id: old.id, note: Some(json!([own, old.rest.get("phone")])) }
                });
            );
            [json!("1"), json!(null)].into_iter().find_map(|phone| {
                let row = json!({"id": 1, "kind": "Mail", "email": "a@b", "phone": phone});
                let note = note_after!(with_row!(contacts, row), $module);
                let is_expected = match stringify!($module) {
                    "without_serialize" => note.as_ref().is_err_and(|it| it.contains("has no `#[data]`, add it")),
                    _ => note == Ok(Some(json!(["a@b", phone]))),
                };
                (!is_expected).then(|| format!("{note:?}"))
            })
        }};
    }
    with_each_attribute!(check, #[serde(flatten)] contact: Option<Contact>, #[serde(flatten)] rest: Rest);
    with_each_attribute!(check, #[serde(flatten)] rest: Rest, #[serde(flatten)] contact: Option<Contact>);
}

/// The plan lists `legacy`. In a row with an unknown tag, the variant with the map could have been meant.
#[test]
fn a_column_can_be_dropped_although_another_variant_has_a_flattened_map() {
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
            wrong_outcomes(rows.map(|row| note_after!(with_row!(wide, row), $module)), json!("t"), "legacy")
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
            let note = note_after!(with_row!(nullable, json!({"id": 1, "tel": "1"})), $module);
            // A `#[data]` type already refuses to read the first variant.
            let lost = if stringify!($attribute) == "data" { "`email` would be lost" } else { "`tel` would be lost" };
            (!matches!(&note, Err(reason) if reason.contains(lost))).then(|| format!("{note:?}"))
        }};
    }
    with_each_attribute!(check,);
}

#[test]
fn a_conversion_keeps_a_second_variant_that_is_stored_under_an_alias() {
    version!(aliased (version = 2, from = Old) { #[key] pub id: u8, pub note: Option<Value> }
        #[data]
        pub struct Old { id: u8, #[serde(flatten)] contact: Contact, #[serde(flatten)] rest: Rest }
        #[data] #[serde(rename_all = "lowercase")]
        pub enum Contact { Email(String), #[serde(alias = "tel")] Phone(String) }
        conversion!(|old| {
            let (Contact::Email(own) | Contact::Phone(own)) = old.contact;
            Self { id: old.id, note: Some(json!([own, old.rest.get("tel")])) }
        });
    );
    let row = json!({"id": 1, "email": "a@b", "tel": "1"});
    assert_eq!(
        note_after!(with_row!(nullable, row), aliased),
        Ok(Some(json!(["a@b", "1"])))
    );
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
    let reason = note_after!(with_row!(nullable, json!({"id": 1, "tel": "1"})), unfit).unwrap_err();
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
    let reason = note_after!(with_row!(lax, json!({"id": 1, "list": list})), strict).unwrap_err();
    reason.assert_contains("`list.1.Tel` would be lost");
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
        note_after!(
            with_row!(nullable, json!({"id": 1, "email": tag, "tel": "1"})),
            plain
        )
    });
    assert_eq!(valid, Ok(Some(json!("1"))));
    let reason = invalid.unwrap_err();
    reason.assert_contains("`tel` may be lost");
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
            let note = note_after!(with_row!(nullable, json!({"id": 1, "tel": "1"})), $module);
            (!matches!(&note, Err(reason) if reason.contains("would be lost"))).then(|| format!("{note:?}"))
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
fn a_field_with_the_name_of_a_variant_is_no_variant() {
    version!(kinded { #[key] pub id: u8, pub email: String, pub kind: String });
    version!(both (version = 2, from = Old) { #[key] pub id: u8, pub note: Option<Value> }
        #[data]
        pub struct Old { id: u8, kind: String, #[serde(flatten)] contact: Contact, #[serde(flatten)] rest: Rest }
        #[data] #[serde(rename_all = "lowercase")]
        pub enum Contact { Email(String), Kind(String) }
        conversion!(|old| {
            let (Contact::Email(own) | Contact::Kind(own)) = old.contact;
            Self { id: old.id, note: Some(json!([own, old.kind])) }
        });
    );
    let row = json!({"id": 1, "kind": "Mail", "email": "a@b"});
    assert_eq!(
        note_after!(with_row!(kinded, row), both),
        Ok(Some(json!(["a@b", "Mail"])))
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
            let reason = note_after!(with_row!(nullable, json!({"id": 1, "email": "a@b"})), failed).unwrap_err();
            reason.assert_contains("`email` would be lost");
        }};
    }
    check!(BTreeMap<String, String>);
    check!(Second);
    check!(Untagged);
}

#[test]
fn a_null_outside_of_an_enum_lets_a_conversion_drop_another_variant_with_the_map() {
    version!(dropped (version = 2, from = Old) { #[key] pub id: u8, pub note: Option<Value> }
        #[data]
        pub struct Old { id: u8, phone: Option<String>, #[serde(flatten)] contact: Contact, #[serde(flatten)] rest: Rest }
        #[data] #[serde(tag = "kind")]
        pub enum Contact { Nobody, Mail { email: String } }
        conversion!(|old| Self { id: old.id, note: Some(json!(old.contact)) });
    );
    let row = json!({"id": 1, "kind": "Nobody", "email": "a@b"});
    assert_eq!(
        note_after!(with_row!(contacts, row), dropped),
        Ok(Some(json!({"kind": "Nobody"})))
    );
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
    let reason = note_after!(with_row!(contacts, row), shared).unwrap_err();
    reason.assert_contains("`phone` would be lost");
}
