//! Conversions whose old type drops a stored value. A flattened `Option` becomes `None` after any error, and a flattened map or a
//! later variant can then receive the value in place of the field that the conversion uses.

#![allow(dead_code, reason = "the conversions drop fields")]

/// Checks `$rows` of the version `$stored` against a conversion from the type `Old`, which keeps only `$note`.
///
/// A third argument is the attribute of all given types. `each_attribute` tries all that an old type can have.
macro_rules! convert {
    ($stored:ty, $rows:expr; |$old:ident| $note:expr; $($item:item)+) => {{
        version!(converted (version = 2, from = Old) { #[key] pub id: u8, pub note: Option<Value> }
            $($item)+
            // The list keeps a `None` from becoming `Some(Null)`, which a write refuses.
            conversion!(|$old| Self { id: $old.id, note: Some(json!([$note])) });
        );
        check::<$stored, converted::V>(&$rows, stringify!($($item)+));
    }};
    ($stored:ty, $rows:expr, each_attribute; $($rest:tt)+) => {{
        convert! { $stored, $rows, derive(Deserialize, JsonSchema); $($rest)+ }
        convert! { $stored, $rows, derive(Serialize, Deserialize, JsonSchema); $($rest)+ }
        convert! { $stored, $rows, data; $($rest)+ }
    }};
    ($stored:ty, $rows:expr, $attribute:meta; |$old:ident| $note:expr; $($item:item)+) => {
        convert! { $stored, $rows; |$old| $note; $(#[$attribute] $item)+ }
    };
}

mod fallbacks;
mod options;
mod variants;
mod without_data;

use std::collections::BTreeMap;

use rkv_tables::Service;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::readable::Email;
use crate::shorthands::*;
use crate::{objection, version};
use Expected::{Accepted, AddressKept, Lost, Says};

/// The objection to a conversion, for one row.
#[derive(Debug)]
enum Expected {
    /// There is none.
    Accepted,
    /// It does not name the valid address `a@b`.
    AddressKept,
    /// It names the value at this path.
    Lost(&'static str),
    /// It contains this text.
    Says(&'static str),
}

/// The fields of a row without its key, and the objection to a table that has only this row.
type Case = (Value, Expected);

#[track_caller]
fn check<Stored: Version, Next: Service>(cases: &[Case], old_types: &str) {
    for (fields, expected) in cases {
        let mut row = fields.clone();
        row["id"] = json!(1);
        let found = objection::<Next>(&Stored::with_json([row]));
        let is_expected = match expected {
            Accepted => found.is_empty(),
            AddressKept => !found.contains(r#"is "a@b" now"#),
            Lost(path) => found.contains(&format!("`{path}` would be lost")),
            Says(text) => found.contains(text),
        };
        assert!(
            is_expected,
            "{fields}: {found:?} is not {expected:?}, with {old_types}"
        );
    }
}

/// A row with a valid address, and one with an invalid address that loses the value at `path`.
fn addresses(path: &'static str, row: impl Fn(&str) -> Value) -> [Case; 2] {
    [(row("a@b"), AddressKept), (row("a"), Lost(path))]
}

version!(contacts { #[key] pub id: u8, pub kind: String, pub email: String, pub phone: Option<String> });

/// A valid row of `contacts`, and that row with the `wrong` fields, which loses the value at `path`.
fn contact_with(wrong: &Value, path: &'static str) -> [Case; 2] {
    let valid = json!({"kind": "Mail", "email": "a@b"});
    let mut invalid = valid.clone();
    for (name, value) in wrong.as_object().unwrap() {
        invalid[name] = value.clone();
    }
    [(valid, AddressKept), (invalid, Lost(path))]
}

fn wrong_email() -> [Case; 2] {
    contact_with(&json!({"email": "a"}), "email")
}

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
