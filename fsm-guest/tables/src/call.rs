//! Commands and queries as JSON: `{"name":{"argument":1}}`, or `"name"` for one without arguments.

use std::borrow::Cow;
use std::fmt;

use schemars::{JsonSchema, SchemaGenerator};
use serde::de::{self, DeserializeOwned, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;

use crate::definition::Call;
use crate::failure::MALFORMED;
use crate::layout::json;
use crate::{Result, refuse};

/// The maximum number of characters of a client's input that an error message quotes.
const MAX_QUOTED: usize = 200;

/// Shortens a text to one line of limited length.
pub(crate) fn brief(text: &str) -> String {
    let line = |char: char| if char.is_control() { ' ' } else { char };
    text.chars().take(MAX_QUOTED).map(line).collect()
}

struct Message<'a> {
    name: Cow<'a, str>,
    arguments: &'a str,
}

impl<'a> Deserialize<'a> for Message<'a> {
    fn deserialize<D: Deserializer<'a>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_any(OneName)
    }
}

struct OneName;

impl<'a> Visitor<'a> for OneName {
    type Value = Message<'a>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(r#"one name with its arguments, as in {"name":{...}}"#)
    }

    fn visit_str<E>(self, name: &str) -> Result<Message<'a>, E> {
        let (name, arguments) = (name.to_owned().into(), "{}");
        Ok(Message { name, arguments })
    }

    fn visit_map<M: MapAccess<'a>>(self, mut map: M) -> Result<Message<'a>, M::Error> {
        let first = map.next_entry::<Cow<'_, str>, &RawValue>()?;
        match (first, map.next_key::<de::IgnoredAny>()?) {
            (Some((name, arguments)), None) => {
                let arguments = Some(arguments.get()).filter(|it| *it != "null");
                let arguments = arguments.unwrap_or("{}");
                Ok(Message { name, arguments })
            }
            _ => Err(de::Error::invalid_value(de::Unexpected::Map, &self)),
        }
    }
}

/// Finds the function that a message names, and returns it with its arguments. `what` is `command` or `query`.
pub(crate) fn find<'a, Run>(
    calls: &'static [Call<Run>],
    what: &str,
    message: &'a [u8],
) -> Result<(&'static Run, &'a str)> {
    let reason = match serde_json::from_slice::<Message<'_>>(message) {
        Ok(Message { name, arguments }) => match calls.iter().find(|call| call.name == name) {
            Some(call) => return Ok((&call.run, arguments)),
            None => format!("there is no {what} `{}`", brief(&name)),
        },
        Err(error) => format!("not a {what}: {}", brief(&error.to_string())),
    };
    let names: Vec<&str> = calls.iter().map(|call| call.name).collect();
    refuse(MALFORMED, format!("{reason}. There are: {}", list(&names)))
}

fn list(names: &[&str]) -> String {
    match names {
        [] => "none".to_owned(),
        names => names.join(", "),
    }
}

/// Parses the arguments of the function `name`. Refuses unknown fields at any depth.
///
/// # Errors
///
/// [`MALFORMED`]. The message names the invalid argument, and lists all arguments.
pub fn arguments<A: DeserializeOwned + JsonSchema>(name: &str, json: &str) -> Result<A> {
    let (reader, mut unknown) = (|| serde_json::Deserializer::from_str(json), None);
    let note = |path: serde_ignored::Path<'_>| unknown = Some(path.to_string());
    let reason = match (serde_ignored::deserialize(&mut reader(), note), unknown) {
        (Ok(arguments), None) => return Ok(arguments),
        (Ok(_), Some(path)) => format!("unknown field `{}`", path.replace(".?", "")),
        (Err(error), _) => match serde_path_to_error::deserialize::<_, A>(&mut reader()) {
            Err(located) => located.to_string(),
            Ok(_) => error.to_string(),
        },
    };
    let schema = A::json_schema(&mut SchemaGenerator::default());
    let properties = schema.get("properties").and_then(Value::as_object);
    let names = properties.into_iter().flat_map(|it| it.keys());
    let names: Vec<&str> = names.map(String::as_str).collect();
    // Drop serde's line and column: they count from the start of the arguments, not of the client's message.
    let reason = brief(reason.rsplit_once(" at line ").map_or(&reason, |it| it.0));
    let names = list(&names);
    refuse(
        MALFORMED,
        format!("{reason}. The arguments of {name}: {names}"),
    )
}

/// The return type of a command or query.
#[diagnostic::on_unimplemented(
    message = "a command or query returns `Result<T>`, not `{Self}`",
    note = "write `-> Result<{Self}>`, and wrap the value in `Ok`"
)]
pub trait Outcome {
    /// The value that the client receives.
    type Value;

    /// Converts the return value to a `Result`.
    ///
    /// # Errors
    ///
    /// If the function has refused.
    fn into_result(self) -> Result<Self::Value>;
}

impl<T> Outcome for Result<T> {
    type Value = T;

    fn into_result(self) -> Self {
        self
    }
}

/// Encodes the result of a function as JSON.
///
/// # Errors
///
/// If the function has refused.
pub fn reply(outcome: impl Outcome<Value: Serialize>) -> Result<Vec<u8>> {
    outcome.into_result().map(|value| json(&value))
}
