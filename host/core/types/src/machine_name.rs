//! Names of state machines.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

/// The state machine that every cluster has. `/keys`, `/fsm/...` and etcd's API address it.
pub const MAIN_MACHINE: &str = "main";

const MAX_BYTES: usize = 64;

/// The name of a state machine: letters, digits, `-`, `_` and `.`, so that it needs no encoding in
/// a path, a file name or a label. Parsing refuses `main`, because that machine cannot be added or
/// removed.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct MachineName(Arc<str>);

/// Why a text is not a valid name for a machine other than `main`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum InvalidMachineName {
    /// The name has invalid characters or an invalid length.
    #[error(
        "the name of a state machine has 1 to {MAX_BYTES} letters, digits, `-`, `_` and `.`, and begins with a letter \
         or digit"
    )]
    Characters,
    /// The name is `main`.
    #[error(
        "`{MAIN_MACHINE}` is the state machine that every cluster has, and cannot be added or removed"
    )]
    Main,
}

impl MachineName {
    /// The name of the state machine that every cluster has.
    pub fn main() -> Self {
        Self(MAIN_MACHINE.into())
    }

    /// Whether this is `main`.
    pub fn is_main(&self) -> bool {
        self.as_str() == MAIN_MACHINE
    }

    /// `None` for `main`, otherwise this name. Entries, messages and log lines omit the name
    /// `main`.
    pub fn beside_main(&self) -> Option<&Self> {
        (!self.is_main()).then_some(self)
    }

    /// The name.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// Whether a text has the characters and the length of the name of a machine or a rule.
pub fn is_plain_name(text: &str) -> bool {
    let is_valid = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    text.starts_with(|first: char| first.is_ascii_alphanumeric())
        && text.len() <= MAX_BYTES
        && text.bytes().all(is_valid)
}

impl FromStr for MachineName {
    type Err = InvalidMachineName;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if !is_plain_name(text) {
            return Err(InvalidMachineName::Characters);
        }
        if text == MAIN_MACHINE {
            return Err(InvalidMachineName::Main);
        }
        Ok(Self(text.into()))
    }
}

impl TryFrom<String> for MachineName {
    type Error = InvalidMachineName;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        text.parse()
    }
}

impl From<MachineName> for String {
    fn from(name: MachineName) -> Self {
        name.0.as_ref().to_owned()
    }
}

impl fmt::Display for MachineName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for MachineName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_short_url_safe_names_other_than_main_are_valid() {
        for good in ["jobs", "a", "7", "Rate-Limits_2.eu", &"x".repeat(64)] {
            assert_eq!(good.parse::<MachineName>().unwrap().as_str(), good);
        }
        for bad in [
            "",
            ".",
            "..",
            "-a",
            "a/b",
            "a b",
            "ä",
            "a\n",
            &"x".repeat(65),
        ] {
            let error = bad.parse::<MachineName>().unwrap_err();
            assert_eq!(error, InvalidMachineName::Characters, "{bad:?}");
        }
        assert_eq!("main".parse::<MachineName>(), Err(InvalidMachineName::Main));
    }
}
