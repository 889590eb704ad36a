//! One rule: a value that does not come back when it is read and written again is never dropped silently. Input with such a value is
//! refused, and a switch refuses or asks. `src/loss.rs` implements it. Each case is a way in which serde's attributes lose data.

mod calls;
mod map_keys;
mod old_types;
mod options;
mod stored_keys;
mod stored_types;
mod variants;

use std::collections::{BTreeMap, BTreeSet};

use rkv_tables::generated::arguments;
use rkv_tables::prelude::*;
use rkv_tables::{Service, Test};
use schemars::JsonSchema;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use serde_json::{Value, json};

use crate::readable::Email;
use crate::shorthands::*;
use crate::{objection, refusal, version};

const LOST: &str = "would be lost";

#[data]
struct With<T> {
    id: u8,
    #[serde(flatten)]
    inner: Option<T>,
}

#[data]
struct Contact {
    name: String,
    email: Email,
}

#[data]
#[serde(untagged)]
enum Address {
    Mail { email: Email },
    Post { street: String, zip: u32 },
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

#[data]
#[derive(PartialEq, Eq, PartialOrd, Ord)]
#[serde(untagged)]
enum Place {
    Exact { town: String, zip: u32 },
    Rough { town: String },
}

#[data]
#[serde(tag = "kind")]
enum Party {
    Person { name: String },
    Firm,
}

#[data]
#[serde(untagged)]
enum Change {
    Update {
        id: u8,
        #[serde(flatten)]
        contact: Option<Contact>,
    },
    Delete {
        id: u8,
    },
}

/// Reads `input` as the arguments of a call, and writes them again.
fn again<T: Serialize + DeserializeOwned + JsonSchema>(input: &Value) -> Result<Value> {
    arguments::<T>("call", &input.to_string(), false).map(|read| json!(read))
}

fn importing<S: Service>(mut test: Test<S>) -> Test<S> {
    test.begin_import(&["items"], false).unwrap();
    test
}

/// Writes a row of the first import. A row that is given as text keeps the order and the repetitions of its members.
fn import(test: &mut Test<impl Service>, row: impl std::fmt::Display) -> Result<()> {
    test.operate(format!(
        r#"{{"put":{{"table":"items","import":1,"rows":[{row}]}}}}"#
    ))
}
