//! Reading a flattened `Option`, which plain serde reads as `None` after any error.

use std::collections::BTreeMap;

use rkv_tables::prelude::*;
use rkv_tables::serde::Serialize;
use rkv_tables::serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::readable::Email;

#[data]
struct With<T> {
    id: u8,
    #[serde(flatten)]
    it: Option<T>,
}

#[data]
struct Contact {
    name: String,
    email: Email,
}

#[data]
#[serde(tag = "kind")]
enum Tagged {
    Mail { email: Email },
}

#[data]
enum External {
    #[serde(alias = "Letter")]
    Post(String),
    Mail(Email),
}

/// Reads `input` as a `T` and writes it again.
fn again<T: Serialize + DeserializeOwned>(input: &Value) -> Result<Value, String> {
    let read = serde_json::from_str::<T>(&input.to_string());
    read.map(|it| json!(it)).map_err(|it| it.to_string())
}

/// Expects that the `Option` is read with `fields` and without them, and fails if the address in them is wrong.
#[track_caller]
fn expect_all_or_error<T: Serialize + DeserializeOwned>(fields: &Value) {
    let mut whole = fields.clone();
    whole["id"] = json!(1);
    assert_eq!(again::<T>(&whole).unwrap(), whole);
    for absent in [json!({"id": 1}), json!({"id": 1, "other": "a@b"})] {
        let read = again::<T>(&absent).unwrap();
        assert!(read == json!({"id": 1}) || read == absent, "{read}");
    }
    let wrong = whole.to_string().replace('@', "").parse().unwrap();
    let error = again::<T>(&wrong).unwrap_err();
    assert!(error.contains("not an address"), "{error}");
}

#[test]
fn a_flattened_option_returns_the_error_of_its_content() {
    #[data]
    #[serde(tag = "kind", content = "to")]
    enum Adjacent {
        Mail(Email),
    }

    #[data]
    struct Nested {
        #[serde(flatten)]
        contact: Contact,
    }

    #[data]
    struct Maybe(Option<Box<Contact>>);

    #[data]
    #[serde(untagged)]
    enum Hidden<T> {
        Known {
            id: u8,
            #[serde(flatten)]
            it: T,
        },
    }

    #[data]
    struct Open {
        name: String,
        email: Email,
        #[serde(flatten)]
        rest: BTreeMap<String, String>,
    }

    let contact = json!({"name": "a", "email": "a@b"});
    expect_all_or_error::<With<Contact>>(&contact);
    expect_all_or_error::<With<Nested>>(&contact);
    expect_all_or_error::<With<Open>>(&contact);
    expect_all_or_error::<With<Maybe>>(&contact);
    expect_all_or_error::<With<External>>(&json!({"Mail": "a@b"}));
    expect_all_or_error::<With<Adjacent>>(&json!({"kind": "Mail", "to": "a@b"}));
    expect_all_or_error::<With<Tagged>>(&json!({"kind": "Mail", "email": "a@b"}));
    expect_all_or_error::<With<BTreeMap<String, Email>>>(&json!({"home": "a@b"}));
    for partial in [
        json!({"id": 1, "name": "a"}),
        json!({"id": 1, "email": "a@b"}),
    ] {
        assert!(
            again::<With<Contact>>(&partial)
                .unwrap_err()
                .contains("missing field")
        );
        again::<With<Nested>>(&partial).unwrap_err();
        again::<With<Open>>(&partial).unwrap_err();
        again::<Hidden<Maybe>>(&partial).unwrap_err();
    }
    again::<Hidden<Maybe>>(&json!({"id": 1})).unwrap();
    again::<Hidden<Contact>>(&json!({"id": 1})).unwrap_err();
}

#[test]
fn a_missing_nested_tag_is_not_taken_for_the_tag_of_the_option() {
    #[data]
    #[serde(tag = "kind")]
    enum Order {
        Sent { to: Tagged },
    }

    again::<With<Order>>(&json!({"id": 1})).unwrap();
    let nested = json!({"id": 1, "kind": "Sent", "to": {"email": "a@b"}});
    let error = again::<With<Order>>(&nested).unwrap_err();
    assert!(error.contains("missing field `kind`"), "{error}");
}

