//! The arguments and the result of a Rust function.

use schemars::JsonSchema;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::Result;
use crate::heuristics::flattened_names::Names;
use crate::heuristics::strict;
use crate::layout::json;
use crate::text::{list, malformed};

/// Parses the arguments of the function `name`. Refuses unknown fields at any depth. `needs_schema` is false if `A` is a
/// struct that refuses unknown fields by itself.
///
/// # Errors
///
/// [`MALFORMED`](crate::failure::MALFORMED). The message names the invalid argument, and lists all arguments.
pub fn arguments<A: DeserializeOwned + JsonSchema>(
    name: &str,
    json: &str,
    needs_schema: bool,
) -> Result<A> {
    strict::parse(json, needs_schema).map_err(|reason| {
        let names = list(Names::of(A::json_schema).fields.iter().map(String::as_str));
        malformed(format!("{reason}. The arguments of {name}: {names}"))
    })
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
