//! Commands and queries as JSON, and their description.

use rkv_tables::Test;
use rkv_tables::failure::MALFORMED;
use rkv_tables::prelude::*;
use rkv_tables::rkv_fsm::stored::testing::TRAPPED;
use rkv_tables::rkv_fsm::testing::{Random, context};
use serde_json::json;

use crate::shorthands::*;

#[data]
struct Address {
    city: String,
}

struct Post;

#[service]
impl Post {
    /// Sends a letter.
    pub fn send(
        _: &mut Tx,
        to: Option<Address>,
        /// In grams.
        weight: u8,
        #[serde(default)] r#type: String,
    ) -> Result<String> {
        Ok(format!(
            "{weight} {type} {}",
            to.map_or_else(String::new, |to| to.city)
        ))
    }

    pub fn rest(_: &mut Tx) -> Result<()> {
        Ok(())
    }

    pub fn echo(_: &Db, #[arguments] address: Address) -> Result<Address> {
        Ok(address)
    }
}

struct Changed;

#[service]
impl Changed {
    pub fn send(_: &mut Tx, weight: String, stamp: u8, note: Option<u8>) -> Result<String> {
        Ok(format!("{weight} {stamp} {note:?}"))
    }

    pub fn echo(_: &Db, city: String) -> Result<String> {
        Ok(city)
    }
}

fn apply(command: &str) -> Result<String> {
    let response = Test::<Post>::new().apply(command);
    response.map(|json| String::from_utf8(json).unwrap())
}

#[test]
fn call_arguments_are_parsed_from_the_fields_of_one_json_object() {
    let send = r#"{"send":{"weight":5,"type":"card","to":{"city":"Bern"}}}"#;
    assert_eq!(apply(send).unwrap(), r#""5 card Bern""#);
    for rest in [r#""rest""#, r#"{"rest":{}}"#, r#"{"rest":null}"#] {
        assert_eq!(apply(rest).unwrap(), "null");
    }
    let echo = Test::<Post>::new()
        .host()
        .query(&context(1), r#"{"echo":{"city":"Rome"}}"#);
    assert_eq!(echo.unwrap(), br#"{"city":"Rome"}"#);
}

#[test]
fn the_error_for_a_wrong_command_or_argument_lists_the_valid_names() {
    let refuses = |command, reason, right| {
        let Failure { code, message } = apply(command).unwrap_err();
        assert!(code == MALFORMED && message.ends_with(right), "{message}");
        message.assert_contains(reason);
    };
    for (command, reason) in [
        (r#"{"sned":{}}"#, "no command `sned`"),
        (r#"{"echo":{}}"#, "no command `echo`"),
        (r#"{"rest":{},"send":{}}"#, "one name with its arguments"),
    ] {
        refuses(command, reason, "There are: send, rest");
    }
    for (command, reason) in [
        (r#"{"send":{}}"#, "missing field `weight`"),
        (r#"{"send":{"wieght":1}}"#, "unknown field `wieght`"),
        (
            r#"{"send":{"weight":256}}"#,
            "weight: invalid value: integer `256`, expected u8",
        ),
        (
            r#"{"send":{"weight":1,"to":{"city":"a","zip":1}}}"#,
            "unknown field `to.zip`",
        ),
    ] {
        refuses(command, reason, "The arguments of send: to, type, weight");
    }
}

#[test]
fn a_corrupted_command_never_causes_a_trap() {
    let (mut test, mut random) = (Test::<Post>::new(), Random::new(1));
    for _ in 0..3_000 {
        let mut command = br#"{"send":{"weight":5,"type":"\u00e9","to":{"city":"Bern"}}}"#.to_vec();
        let at = random.below(command.len() as u64) as usize;
        command.splice(
            at..command.len().min(at + random.below(4) as usize),
            random.bytes(3),
        );
        if let Err(failure) = test.host().apply(context(1), command).response {
            assert!(
                failure.code != TRAPPED && !failure.message.contains('\n'),
                "{failure:?}"
            );
        }
    }
}

#[test]
fn the_schema_has_types_and_documentation() {
    let schema = Test::<Post>::new().schema();
    let send = &schema["commands"]["send"];
    assert_eq!(
        (&send["doc"], &send["result"]),
        (&json!("Sends a letter."), &json!({ "type": "string" }))
    );
    assert_eq!(send["arguments"]["required"], json!(["weight"]));
    assert_eq!(
        send["arguments"]["properties"]["weight"]["description"],
        "In grams."
    );
    assert_eq!(
        schema["queries"]["echo"]["result"]["$ref"],
        "#/components/schemas/Address"
    );
    assert_eq!(schema["types"]["Address"]["required"], json!(["city"]));
}

#[test]
fn incompatible_command_changes_give_warnings_but_do_not_block_the_activation() {
    let changed = Test::<Post>::new().activate::<Changed>().unwrap();
    let expected = [
        "the command rest is removed",
        "the command send no longer takes `to`",
        "the command send no longer takes `type`",
        "the command send now requires `stamp`",
        "the command send takes another type for `weight`",
    ];
    assert_eq!(changed.schema()["warnings"], json!(expected));
}

#[data]
#[serde(tag = "kind")]
enum Tagged {
    Plain,
    #[serde(alias = "Weighed")]
    Sized {
        #[serde(alias = "g")]
        grams: Option<u8>,
    },
    Addressed(Address),
}

#[data]
#[serde(untagged)]
enum Untagged {
    Many(Vec<Address>),
    One { city: String },
    Any { rest: serde_json::Value },
}

#[data]
struct Flat {
    #[serde(flatten)]
    address: Address,
}

struct Enums;

#[service]
impl Enums {
    pub fn nested(_: &Db, a: Option<Tagged>, b: Option<Untagged>) -> Result<bool> {
        Ok(a.is_some() || b.is_some())
    }

    pub fn flat(_: &Db, #[arguments] flat: Flat) -> Result<Address> {
        Ok(flat.address)
    }
}

#[test]
fn an_unknown_field_is_refused_in_every_kind_of_enum() {
    let mut test = Test::<Enums>::new();
    let mut query = |name: &str, arguments| {
        let query = json!({ name: arguments }).to_string();
        test.host().query(&context(1), query)
    };
    query("flat", json!({"city": ""})).unwrap();
    query("flat", json!({"city": "", "zip": 1})).assert_refused("`zip`");
    let mut nested = |arguments| query("nested", arguments);
    nested(json!({"a": {"kind": "Sized", "grams": 1}})).unwrap();
    nested(json!({"a": {"kind": "Sized", "g": 1}})).unwrap();
    nested(json!({"b": {"rest": {"any": {"thing": 1}}}})).unwrap();
    nested(json!({"a": {"kind": "Sized", "gramms": 1}})).assert_refused("`a.gramms`");
    nested(json!({"a": {"kind": "Plain", "grams": 1}})).assert_refused("`a.grams`");
    nested(json!({"a": {"kind": "Weighed", "gramms": 1}})).assert_refused("`a.gramms`");
    nested(json!({"a": {"kind": "Addressed", "city": "", "zip": 1}})).assert_refused("`a.zip`");
    nested(json!({"b": {"city": "", "rest": 1}})).assert_refused("`b.rest`");
    nested(json!({"b": [{"city": ""}, {"city": "", "zip": 1}]})).assert_refused("`b.1.zip`");
}
