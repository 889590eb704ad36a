//! Conversions whose old type has an untagged enum with a fallback: a later variant with a map or a `Value`, which receives the
//! members of a variant that refuses a value.

use super::*;

#[test]
fn the_map_of_a_later_variant_does_not_hide_a_wrong_value() {
    macro_rules! check {
        ($module:ident, $attribute:meta, $contact:ty, $($definition:tt)*) => {
            check_contacts!($module, $attribute, {"email": "a"}, "email",
                |old| match old.contact { Contact::Mail { email, .. } => Option::<Email>::from(email), Contact::Other { .. } => None },
                pub struct Old { id: u8, kind: String, phone: Option<String>, #[serde(flatten)] contact: $contact },
                #[serde(untagged)] $($definition)*
            )
        };
    }
    with_each_attribute!(
        check,
        Contact,
        pub enum Contact {
            Mail {
                email: Email,
            },
            Other {
                #[serde(flatten)]
                rest: Rest,
            },
        }
    );
    with_each_attribute!(
        check,
        Contact<Email>,
        pub enum Contact<T> {
            Mail {
                email: T,
            },
            Other {
                #[serde(flatten)]
                rest: Rest,
            },
        }
    );
    with_each_attribute!(
        check,
        Contact,
        pub enum Contact {
            Mail { email: Email },
            Other(Value),
        }
    );
    assert_eq!(
        check!(
            typed_map,
            data,
            Contact,
            pub enum Contact {
                Mail { email: Email },
                Other(Texts),
            }
        ),
        None
    );
    with_each_attribute!(
        check,
        Contact<Email>,
        pub enum Contact<T> {
            Mail { email: Option<T> },
            Other(Value),
        }
    );
}

#[test]
fn the_map_of_an_untagged_fallback_does_not_hide_a_wrong_value_in_a_tagged_variant() {
    with_each_attribute!(check_contacts, {"email": "a"}, "email",
        |old| match old.contact { Contact::Mail { email } => Some(email), Contact::Other { .. } => None },
        pub struct Old { id: u8, #[serde(flatten)] contact: Contact },
        #[serde(tag = "kind")] pub enum Contact { Mail { email: Email }, #[serde(untagged)] Other { kind: String, #[serde(flatten)] rest: Rest } }
    );
}

#[test]
fn an_item_that_its_variant_reads_does_not_stand_for_an_item_that_a_map_reads() {
    version!(lax { #[key] pub id: u8, pub list: Vec<Entry<Email>> }
        #[data] #[derive(Debug, Clone, PartialEq)] #[serde(untagged)]
        pub enum Entry<T> { Mail { email: T }, Other { #[serde(flatten)] rest: Rest } }
        #[data] #[derive(Debug, Clone, PartialEq)]
        pub struct Email(String);
    );
    macro_rules! check {
        ($module:ident, $attribute:meta,) => {{
            version!($module (version = 2, from = Old) { #[key] pub id: u8, pub note: Option<Value> }
                #[$attribute]
                pub struct Old { id: u8, list: Vec<Entry<Email>> }
                #[$attribute] #[serde(untagged)]
                #[allow(dead_code, reason = "the conversion drops the map")]
                pub enum Entry<T> { Mail { email: T }, Other { #[serde(flatten)] rest: Rest } }
                conversion!(|old| {
                    let own = |it| match it { Entry::Mail { email } => json!(email), Entry::Other { .. } => json!(null) };
                    Self { id: old.id, note: Some(old.list.into_iter().map(own).collect()) }
                });
            );
            let rows = ["c@d", "c"].map(|it| json!({"id": 1, "list": [{"email": "a@b"}, {"email": it}]}));
            wrong_outcomes(rows.map(|row| objection_to!(with_row!(lax, row), $module)), "list.1.email")
        }};
    }
    with_each_attribute!(check,);
}

#[test]
fn a_conversion_drops_the_field_of_a_variant_only_after_a_question() {
    macro_rules! notes {
        ($phones:expr, $contact:ty, $($definition:tt)*) => {{
            version!(mailed (version = 2, from = Old) { #[key] pub id: u8, pub note: Option<Value> }
                #[data]
                pub struct Old { id: u8, kind: String, #[serde(flatten)] contact: $contact }
                #[data] #[serde(untagged)] $($definition)*
                conversion!(|old| {
                    let (Contact::Call { email, .. } | Contact::Mail { email, .. }) = old.contact;
                    Self { id: old.id, note: Some(json!(email)) }
                });
            );
            $phones.map(|phone| {
                objection_to!(with_row!(contacts, json!({"id": 1, "kind": "k", "email": "e", "phone": phone})), mailed)
            })
        }};
    }
    let [valid, invalid] = notes!(
        ["a@b", "a"],
        Contact,
        pub enum Contact {
            Call {
                email: String,
                phone: Option<Email>,
            },
            Mail {
                email: String,
                #[serde(flatten)]
                rest: Rest,
            },
        }
    );
    let guessed = notes!(
        ["a@b", "a"],
        Contact<Email>,
        pub enum Contact<T> {
            Call {
                email: String,
                phone: Option<T>,
            },
            Mail {
                email: String,
                #[serde(flatten)]
                rest: Rest,
            },
        }
    );
    for reason in guessed.into_iter().chain([valid, invalid]) {
        reason.assert_contains("`phone` would be lost");
    }
}

#[test]
fn a_fallback_does_not_hide_a_wrong_value_under_an_alias() {
    with_each_attribute!(check_contacts, {"email": "a"}, "email",
        |old| match old.contact { Contact::Mail { address } => Some(address), Contact::Other(_) => None },
        pub struct Old { id: u8, kind: String, phone: Option<String>, #[serde(flatten)] contact: Contact },
        #[serde(untagged)] pub enum Contact { Mail { #[serde(alias = "email")] address: Email }, Other(Value) }
    );
}

#[test]
fn a_fallback_does_not_hide_a_wrong_value_beside_an_unknown_tag() {
    let wrong = check_contacts!(unknown, data, {"kind": "Fax", "email": "a"}, "email",
        |old| match old.contact { Contact::Mail { email } => Some(email), Contact::Other(_) => None },
        pub struct Old { id: u8, phone: Option<String>, #[serde(flatten)] kind: Kind, #[serde(flatten)] contact: Contact },
        #[serde(tag = "kind")] pub enum Kind { Mail, #[serde(other)] Unknown },
        #[serde(untagged)] pub enum Contact { Mail { email: Email }, Other(Value) }
    );
    assert_eq!(wrong, None);
}

#[test]
fn a_fallback_does_not_hide_a_wrong_value_in_a_variant_that_accepts_an_unknown_tag() {
    let wrong = check_contacts!(unknown, data, {"kind": "Fax", "email": "a"}, "email",
        |old| match old.contact { Contact::Mail { email, .. } => Some(email), Contact::Other(_) => None },
        pub struct Old { id: u8, phone: Option<String>, #[serde(flatten)] contact: Contact },
        #[serde(tag = "kind")] pub enum Kind { Mail, #[serde(other)] Unknown },
        #[serde(untagged)] pub enum Contact { Mail { email: Email, #[serde(flatten)] kind: Kind }, Other(Value) }
    );
    assert_eq!(wrong, None);
}