#[test]
fn an_untagged_enum_can_be_absent() {
    #[data]
    #[serde(untagged)]
    enum Address {
        Mail { email: Email },
        Post { street: String },
    }

    for input in [json!({"id": 1}), json!({"id": 1, "street": "a"})] {
        assert_eq!(again::<With<Address>>(&input).unwrap(), input);
    }
}

#[test]
fn flattened_options_can_share_a_tag() {
    #[data]
    #[serde(tag = "kind")]
    enum Other {
        Phone { number: u8 },
    }

    #[data]
    struct Both {
        #[serde(flatten)]
        first: Option<Tagged>,
        #[serde(flatten)]
        second: Option<Other>,
    }

    for input in [
        json!({}),
        json!({"kind": "Phone", "number": 1}),
        json!({"kind": "Mail", "email": "a@b"}),
    ] {
        assert_eq!(again::<Both>(&input).unwrap(), input);
    }
}

#[test]
fn a_map_that_refuses_to_be_empty_is_absent_only_without_entries() {
    #[data]
    #[serde(try_from = "BTreeMap<String, u8>")]
    struct Shares(BTreeMap<String, u8>);

    impl TryFrom<BTreeMap<String, u8>> for Shares {
        type Error = &'static str;

        fn try_from(all: BTreeMap<String, u8>) -> Result<Self, Self::Error> {
            (all.values().sum::<u8>() == 100)
                .then_some(Self(all))
                .ok_or("not 100")
        }
    }

    again::<With<Shares>>(&json!({"id": 1})).unwrap();
    again::<With<Shares>>(&json!({"id": 1, "a": 100})).unwrap();
    let error = again::<With<Shares>>(&json!({"id": 1, "a": 99})).unwrap_err();
    assert!(error.contains("not 100"), "{error}");
}

#[test]
fn a_type_can_be_recursive_and_have_bounds_or_a_deserializer_of_its_own() {
    #[data]
    struct Tree<T> {
        value: T,
        #[serde(flatten)]
        children: BTreeMap<String, Tree<T>>,
    }

    #[data]
    #[serde(bound = "T: Serialize + DeserializeOwned")]
    #[schemars(bound = "T: rkv_tables::schemars::JsonSchema")]
    struct Bounded<T> {
        #[serde(flatten)]
        it: T,
    }

    #[data]
    struct Lenient {
        #[serde(
            flatten,
            deserialize_with = "rkv_tables::serde::Deserialize::deserialize"
        )]
        it: Option<Contact>,
    }

    let tree = json!({"value": 1, "left": {"value": 2}});
    assert_eq!(again::<Tree<u8>>(&tree).unwrap(), tree);
    let partial = json!({"name": "a"});
    again::<Bounded<Option<Contact>>>(&partial).unwrap_err();
    assert_eq!(again::<Lenient>(&partial).unwrap(), json!({}));
}

struct Keeper;

#[service]
impl Keeper {
    pub fn keep(
        _: &mut Tx,
        tagged: Option<With<Tagged>>,
        external: Option<With<External>>,
        #[serde(flatten)] contact: Option<Contact>,
    ) -> Result<bool> {
        Ok(tagged.is_some() || external.is_some() || contact.is_some())
    }
}

#[test]
fn no_part_of_an_argument_is_dropped() {
    let mut test = rkv_tables::Test::<Keeper>::new();
    let now = test.read(|db| db.context().clone());
    let mut call = |arguments: Value| {
        let call = json!({"keep": arguments}).to_string();
        test.host().apply(now.clone(), call).response
    };
    call(json!({"external": {"id": 1, "Post": "a"}})).unwrap();
    for (arguments, expected) in [
        (
            json!({"tagged": {"id": 1, "kind": "Mial"}}),
            "`tagged.kind`",
        ),
        (
            json!({"tagged": {"id": 1, "email": "a@b"}}),
            "`tagged.email`",
        ),
        (
            json!({"external": {"id": 1, "Mial": "a@b"}}),
            "`external.Mial`",
        ),
        (
            json!({"external": {"id": 1, "Letter": "a"}}),
            "`external.Letter`",
        ),
        (json!({"name": "a"}), "missing field `email`"),
    ] {
        let message = call(arguments).unwrap_err().message;
        assert!(message.contains(expected), "{message}");
    }
    let both = r#"{"keep":{"external":{"id":1,"Post":"a","Mail":"a@b"}}}"#;
    let message = test.host().apply(now, both).response.unwrap_err().message;
    assert!(message.contains("unknown field"), "{message}");
}
