//! A flattened `Option` in the arguments of a call, in a reply, and in a row that a call reads or converts.

use rkv_tables::Test;
use rkv_tables::prelude::*;
use rkv_tables::schemars::JsonSchema;
use serde_json::{Value, json};

use crate::flattened_values::{Address, Contact, External, Tagged, With};
use crate::shorthands::*;
use crate::{objection, version};

/// A type without `#[data]`.
#[derive(serde::Serialize, serde::Deserialize, JsonSchema)]
struct Derived {
    to: With<Contact>,
}

#[data]
#[serde(untagged)]
enum Place {
    Exact { town: String, zip: u32 },
    Rough { town: String },
}

#[data]
#[serde(untagged)]
pub enum Change {
    Update {
        id: u8,
        #[serde(flatten)]
        contact: Option<Contact>,
    },
    Delete {
        id: u8,
    },
}

#[data]
#[serde(tag = "kind")]
enum Party {
    Person { name: String },
    Firm,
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

    pub fn send(_: &mut Tx, to: With<Address>) -> Result<bool> {
        Ok(to.it.is_some())
    }

    pub fn visit(_: &mut Tx, place: Place) -> Result<bool> {
        Ok(matches!(place, Place::Exact { .. }))
    }

    pub fn mail(
        _: &mut Tx,
        #[serde(flatten)] to: Tagged,
        #[serde(flatten)] copy: Option<Place>,
    ) -> Result<bool> {
        Ok(matches!(to, Tagged::Mail { .. }) && copy.is_some())
    }

    pub fn change(_: &mut Tx, it: Change) -> Result<bool> {
        Ok(matches!(it, Change::Delete { .. }))
    }

    pub fn sign(
        _: &mut Tx,
        #[serde(flatten)] party: Party,
        #[serde(flatten)] contact: Option<Contact>,
    ) -> Result<bool> {
        Ok(matches!(party, Party::Firm) && contact.is_none())
    }

    pub fn forward(_: &mut Tx, order: Derived) -> Result<bool> {
        Ok(order.to.it.is_some())
    }
}

