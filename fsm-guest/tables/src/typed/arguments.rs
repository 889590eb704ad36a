//! The arguments and the result of a Rust function.

use schemars::JsonSchema;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::input::parse_strictly;
use crate::Result;
use crate::json_schema::field_names;
use crate::layout::json;
use crate::text::{list, malformed};

/// Parses the arguments of the function `name`. Refuses unknown fields at any depth. `is_struct` is true if `A` is a
/// struct without flattened fields.
///
/// # Errors
///
/// [`MALFORMED`](crate::failure::MALFORMED). The message names the invalid argument, and lists all arguments.
pub fn arguments<A: Serialize + DeserializeOwned + JsonSchema>(
    name: &str,
    json: &str,
    is_struct: bool,
) -> Result<A> {
    parse_strictly(json, is_struct).map_err(|reason| {
        let names = list(field_names::<A>().iter().map(String::as_str));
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
