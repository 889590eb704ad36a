//! Calls of end users and visitors. The host marks their names with a prefix that no user can have, and adds their claims to
//! the message.

use std::borrow::Cow;

use rkv_fsm::Context;
use serde::{Deserialize, Serialize};

use crate::failure::CLOSED;
use crate::{Result, refuse};

const USER: &str = "\0user:";
const VISITOR: &str = "\0visitor:";

pub(crate) const NO_CLAIMS: &str = "{}";

/// Who may call a function, beside the users of rkv that have the right.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Allow {
    /// End users that have signed in.
    Users,
    /// Also visitors.
    Anyone,
}

/// The functions that are open, by their names.
pub type Allowed = &'static [(&'static str, Allow)];

impl Allow {
    /// Fails unless a function is open at least this far.
    ///
    /// # Errors
    ///
    /// [`CLOSED`].
    pub fn expect(self, allowed: Allowed, function: &str) -> Result<()> {
        let who = match self {
            _ if allowed.iter().any(|it| it.0 == function && it.1 >= self) => return Ok(()),
            Self::Users => "end users",
            Self::Anyone => "visitors",
        };
        refuse(CLOSED, format!("this function is not open to {who}"))
    }
}

/// How far a function must be open to the caller, and the context as the author sees it.
pub(crate) fn caller_of(now: &Context) -> (Option<Allow>, Cow<'_, Context>) {
    let marked = now.caller.as_deref().unwrap_or_default();
    let (needed, caller) = match marked.strip_prefix(USER) {
        Some(name) => (Allow::Users, Some(name.to_owned())),
        None if marked.starts_with(VISITOR) => (Allow::Anyone, None),
        None => return (None, Cow::Borrowed(now)),
    };
    (
        Some(needed),
        Cow::Owned(Context {
            caller,
            ..now.clone()
        }),
    )
}
