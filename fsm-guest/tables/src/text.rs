//! Errors, and parts of their messages.

use crate::Failure;
use crate::failure::MALFORMED;

/// The maximum number of characters of a client's input that an error message quotes.
const MAX_QUOTED: usize = 200;

/// Shortens a text to one line of limited length.
pub(crate) fn brief(text: &str) -> String {
    let line = |char: char| if char.is_control() { ' ' } else { char };
    text.chars().take(MAX_QUOTED).map(line).collect()
}

/// Joins names for a message.
pub fn list<'a>(names: impl Iterator<Item = &'a str>) -> String {
    match &names.collect::<Vec<_>>()[..] {
        [] => "none".to_owned(),
        names => names.join(", "),
    }
}

/// An error of serde without its line and column, which count from the start of a part, not of the client's message.
pub(crate) fn without_position(error: &str) -> &str {
    error.rsplit_once(" at line ").map_or(error, |it| it.0)
}

pub(crate) fn malformed(message: String) -> Failure {
    let code = MALFORMED;
    Failure { code, message }
}
