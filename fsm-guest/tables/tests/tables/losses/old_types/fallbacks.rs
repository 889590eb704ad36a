//! The old type has an untagged enum with a fallback: a later variant with a map or a `Value`, which receives the members of a
//! variant that refuses a value.

use super::*;

/// Checks an old type of `contacts` that flattens an untagged enum. The conversion keeps only the address of its variant `Mail`.
macro_rules! flattened {
    ($contact:ty, $attribute:tt; $definition:item) => {
        convert! { contacts::V, wrong_email(), $attribute;
            |old| match old.contact { Contact::Mail { email } => Option::<Email>::from(email), Contact::Other { .. } => None };
            pub struct Old { id: u8, kind: String, phone: Option<String>, #[serde(flatten)] contact: $contact }
            #[serde(untagged)] $definition
        }
    };
}

/// Checks a column `contact` whose stored and old types differ only in that the stored `Email` takes any text. The arms select the
/// part that the conversion keeps.
macro_rules! in_column {
    ($cases:expr; $($variant:pat => $note:expr),+; $($item:item)+) => {{
        version!(lax { #[key] pub id: u8, pub contact: Option<Contact> }
            $(#[data] #[derive(Debug, Clone, PartialEq)] $item)+
            #[data] #[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
            pub struct Email(String);
        );
        let cases = $cases.map(|(column, expected)| (json!({"contact": column}), expected));
        convert! { lax::V, cases, data;
            |old| match old.contact { $(Some($variant) => json!($note),)+ _ => Value::Null };
            pub struct Old { id: u8, contact: Option<Contact> }
            $($item)+
        }
    }};
}

#[test]
fn an_invalid_value_read_by_a_flattened_fallback_variant_is_reported_as_lost() {
    flattened! { Contact, each_attribute; pub enum Contact { Mail { email: Email }, Other { #[serde(flatten)] rest: Rest } } }
    flattened! { Contact<Email>, each_attribute; pub enum Contact<T> { Mail { email: T }, Other { #[serde(flatten)] rest: Rest } } }
    flattened! { Contact, each_attribute; pub enum Contact { Mail { email: Email }, Other(Value) } }
    flattened! { Contact, data; pub enum Contact { Mail { email: Email }, Other(Texts) } }
    flattened! { Contact<Email>, each_attribute; pub enum Contact<T> { Mail { email: Option<T> }, Other(Value) } }
}

#[test]
fn an_invalid_tagged_or_aliased_field_read_by_a_fallback_variant_is_reported_as_lost() {
    convert! { contacts::V, wrong_email(), each_attribute;
        |old| match old.contact { Contact::Mail { email } => Some(email), Contact::Other { .. } => None };
        pub struct Old { id: u8, #[serde(flatten)] contact: Contact }
        #[serde(tag = "kind")]
        pub enum Contact { Mail { email: Email }, #[serde(untagged)] Other { kind: String, #[serde(flatten)] rest: Rest } }
    }
    convert! { contacts::V, wrong_email(), each_attribute;
        |old| match old.contact { Contact::Mail { address } => Some(address), Contact::Other(_) => None };
        pub struct Old { id: u8, kind: String, phone: Option<String>, #[serde(flatten)] contact: Contact }
        #[serde(untagged)] pub enum Contact { Mail { #[serde(alias = "email")] address: Email }, Other(Value) }
    }
}

#[test]
fn an_invalid_value_beside_an_unknown_tag_is_reported_as_lost_despite_a_fallback() {
    let cases = contact_with(&json!({"kind": "Fax", "email": "a"}), "email");
    convert! { contacts::V, cases, data;
        |old| match old.contact { Contact::Mail { email } => Some(email), Contact::Other(_) => None };
        pub struct Old { id: u8, phone: Option<String>, #[serde(flatten)] kind: Kind, #[serde(flatten)] contact: Contact }
        #[serde(tag = "kind")] pub enum Kind { Mail, #[serde(other)] Unknown }
        #[serde(untagged)] pub enum Contact { Mail { email: Email }, Other(Value) }
    }
    convert! { contacts::V, cases, data;
        |old| match old.contact { Contact::Mail { email, .. } => Some(email), Contact::Other(_) => None };
        pub struct Old { id: u8, phone: Option<String>, #[serde(flatten)] contact: Contact }
        #[serde(tag = "kind")] pub enum Kind { Mail, #[serde(other)] Unknown }
        #[serde(untagged)] pub enum Contact { Mail { email: Email, #[serde(flatten)] kind: Kind }, Other(Value) }
    }
}

#[test]
fn a_list_item_read_by_the_fallback_is_reported_as_lost_even_if_another_item_is_valid() {
    version!(lax { #[key] pub id: u8, pub list: Vec<Entry<Email>> }
        #[data] #[derive(Debug, Clone, PartialEq)] #[serde(untagged)]
        pub enum Entry<T> { Mail { email: T }, Other { #[serde(flatten)] rest: Rest } }
        #[data] #[derive(Debug, Clone, PartialEq)]
        pub struct Email(String);
    );
    let row = |email: &str| json!({"list": [{"email": "c@d"}, {"email": email}]});
    convert! { lax::V, addresses("list.1.email", row), each_attribute;
        |old| Vec::from_iter(old.list.into_iter().map(|entry| match entry {
            Entry::Mail { email } => Some(email),
            Entry::Other { .. } => None,
        }));
        pub struct Old { id: u8, list: Vec<Entry<Email>> }
        #[serde(untagged)] pub enum Entry<T> { Mail { email: T }, Other { #[serde(flatten)] rest: Rest } }
    }
}

#[test]
fn a_conversion_that_drops_a_field_of_a_variant_needs_confirmation() {
    let case = |phone| {
        (
            json!({"kind": "k", "email": "e", "phone": phone}),
            Lost("phone"),
        )
    };
    macro_rules! with_phone {
        ($contact:ty, $phone:ty $(, $parameter:ident)?) => {
            convert! { contacts::V, ["a@b", "a"].map(case), data;
                |old| match old.contact { Contact::Call { email, .. } | Contact::Mail { email, .. } => email };
                pub struct Old { id: u8, kind: String, #[serde(flatten)] contact: $contact }
                #[serde(untagged)] pub enum Contact$(<$parameter>)? {
                    Call { email: String, phone: $phone },
                    Mail { email: String, #[serde(flatten)] rest: Rest },
                }
            }
        };
    }
    with_phone!(Contact, Option<Email>);
    with_phone!(Contact<Email>, Option<T>, T);
}

#[test]
fn an_invalid_column_value_read_by_a_fallback_variant_is_reported_as_lost() {
    in_column! { addresses("contact", |email| json!(email));
        Contact::Mail(email) => email;
        #[serde(untagged)] pub enum Contact { Mail(Email), Other(Value) }
    }
    in_column! { addresses("contact", |email| json!(email));
        Contact::Mail(email) => email;
        #[serde(untagged)] pub enum Contact { Mail(Email), List(Vec<Value>), Other(Value) }
    }
    in_column! { addresses("contact.email", |email| json!({"email": email}));
        Contact::Mail { email } => email;
        #[serde(untagged)] pub enum Contact { Mail { email: Email }, Texts(Texts), Other(Value) }
    }
    in_column! { addresses("contact.0", |email| json!([email]));
        Contact::Mail([email]) => email;
        #[serde(untagged)] pub enum Contact { Mail([Email; 1]), Other(Value) }
    }
    in_column! { addresses("contact.kind", |email| json!({"kind": "Mail", "to": {"email": email}}));
        Contact::Mail { email } => email;
        #[serde(tag = "kind", content = "to")]
        pub enum Contact { Mail { email: Email }, #[serde(untagged)] Other { kind: String, to: Rest } }
    }
}

#[test]
fn an_invalid_map_key_read_by_a_fallback_variant_is_reported_as_lost() {
    in_column! { addresses("contact.a.name", |email| json!({email: {"name": "n"}}));
        Contact::Mails(all) => all.keys().next();
        #[serde(untagged)] pub enum Contact { Mails(BTreeMap<Email, Person>), Other(BTreeMap<String, Person>) }
        pub struct Person { name: String }
    }
    in_column! { addresses("contact.a.0", |email| json!({email: [null]}));
        Contact::Mails(all) => all.keys().next();
        #[serde(untagged)] pub enum Contact { Mails(BTreeMap<Email, Vec<Option<u8>>>), Other(Value) }
    }
    in_column! { addresses("contact.all.a", |email| json!({"all": {email: "x"}}));
        Contact::Mails { all } => all.keys().next();
        #[serde(untagged)] pub enum Contact { Mails { all: BTreeMap<Email, String> }, Other { all: BTreeMap<String, String> } }
    }
    in_column! { addresses("contact.all.a", |email| json!({"all": {email: []}}));
        Contact::Mails { all } => all.keys().next();
        #[serde(untagged)] pub enum Contact { Mails { all: BTreeMap<Email, Vec<u8>> }, Other(Value) }
    }
}

#[test]
fn a_loss_from_a_missing_field_or_failed_inner_variant_is_reported_despite_a_fallback() {
    let valid = (json!({"to": {"email": "a@b"}}), AddressKept);
    in_column! { [valid, (json!({"to": {"fax": "a"}}), Lost("contact.to.fax"))];
        Contact::Mail { to } => to.email;
        #[serde(untagged)] pub enum Contact { Mail { to: Person }, Other { to: Value } }
        pub struct Person { email: Email }
    }
    in_column! { addresses("contact.text", |email| json!({"to": email, "text": "t"}));
        Contact::Known(known) => known, Contact::Other(all) => all["to"];
        #[serde(untagged)] pub enum Contact { Known(Known), Other(Value) }
        #[serde(untagged)] pub enum Known { Ping { to: u32 }, Mail { to: Email, text: String } }
    }
}

#[test]
fn a_conversion_that_moves_a_long_fallback_list_to_another_field_is_accepted() {
    in_column! { ["a@b", "a"].map(|email| (json!(vec![email; 1_001]), Accepted));
        contact => contact;
        #[serde(untagged)] pub enum Contact { Mails(Vec<Email>), Other(Value) }
    }
}

#[test]
fn a_value_that_a_conversion_parses_from_the_fallback_but_ignores_is_reported_as_lost() {
    in_column! { [(json!({"email": "a", "name": "n"}), Lost("contact.email"))];
        Contact::Mail { name, .. } => name,
        Contact::Other(all) => serde_json::from_value::<Texts>(all).unwrap()["name"];
        #[serde(untagged)] pub enum Contact { Mail { email: Email, name: String }, Other(Value) }
    }
    in_column! { [(json!({"size": 3, "port": 65_536}), Lost("contact.port"))];
        Contact::Host { size, port } => (size, port),
        Contact::Other(all) => serde_json::from_value::<BTreeMap<String, u64>>(all).unwrap()["size"];
        #[serde(untagged)] pub enum Contact { Host { size: u8, port: u16 }, Other(Value) }
    }
}

#[test]
fn an_invalid_numeric_string_read_by_a_fallback_variant_is_reported_as_lost() {
    in_column! { [(json!("12x"), Lost("contact"))];
        Contact::Call(number) => number;
        #[serde(untagged)] pub enum Contact {
            Call(#[serde(deserialize_with = "crate::as_text::read", serialize_with = "crate::as_text::write")] u8),
            Other(Value),
        }
    }
}