#[test]
fn no_part_of_an_argument_is_dropped() {
    let mut test = Test::<Keeper>::new();
    let now = test.read(|db| db.context().clone());
    let mut call = |arguments: Value| {
        let call = json!({"keep": arguments}).to_string();
        test.host().apply(now.clone(), call).response
    };
    call(json!({"external": {"id": 1, "Post": "a"}})).unwrap();
    for (arguments, expected) in [
        (
            json!({"tagged": {"id": 1, "kind": "Mial"}}),
            "`tagged.kind` would be lost",
        ),
        (
            json!({"tagged": {"id": 1, "email": "a@b"}}),
            "`tagged.email` would be lost",
        ),
        (
            json!({"external": {"id": 1, "Mial": "a@b"}}),
            "`external.Mial`",
        ),
        (json!({"name": "a"}), "name` would be lost"),
    ] {
        let message = call(arguments).unwrap_err().message;
        assert!(message.contains(expected), "{message}");
    }
    let mail = r#"{"mail":{"kind":"Mail","email":"a@b","town":"a"}}"#;
    assert_eq!(
        test.host().apply(now.clone(), mail).response.unwrap(),
        b"true"
    );
    let person = r#"{"sign":{"kind":"Person","name":"a"}}"#;
    test.host().apply(now.clone(), person).response.unwrap();
    for (call, expected) in [
        (
            r#"{"change":{"it":{"id":1,"name":"a"}}}"#,
            "name` would be lost",
        ),
        (
            r#"{"change":{"it":{"id":1,"name":"a","email":"a"}}}"#,
            "would be lost",
        ),
        (r#"{"sign":{"kind":"Firm","name":"a"}}"#, "`name`"),
        (
            r#"{"mail":{"kind":"Mail","email":"a@b","twon":"a"}}"#,
            "unknown field `twon`",
        ),
        (
            r#"{"mail":{"kind":"Mail","email":"a@b","town":1}}"#,
            "`town` would be lost",
        ),
        (
            r#"{"visit":{"place":{"town":"a","zip":"1"}}}"#,
            "`place.zip`",
        ),
        (
            r#"{"visit":{"place":{"town":"a","zip":-1}}}"#,
            "`place.zip`",
        ),
        (
            r#"{"send":{"to":{"id":1,"email":"a"}}}"#,
            "`to.email` would be lost",
        ),
        (
            r#"{"forward":{"order":{"to":{"id":1,"email":"a@b"}}}}"#,
            "`order.to.email` would be lost",
        ),
    ] {
        let message = test
            .host()
            .apply(now.clone(), call)
            .response
            .unwrap_err()
            .message;
        assert!(message.contains(expected), "{message}");
    }
    let exact = r#"{"visit":{"place":{"town":"a","zip":1}}}"#;
    assert_eq!(
        test.host().apply(now.clone(), exact).response.unwrap(),
        b"true"
    );
    let both = r#"{"keep":{"external":{"id":1,"Post":"a","Mail":"a@b"}}}"#;
    let message = test.host().apply(now, both).response.unwrap_err().message;
    message.assert_contains("`external.Mail` would be lost");
}

/// The versions differ only in the target of a type alias, which an activation cannot see.
macro_rules! with_address {
    ($module:ident $(($($options:tt)*))?, $text:ty; $($items:item)*) => {
        version!($module $(($($options)*))? { #[key] pub id: u32, #[serde(alias = "former")] pub all: Vec<Outer> }
            type Text = $text;
            #[data] #[derive(Debug, Clone, PartialEq)] #[serde(untagged)]
            pub enum Address { Mail { email: Text } }
            $($items)*
        );
    };
}

/// Rows with a right address, and after them the row `last` with a wrong address.
fn with_rows<V: rkv_tables::Service, Item: rkv_tables::Table>(last: u32) -> Test<V> {
    let mut test = Test::<V>::new();
    let row = |id| json!({"id": id, "all": [{}, {"email": if id < last { "a@b" } else { "a" }}]});
    let put = |tx: &mut Tx, id| tx.put(&serde_json::from_value::<Item>(row(id)).unwrap());
    test.run(|tx| (0..=last).try_for_each(|id| put(tx, id)))
        .unwrap();
    test
}

#[test]
fn an_activation_a_conversion_and_an_import_find_the_field_that_a_type_without_data_drops() {
    macro_rules! derived {
        ($module:ident, $text:ty) => {
            with_address!($module, $text;
                #[derive(Debug, Clone, PartialEq, serde::Serialize, serde::Deserialize, JsonSchema)]
                pub struct Outer { #[serde(flatten)] it: Option<Address> }
            );
        };
    }
    derived!(lenient, String);
    derived!(strict, crate::readable::Email);
    let reason = objection::<strict::V>(&with_rows::<lenient::V, lenient::Item>(2));
    reason.assert_contains("`former.1.email` would be lost");

    macro_rules! converted {
        ($module:ident, $($serialize:path)?) => {
            with_address!($module (version = 2, from = Old), crate::readable::Email;
                #[derive(Debug, Clone, PartialEq, serde::Serialize, serde::Deserialize, JsonSchema)]
                pub struct Outer { #[serde(flatten)] it: Option<Address> }
                #[derive(serde::Deserialize, JsonSchema, $($serialize)?)]
                pub struct Old { id: u32, #[serde(rename = "former")] all: Vec<Outer> }
                conversion!(|old| Self { id: old.id, all: old.all });
            );
            let reason = objection::<$module::V>(&with_rows::<lenient::V, lenient::Item>(2));
            reason.assert_contains(".1.email` would be lost");
        };
    }
    converted!(with_serialize, serde::Serialize);
    converted!(without_serialize,);

    version!(moved (version = 2, from = Old) { #[key] pub id: u32, pub lengths: Vec<usize> }
        #[derive(serde::Deserialize, JsonSchema)]
        pub struct Old { id: u32, #[serde(rename = "former")] all: Vec<Outer> }
        #[derive(serde::Deserialize, JsonSchema)]
        pub struct Outer { #[serde(flatten)] it: Option<Mail> }
        #[derive(serde::Deserialize, JsonSchema)] #[serde(untagged)]
        pub enum Mail { Mail { email: crate::readable::Email } }
        conversion!(|old| {
            let mails = old.all.into_iter().filter_map(|it| it.it);
            Self { id: old.id, lengths: mails.map(|Mail::Mail { email }| json!(email).to_string().len()).collect() }
        });
    );
    let stored = |last: &str| {
        let row = json!({"id": 1, "all": [{"email": "a@b"}, {}, {"email": last}]});
        let mut test = Test::<lenient::V>::new();
        test.store(&serde_json::from_value::<lenient::Item>(row).unwrap());
        test
    };
    stored("c@d").activate::<moved::V>().unwrap();
    let reason = objection::<moved::V>(&stored("c"));
    reason.assert_contains(".email` would be lost");

    let mut test = crate::map_keys::importing(Test::<strict::V>::new());
    let mut import = |email| {
        crate::map_keys::import(
            &mut test,
            &json!({"id": 1, "all": [{"email": email}]}).to_string(),
        )
    };
    import("a@b").unwrap();
    let reason = import("a").unwrap_err().message;
    reason.assert_contains("`all.0.email` would be lost");
}

#[test]
fn a_write_is_refused_if_a_flattened_field_is_read_back_as_another_value() {
    version!(shared { #[key] pub id: u8, pub all: Vec<Outer> }
        #[data] #[derive(Debug, Clone, PartialEq)] #[serde(untagged)]
        pub enum Outer {
            Two { two: (), #[serde(flatten)] first: Option<Name>, #[serde(flatten)] second: Option<Name> },
            Optional { optional: (), #[serde(flatten, skip_serializing_if = "Option::is_none")] it: Option<Nick> },
            Open { open: (), #[serde(flatten)] nick: Nick, #[serde(flatten)] rest: std::collections::BTreeMap<String, String> },
        }
        #[data] #[derive(Debug, Clone, PartialEq)] pub struct Name { pub name: u8 }
        #[data] #[derive(Debug, Default, Clone, PartialEq)]
        pub struct Nick { #[serde(skip_serializing_if = "Option::is_none")] nick: Option<String> }
    );
    use shared::{Item, Name, Nick, Outer};
    let mut test = Test::<shared::V>::new();
    let mut put = |it| {
        test.run(|tx| {
            tx.put(&Item {
                id: 1,
                all: vec![it],
            })
        })
        .map_err(|error| error.message)
    };
    let two = |first, second| Outer::Two {
        two: (),
        first,
        second,
    };
    let open = |key: &str| Outer::Open {
        open: (),
        nick: Nick::default(),
        rest: [(key.to_owned(), String::new())].into(),
    };
    put(two(Some(Name { name: 1 }), None)).unwrap();
    put(open("other")).unwrap();
    for (value, expected) in [
        (
            two(None, Some(Name { name: 1 })),
            "`None` would be read as `Some`",
        ),
        (
            Outer::Optional {
                optional: (),
                it: None,
            },
            "`None` would be read as `Some`",
        ),
        (open("nick"), "would be read into another field"),
    ] {
        let message = put(value).unwrap_err();
        assert!(message.contains(expected), "{message}");
    }
}
