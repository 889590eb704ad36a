//! The ready rule `json-schema`: each value is JSON that matches the setting `schema`.
//!
//! `$schema` chooses the draft, and the default is 2020-12. `format` is checked. A `$ref` cannot name another file.

#![cfg(target_arch = "wasm32")]

use jsonschema::{ValidationError, Validator};
use rkv_fsm::Failure;
use rkv_fsm::rule::{Change, Data, Rule, Settings, Traits, refuse};
use serde_json::Value;

rkv_fsm::export_rule!(JsonSchema);

const MISMATCH: u32 = 33;

/// The compiled schema.
#[derive(Debug)]
pub struct JsonSchema(Validator);

impl Rule for JsonSchema {
    fn traits() -> Traits {
        Traits::KEEPS_PAIRS
    }

    fn start(settings: &mut Settings) -> Result<Self, String> {
        let text = settings
            .take("schema")
            .ok_or("the setting `schema` is missing")?;
        let schema = serde_json::from_str(&text).map_err(|error| {
            format!("the schema is not JSON: {error}. `rkv` reads a file with schema=@FILE")
        })?;
        let validator = jsonschema::options()
            .should_validate_formats(true)
            .build(&schema);
        validator
            .map(Self)
            .map_err(|error| format!("the schema is invalid: {}", explain(&error)))
    }

    fn check(&self, change: &Change, _: &mut Data) -> Result<(), Failure> {
        let Some(after) = &change.after else {
            return Ok(());
        };
        let cause = match serde_json::from_slice::<Value>(&after.value) {
            Ok(value) => match self.0.validate(&value) {
                Ok(()) => return Ok(()),
                Err(error) => format!("does not match the schema: {}", explain(&error)),
            },
            Err(_) if after.value.starts_with("\u{feff}".as_bytes()) => {
                "is not JSON: it begins with a byte order mark".to_owned()
            }
            Err(error) => format!("is not JSON: {error}"),
        };
        refuse(MISMATCH, format!("{} {cause}", change.shown_key()))
    }
}

/// Leaves out the value, which can be long, and which the sender of an addition need not be allowed to read.
fn explain(error: &ValidationError<'_>) -> String {
    match error.instance_path().as_str() {
        "" => error.masked_with("the value").to_string(),
        path => error.masked_with(format!("{path:.200}")).to_string(),
    }
}

/// The validator seeds its hash tables with these bytes. They are constant, so that all nodes use the same fuel.
#[expect(unsafe_code, reason = "getrandom imports this function by its name")]
// SAFETY: getrandom declares the symbol with this signature, and nothing else defines it.
#[unsafe(no_mangle)]
unsafe extern "Rust" fn __getrandom_v03_custom(
    bytes: *mut u8,
    count: usize,
) -> Result<(), getrandom::Error> {
    // SAFETY: getrandom passes a buffer of `count` bytes.
    unsafe { bytes.write_bytes(0x5a, count) };
    Ok(())
}
