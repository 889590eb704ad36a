//! Conversions whose old type has a column that is an untagged enum with a fallback.

use super::*;

/// The notes of a row with the column `$column`, in which `email` is first valid and then wrong. `$contact` is the stored and the old type.
macro_rules! notes_of_column {
    (|$email:ident| $column:tt, |$old:ident| $note:expr, $($contact:item)*) => {{
        version!(lax { #[key] pub id: u8, pub contact: Option<Contact> }
            $(#[data] #[derive(Debug, Clone, PartialEq)] $contact)*
            #[data] #[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
            #[allow(dead_code, reason = "not each column has an address")]
            pub struct Email(String);
        );
        version!(strict (version = 2, from = Old) { #[key] pub id: u8, pub note: Option<Value> }
            #[data]
            pub struct Old { id: u8, contact: Option<Contact> }
            $(#[data] $contact)*
            conversion!(|old| Self { id: old.id, note: old.contact.and_then(|$old| $note) });
        );
        ["a@b", "a"].map(|$email| objection_to!(with_row!(lax, json!({"id": 1, "contact": $column})), strict))
    }};
}

#[test]
fn the_fallback_of_a_column_does_not_hide_a_wrong_value() {
    macro_rules! check {
        ($lost:literal, |$email:ident| $column:tt, $mail:pat, $($contact:item)*) => {
            let notes = notes_of_column!(|$email| $column, |old| match old { $mail => Some(json!($email)), other => Some(json!(format!("{:?}", std::mem::discriminant(&other)))) }, $($contact)*);
            assert_eq!(wrong_outcomes(notes, $lost), None);
        };
    }
    check!(
        "contact",
        |email| email,
        Contact::Mail(email),
        #[serde(untagged)]
        pub enum Contact {
            Mail(Email),
            Other(Value),
        }
    );
    check!("contact.email", |email| {"email": email}, Contact::Mail { email },
        #[serde(untagged)] pub enum Contact { Mail { email: Email }, Texts(Texts), Other(Value) }
    );
    check!(
        "contact.0",
        |email| [email],
        Contact::Mail([email]),
        #[serde(untagged)]
        pub enum Contact {
            Mail([Email; 1]),
            Other(Value),
        }
    );
    check!(
        "contact",
        |email| email,
        Contact::Mail(email),
        #[serde(untagged)]
        pub enum Contact {
            Mail(Email),
            List(Vec<Value>),
            Other(Value),
        }
    );
    check!("contact.kind", |email| {"kind": "Mail", "to": {"email": email}}, Contact::Mail { email },
        #[serde(tag = "kind", content = "to")] pub enum Contact { Mail { email: Email }, #[serde(untagged)] Other { kind: String, to: Rest } }
    );
}

#[test]
fn a_conversion_keeps_a_long_list_from_the_fallback_under_another_name() {
    let list = |email| vec![email; 1_001];
    let notes = notes_of_column!(
        |email| (list(email)),
        |old| Some(json!(old)),
        #[serde(untagged)]
        pub enum Contact {
            Mails(Vec<Email>),
            Other(Value),
        }
    );
    assert_eq!(notes, ["", ""]);
}

#[test]
fn a_fallback_does_not_hide_a_wrong_key() {
    let notes = notes_of_column!(|email| {email: {"name": "n"}},
        |old| match old { Contact::Mails(all) => all.keys().next().map(|key| json!(key)), Contact::Other(_) => None },
        #[serde(untagged)] pub enum Contact { Mails(BTreeMap<Email, Person>), Other(BTreeMap<String, Person>) }
        pub struct Person { name: String }
    );
    assert_eq!(wrong_outcomes(notes, "contact.a.name"), None);
    let notes = notes_of_column!(|email| {email: [null]},
        |old| match old { Contact::Mails(all) => all.keys().next().map(|key| json!(key)), Contact::Other(_) => None },
        #[serde(untagged)] pub enum Contact { Mails(BTreeMap<Email, Vec<Option<u8>>>), Other(Value) }
    );
    assert_eq!(wrong_outcomes(notes, "contact.a.0"), None);
}

#[test]
fn a_declared_value_does_not_hide_an_object_that_lacks_a_field() {
    let notes = notes_of_column!(|email| {"to": {if email == "a" { "fax" } else { "email" }: email}},
        |old| match old { Contact::Mail { to } => Some(json!(to.email)), Contact::Other { .. } => None },
        #[serde(untagged)] pub enum Contact { Mail { to: Person }, Other { to: Value } }
        pub struct Person { email: Email }
    );
    assert_eq!(wrong_outcomes(notes, "contact.to.fax"), None);
}

#[test]
fn a_fallback_does_not_hide_the_field_of_a_second_variant_of_an_inner_enum() {
    let notes = notes_of_column!(|email| {"to": email, "text": "t"},
        |old| match old { Contact::Known(it) => Some(json!(it)), Contact::Other(all) => Some(all["to"].clone()) },
        #[serde(untagged)] pub enum Contact { Known(Known), Other(Value) }
        #[serde(untagged)] pub enum Known { Ping { to: u32 }, Mail { to: Email, text: String } }
    );
    assert_eq!(wrong_outcomes(notes, "contact.text"), None);
}

#[test]
fn a_conversion_that_parses_the_whole_fallback_must_still_use_each_value() {
    let notes = notes_of_column!(|email| {"email": email, "name": "n"},
        |old| match old {
            Contact::Mail { name, .. } => Some(json!(name)),
            Contact::Other(all) => serde_json::from_value::<Texts>(all).ok().map(|it| json!(it.get("name"))),
        },
        #[serde(untagged)] pub enum Contact { Mail { email: Email, name: String }, Other(Value) }
    );
    notes[1].assert_contains("`contact.email` would be lost");
}

/// Stores a number as a string.
mod as_text {
    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serializer};

    pub fn read<'de, D: Deserializer<'de>>(from: D) -> Result<u8, D::Error> {
        String::deserialize(from)?.parse().map_err(Error::custom)
    }

    pub fn write<S: Serializer>(number: &impl ToString, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(&number.to_string())
    }
}

#[test]
fn a_fallback_does_not_hide_a_wrong_number_that_is_stored_as_a_string() {
    let notes = notes_of_column!(
        |email| (if email == "a" { "12x" } else { "12" }),
        |old| match old {
            Contact::Call(number) => Some(json!(number)),
            Contact::Other(_) => None,
        },
        #[serde(untagged)]
        pub enum Contact {
            Call(
                #[serde(deserialize_with = "as_text::read", serialize_with = "as_text::write")] u8,
            ),
            Other(Value),
        }
    );
    assert_eq!(wrong_outcomes(notes, "contact"), None);
}

#[test]
fn a_fallback_does_not_hide_a_wrong_key_in_a_field() {
    let notes = notes_of_column!(|email| {"all": {email: "x"}},
        |old| match old { Contact::Mails { all } => all.keys().next().map(|key| json!(key)), Contact::Other { .. } => None },
        #[serde(untagged)] pub enum Contact { Mails { all: BTreeMap<Email, String> }, Other { all: BTreeMap<String, String> } }
    );
    assert_eq!(wrong_outcomes(notes, "contact.all.a"), None);
    let notes = notes_of_column!(|email| {"all": {email: []}},
        |old| match old { Contact::Mails { all } => all.keys().next().map(|key| json!(key)), Contact::Other(_) => None },
        #[serde(untagged)] pub enum Contact { Mails { all: BTreeMap<Email, Vec<u8>> }, Other(Value) }
    );
    assert_eq!(wrong_outcomes(notes, "contact.all.a"), None);
}

#[test]
fn a_conversion_that_parses_the_whole_fallback_must_still_use_a_large_number() {
    let notes = notes_of_column!(|email| {"size": 3, "port": if email == "a" { 65_536 } else { 80 }},
        |old| match old {
            Contact::Host { size, port } => Some(json!([size, port])),
            Contact::Other(all) => serde_json::from_value::<BTreeMap<String, u64>>(all).ok().map(|it| json!([it.get("size")])),
        },
        #[serde(untagged)] pub enum Contact { Host { size: u8, port: u16 }, Other(Value) }
    );
    assert_eq!(wrong_outcomes(notes, "contact.port"), None);
}
