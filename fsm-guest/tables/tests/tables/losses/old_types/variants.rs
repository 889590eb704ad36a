//! The old type flattens an enum, or has a variant that flattens a field.

use super::*;

version!(nullable { #[key] pub id: u8, pub email: Option<String>, pub fax: Option<String>, pub tel: Option<String> });

/// A row of `nullable` whose other fields are null.
fn only_tel() -> [Case; 1] {
    [(json!({"tel": "1"}), Lost("tel"))]
}

#[test]
fn fields_of_an_unknown_or_different_variant_of_a_flattened_enum_are_reported_as_lost() {
    for (wrong, path) in [
        (json!({"kind": "mail"}), "email"),
        (json!({"phone": "1"}), "phone"),
    ] {
        convert! { contacts::V, contact_with(&wrong, path), each_attribute;
            |old| old.contact.map(|(Contact::Mail { email: to } | Contact::Call { phone: to })| to);
            pub struct Old { id: u8, #[serde(flatten)] contact: Option<Contact> }
            #[serde(tag = "kind")] pub enum Contact { Mail { email: String }, Call { phone: String } }
        }
    }
}

#[test]
fn an_unknown_or_invalid_tagged_variant_is_reported_as_lost_despite_a_flattened_map() {
    macro_rules! with_fields {
        ($($fields:tt)+) => {
            convert! { contacts::V, wrong_email(), each_attribute;
                |old| old.contact.map(|Contact::Email(email)| email);
                pub struct Old { id: u8, $($fields)+ }
                #[serde(rename_all = "lowercase")] pub enum Contact { Email(Email) }
            }
        };
    }
    with_fields!(#[serde(flatten)] rest: Texts, #[serde(flatten)] contact: Option<Contact>);
    with_fields!(#[serde(flatten)] contact: Option<Contact>, #[serde(flatten)] rest: Texts);
    convert! { contacts::V, contact_with(&json!({"kind": "mail"}), "email"), each_attribute;
        |old| old.contact.map(|Contact::Mail { email }| email);
        pub struct Old { id: u8, #[serde(flatten)] contact: Option<Contact>, #[serde(flatten)] rest: Texts }
        #[serde(tag = "kind")] pub enum Contact { Mail { email: String } }
    }
    // A second variant fits the row.
    convert! { contacts::V, [(json!({"kind": "Mail", "email": "a", "phone": "1"}), Lost("email"))], data;
        |old| old.contact;
        pub struct Old { id: u8, #[serde(flatten)] rest: Texts, #[serde(flatten)] contact: Option<Contact> }
        #[serde(rename_all = "lowercase")] pub enum Contact { Email(Email), Phone(String) }
    }
}

#[test]
fn an_invalid_value_of_an_untagged_variant_is_reported_as_lost_despite_a_flattened_map() {
    version!(phoned { #[key] pub id: u8, pub phone: String });
    macro_rules! with_enum {
        ($contact:ty; $definition:item) => {
            convert! { phoned::V, [(json!({"phone": "1"}), Lost("phone"))], data;
                |old| old.contact;
                pub struct Old { id: u8, #[serde(flatten)] contact: Option<$contact>, #[serde(flatten)] rest: Rest }
                #[serde(untagged)] $definition
            }
        };
    }
    with_enum! { Contact; pub enum Contact { Call { phone: Option<u8> }, Nothing {} } }
    with_enum! { Contact<u8>; pub enum Contact<T> { Call { phone: T }, Nothing {} } }
    with_enum! { Contact; #[serde(deny_unknown_fields)] pub enum Contact { Call { phone: u8 }, Nothing {} } }
    convert! { contacts::V, wrong_email(), each_attribute;
        |old| old.contact.map(|contact| match contact {
            Contact::Fax { fax } => Some(Email(fax)),
            Contact::Mail { email } => email,
        });
        pub struct Old { id: u8, #[serde(flatten)] contact: Option<Contact>, #[serde(flatten)] rest: Texts }
        #[serde(untagged)] pub enum Contact {
            Fax { fax: String },
            Mail { #[serde(default, skip_serializing_if = "Option::is_none")] email: Option<Email> },
        }
    }
}

/// `Contact` takes `email`, although its first variant fits the row, too.
#[test]
fn fields_of_a_second_enum_that_fails_to_parse_are_reported_despite_a_flattened_map() {
    version!(all { #[key] pub id: u8, pub email: String, pub fax: String, pub phone: String });
    convert! { all::V, [(json!({"email": "a@b", "fax": "2", "phone": "1"}), Lost("phone"))], data;
        |old| (old.contact, old.rest.get("fax"), old.second);
        pub struct Old {
            id: u8, #[serde(flatten)] contact: Contact, #[serde(flatten)] second: Option<Second>, #[serde(flatten)] rest: Rest,
        }
        #[serde(rename_all = "lowercase")] pub enum Contact { Fax(String), Email(String) }
        #[serde(untagged)] pub enum Second { Mail { email: String }, Call { phone: u8 } }
    }
}

#[test]
fn a_loss_in_one_list_item_is_reported_even_if_another_item_keeps_the_same_field() {
    version!(same_fields { #[key] pub id: u8, pub list: Vec<Entry> }
        #[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)] #[serde(tag = "kind")]
        pub enum Entry { Text { email: String }, Mail { #[serde(flatten)] contact: Option<Contact> } }
        #[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
        pub struct Contact { email: Email }
        #[data] #[derive(Debug, Clone, PartialEq)]
        pub struct Email(String);
    );
    let list = |email| json!([{"kind": "Text", "email": "x"}, {"kind": "Mail", "email": email}]);
    let case = |email| {
        (
            json!({"list": list(email)}),
            Says("would be lost or changed"),
        )
    };
    convert! { same_fields::V, ["a@b", "a"].map(case), derive(Debug, Deserialize, JsonSchema);
        |old| format!("{:?}", old.list);
        pub struct Old { id: u8, list: Vec<Entry> }
        #[serde(tag = "kind")] pub enum Entry { Text { email: String }, Mail { #[serde(flatten)] contact: Option<Contact> } }
        pub struct Contact { email: Email }
    }

    version!(empty_variant { #[key] pub id: u8, pub list: Vec<Entry> }
        #[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
        pub struct Entry { #[serde(flatten)] content: Option<Content>, #[serde(flatten)] rest: BTreeMap<String, String> }
        #[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
        pub enum Content { Tags(Tags), Tel(String) }
        #[data] #[derive(Debug, Clone, PartialEq)]
        pub struct Tags(Vec<u8>);
    );
    let row = json!({"list": [{"Tags": [7], "Tel": "1"}, {"Tags": [], "Tel": "2"}]});
    convert! { empty_variant::V, [(row, Says(".Tel` would be lost"))], derive(Serialize, Deserialize, JsonSchema);
        |old| Vec::from_iter(old.list.iter().map(|entry| &entry.content));
        pub struct Old { id: u8, list: Vec<Entry> }
        pub struct Entry { #[serde(flatten)] content: Option<Content>, #[serde(flatten)] rest: BTreeMap<String, String> }
        pub enum Content { Tags(Tags), Tel(String) }
    }
}

#[test]
fn a_dropped_column_is_reported_even_if_a_variant_has_a_flattened_map() {
    version!(wide { #[key] pub id: u8, pub legacy: String, pub mode: String, pub text: String });
    let row = |mode| json!({"legacy": "l", "mode": mode, "text": "a@b"});
    convert! { wide::V, [(row("Plain"), AddressKept), (row("open"), Lost("legacy"))], each_attribute;
        |old| old.content.map(|content| match content {
            Content::Open { rest } => json!(rest),
            Content::Plain { text } => json!(text),
        });
        pub struct Old { id: u8, #[serde(flatten)] content: Option<Content> }
        #[serde(tag = "mode")] pub enum Content { Open { #[serde(flatten)] rest: Rest }, Plain { text: String } }
    }
}

#[test]
fn a_dropped_variant_is_reported_even_if_an_earlier_variant_is_null() {
    convert! { nullable::V, only_tel(), each_attribute;
        |old| old.contact.map(|contact| match contact {
            Contact::Fax(to) => to,
            Contact::Email(to) | Contact::Tel(to) => Some(to),
        });
        pub struct Old { id: u8, #[serde(flatten)] contact: Option<Contact>, #[serde(flatten)] rest: Texts }
        #[serde(rename_all = "lowercase")] pub enum Contact { Fax(Option<String>), Email(String), Tel(String) }
    }
    // The row fits no schema.
    convert! { nullable::V, only_tel(), data;
        |old| old.extra;
        pub struct Old { id: u8, #[serde(flatten)] extra: Option<Extra>, #[serde(flatten)] rest: Rest }
        pub struct Extra { #[serde(flatten)] contact: Contact, #[serde(flatten)] fax: Fax }
        #[serde(rename_all = "lowercase")] pub enum Contact { Email(String), Tel(String) }
        #[serde(tag = "fax")] pub enum Fax { Known, Unknown }
    }
}

#[test]
fn map_entries_in_a_flattened_option_with_no_matching_variant_are_reported_as_lost() {
    let valid = (json!({"email": "Known", "tel": "a@b"}), AddressKept);
    let [invalid] = only_tel();
    convert! { nullable::V, [valid, invalid], derive(Deserialize, JsonSchema);
        |old| old.extra.and_then(|mut extra| extra.rest.remove("tel"));
        pub struct Old { id: u8, #[serde(flatten)] extra: Option<Extra> }
        pub struct Extra { #[serde(flatten)] state: State, #[serde(flatten)] rest: Rest }
        #[serde(tag = "email")] pub enum State { Known }
    }
    macro_rules! with_extra {
        ($($item:item)+) => {
            convert! { nullable::V, only_tel(), each_attribute;
                |old| old.extra.map(|extra| format!("{extra:?}"));
                pub struct Old { id: u8, #[serde(flatten)] extra: Option<Extra> }
                $(#[derive(Debug)] $item)+
            }
        };
    }
    with_extra! {
        #[serde(untagged)] pub enum Extra { Mail { email: String }, Fax { fax: String, #[serde(flatten)] rest: Rest } }
    }
    with_extra! {
        pub struct Extra { #[serde(flatten)] mail: Mail, #[serde(flatten)] fax: Fax, #[serde(flatten)] rest: Rest }
        #[serde(tag = "email")] pub enum Mail { Known, Unknown }
        #[serde(tag = "fax")] pub enum Fax { Known, Unknown }
    }
}

#[test]
fn a_valid_variant_is_reported_as_lost_if_a_later_flattened_field_fails_its_option() {
    macro_rules! with_other {
        ($other:ty; $($definition:item)?) => {
            convert! { nullable::V, [(json!({"email": "a@b"}), Lost("email"))];
                |old| old.extra.map(|extra| extra.contact);
                #[data] pub struct Old { id: u8, #[serde(flatten)] extra: Option<Extra>, #[serde(flatten)] rest: Rest }
                #[derive(Serialize, Deserialize, JsonSchema)]
                pub struct Extra { #[serde(flatten)] contact: Contact, #[serde(flatten)] other: $other }
                #[data] #[serde(rename_all = "lowercase")] pub enum Contact { Email(String), Fax(String) }
                $($definition)?
            }
        };
    }
    with_other! { BTreeMap<String, String>; }
    with_other! { Second; #[data] #[serde(rename_all = "lowercase")] pub enum Second { Tel(String), Email(String) } }
    with_other! { Untagged;
        #[derive(Serialize, Deserialize, JsonSchema)] #[serde(untagged)]
        pub enum Untagged { Call { tel: String }, Mail { email: String } }
    }
}

#[test]
fn a_dropped_variant_is_reported_even_if_another_variant_matches_an_outer_field() {
    convert! { contacts::V, [(json!({"kind": "Mail", "email": "a@b", "phone": "1"}), Lost("phone"))], data;
        |old| (old.email, old.contact);
        pub struct Old { id: u8, email: String, #[serde(flatten)] contact: Option<Contact>, #[serde(flatten)] rest: Rest }
        #[serde(untagged)] pub enum Contact { Mail { #[serde(alias = "email")] address: String }, Call { phone: u8 } }
    }
}
