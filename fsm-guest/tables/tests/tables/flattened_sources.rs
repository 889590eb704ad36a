//! Types with flattened fields compile with `#[data]` as they do with plain serde, and have the same JSON.

use std::borrow::Cow;
use std::collections::BTreeMap;

use rkv_tables::Test;
use rkv_tables::generated::parse;
use rkv_tables::prelude::*;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::json;

use crate::shorthands::*;
use crate::version;

#[data]
#[derive(Clone)]
struct Name {
    name: u8,
}

#[test]
fn a_generic_type_gets_the_bounds_that_serde_infers() {
    #[data]
    struct Envelope<'a, 'b, T: Clone> {
        status: &'static str,
        #[serde(flatten)]
        first: Cow<'a, T>,
        #[serde(flatten)]
        second: Option<Cow<'b, T>>,
    }

    #[data]
    struct Outer<T> {
        #[cfg_attr(test, serde(bound = "T: Serialize + serde::de::DeserializeOwned"))]
        #[serde(flatten)]
        inner: Option<Inner<T>>,
    }

    #[data]
    struct Inner<T> {
        value: T,
        #[serde(flatten)]
        others: BTreeMap<String, Vec<Inner<T>>>,
    }

    let first = Cow::<Name>::Owned(Name { name: 1 });
    let envelope = Envelope {
        status: "ok",
        first,
        second: None,
    };
    assert_eq!(json!(envelope), json!({"status": "ok", "name": 1}));
    let input = json!({"value": 1, "left": [{"value": 2}]});
    assert_eq!(
        json!(parse::<Outer<u8>>(input.to_string().as_bytes()).unwrap()),
        input
    );
}

#[test]
fn a_custom_serializer_is_not_called_for_a_skipped_none() {
    fn write<S: Serializer>(name: &Option<Name>, to: S) -> Result<S::Ok, S::Error> {
        name.as_ref().expect("`None` is skipped").serialize(to)
    }

    #[data]
    struct Own {
        #[serde(
            flatten,
            skip_serializing_if = "Option::is_none",
            serialize_with = "write"
        )]
        first: Option<Name>,
        #[cfg_attr(not(test), serde(flatten))]
        #[serde(skip_serializing_if = "Option::is_none")]
        second: Option<Name>,
    }

    assert_eq!(
        json!(Own {
            first: None,
            second: None
        }),
        json!({})
    );
}

#[test]
fn the_key_of_a_flattened_map_can_be_borrowed() {
    fn read<'de, D: Deserializer<'de>>(from: D) -> Result<String, D::Error> {
        <&str>::deserialize(from).map(str::to_owned)
    }

    #[data]
    #[derive(PartialEq, Eq, PartialOrd, Ord)]
    struct Language(#[serde(deserialize_with = "read")] String);

    #[data]
    struct Texts {
        #[serde(flatten)]
        all: BTreeMap<Language, u8>,
    }

    assert_eq!(
        json!(parse::<Texts>(br#"{"de":1}"#).unwrap()),
        json!({"de": 1})
    );
}

#[test]
fn a_flattened_map_key_may_match_a_field_name_of_an_absent_flattened_option() {
    version!(open { #[key] pub id: u8, pub all: Vec<Open> }
        #[data] #[derive(Debug, Clone, PartialEq)]
        pub struct Open { #[serde(flatten)] pub pay: Option<Pay>, #[serde(flatten)] pub rest: Option<BTreeMap<String, u8>> }
        #[data] #[derive(Debug, Clone, PartialEq)] #[serde(tag = "pay")]
        pub enum Pay { Card { name: u8 } }
    );
    let with = |rest| open::Open { pay: None, rest };
    let named = Some([("name".to_owned(), 1)].into());
    let row = open::Item {
        id: 1,
        all: vec![with(None), with(named)],
    };
    let test = open::V::with_rows([row.clone()]);
    assert_eq!(test.row::<open::Item>(1).all[1], row.all[1]);
}

#[test]
fn a_misspelled_argument_is_refused_even_when_another_argument_uses_an_alias() {
    #[derive(Serialize, Deserialize, rkv_tables::schemars::JsonSchema)]
    struct Plain {
        #[serde(alias = "from")]
        after: u8,
    }

    struct Lister;

    #[service]
    impl Lister {
        pub fn list(
            _: &mut Tx,
            #[serde(alias = "user")] id: u8,
            #[serde(flatten)] page: Plain,
        ) -> Result<u8> {
            Ok(id + page.after)
        }
    }

    let mut test = Test::<Lister>::new();
    for mut arguments in [json!({"user": 1, "after": 1}), json!({"id": 1, "from": 1})] {
        let mut call = |arguments: &_| test.apply(json!({"list": arguments}));
        assert_eq!(call(&arguments).unwrap(), b"2");
        arguments["limt"] = json!(1);
        call(&arguments).assert_refused("unknown field `limt`");
    }
}
