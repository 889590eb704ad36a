//! Rules: small modules that see each change of the keys below a prefix, and may refuse the command.
//!
//! ```
//! use rkv_fsm::rule::{Change, Data, Rule, Settings, refuse};
//! use rkv_fsm::Failure;
//!
//! /// Values have at most `max` bytes.
//! struct Short {
//!     max: u32,
//! }
//!
//! impl Rule for Short {
//!     fn start(settings: &mut Settings) -> Result<Self, String> {
//!         let max = settings.parse("max")?.unwrap_or(100);
//!         Ok(Self { max })
//!     }
//!
//!     fn check(&self, change: &Change, _: &mut Data) -> Result<(), Failure> {
//!         match &change.after {
//!             Some(after) if after.size > self.max => refuse(30, format!("{} is too long", change.shown_key())),
//!             _ => Ok(()),
//!         }
//!     }
//! }
//!
//! rkv_fsm::export_rule!(Short);
//!
//! let rule = Short::start(&mut Settings::from_iter([("max", "3")])).unwrap();
//! assert!(rule.check(&Change::new("a", None, Some("long")), &mut Data::default()).is_err());
//! ```

mod data;
#[doc(hidden)]
#[cfg(target_arch = "wasm32")]
pub mod export;

use std::collections::BTreeMap;
use std::fmt::Display;
use std::str::FromStr;

use crate::Failure;
pub use crate::stored::bindings::rule::exports::rkv::stored::checks::{
    Cause, Change, Traits, Version,
};
pub use data::Data;

/// A rule on the keys of the store.
pub trait Rule: Sized + 'static {
    /// Promises that save the host work.
    #[must_use]
    fn traits() -> Traits {
        Traits::empty()
    }

    /// Reads the settings. Runs again for each new instance.
    ///
    /// # Errors
    ///
    /// Returns a message if the settings are invalid. A setting that this function has not taken is an error too.
    fn start(settings: &mut Settings) -> Result<Self, String>;

    /// Judges a change. Write private pairs before refusing: they stay if the change stays.
    ///
    /// # Errors
    ///
    /// To refuse the whole command. Codes begin at 30.
    fn check(&self, change: &Change, data: &mut Data) -> Result<(), Failure>;
}

/// The refusal of a command.
///
/// # Errors
///
/// Always.
pub fn refuse(code: u32, message: impl Into<String>) -> Result<(), Failure> {
    let message = message.into();
    Err(Failure { code, message })
}

/// The settings that a rule has not taken yet.
#[derive(Debug, Default)]
pub struct Settings(BTreeMap<String, String>);

impl Settings {
    /// Takes a setting.
    pub fn take(&mut self, name: &str) -> Option<String> {
        self.0.remove(name)
    }

    /// Takes a setting, and parses its value.
    ///
    /// # Errors
    ///
    /// If the value is invalid. The message names the setting.
    pub fn parse<T: FromStr<Err: Display>>(&mut self, name: &str) -> Result<Option<T>, String> {
        let parse = |text: String| {
            text.parse()
                .map_err(|error| format!("{name}={text:.100}: {error}"))
        };
        self.take(name).map(parse).transpose()
    }
}

impl<N: Into<String>, V: Into<String>> FromIterator<(N, V)> for Settings {
    fn from_iter<I: IntoIterator<Item = (N, V)>>(pairs: I) -> Self {
        Self(
            pairs
                .into_iter()
                .map(|(name, value)| (name.into(), value.into()))
                .collect(),
        )
    }
}

impl Change {
    /// The change that a command makes to a key without a lease. For tests.
    #[must_use]
    pub fn new(key: &str, before: Option<&str>, after: Option<&str>) -> Self {
        let version = |value: &str| Version {
            value: value.into(),
            size: value.len() as u32,
            lease: 0,
        };
        Self {
            key: key.into(),
            before: before.map(version),
            after: after.map(version),
            cause: Cause::Command,
            caller: None,
            time_ms: 0,
        }
    }

    /// The beginning of the key, for a message.
    #[must_use]
    pub fn shown_key(&self) -> String {
        format!("{:.200}", String::from_utf8_lossy(&self.key))
    }
}

/// Exports a [`Rule`] as a component of the world `rule`: `rkv_fsm::export_rule!(MyRule);`, once per crate, at its top level.
///
/// Expands to nothing on other targets than wasm32, so the crate can have native tests.
#[macro_export]
macro_rules! export_rule {
    ($rule:ty) => {
        #[cfg(target_arch = "wasm32")]
        const _: () = {
            type Component = $crate::rule::export::Exports<$rule>;
            $crate::stored::bindings::rule::export_rule_component!(Component with_types_in $crate::stored::bindings::rule);
        };
    };
}
