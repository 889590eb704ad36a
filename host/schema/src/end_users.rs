//! What a service opens to end users and visitors, and how their calls reach its module.

pub use rkv_types::outsiders::{END_USER, VISITOR};
use serde_json::Value;

use crate::{Kind, OUTBOX_VERBS, Schema};

/// The code with which a service refuses a caller that a function does not allow.
pub const FORBIDDEN: u32 = 5;

/// The member of a message that has the claims of an end user.
pub(crate) const CLAIMS: &str = "$claims";

/// Who may call a function without a role.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Allow {
    /// End users.
    Users,
    /// End users and visitors.
    Anyone,
}

impl Schema {
    /// Whom a function allows. `None` if it is closed or unknown, or has a value that this build does not know.
    pub fn allow(&self, kind: Kind, name: &str) -> Option<Allow> {
        let is_of_outbox = name.rsplit_once('_').is_some_and(|(table, verb)| {
            self.outboxes.contains_key(table) && OUTBOX_VERBS.contains(&verb)
        });
        match self.functions(kind).get(name)?.allow.as_deref()? {
            _ if is_of_outbox => None,
            "users" => Some(Allow::Users),
            "anyone" => Some(Allow::Anyone),
            _ => None,
        }
    }

    /// One line for each function that a switch to `new` opens or closes.
    pub(crate) fn openings(&self, new: &Self) -> Vec<String> {
        let mut lines = Vec::new();
        for (kind, noun) in [(Kind::Command, "command"), (Kind::Query, "query")] {
            let removed = self.names(kind).filter(|it| !new.has(kind, it));
            for name in new.names(kind).chain(removed) {
                let (verb, whom) = match (self.allow(kind, name), new.allow(kind, name)) {
                    (None, Some(Allow::Users)) => ("opens", "end users"),
                    (None | Some(Allow::Users), Some(Allow::Anyone)) => {
                        ("opens", "anyone, without a login")
                    }
                    (Some(Allow::Anyone), Some(Allow::Users)) => ("closes", "visitors"),
                    (Some(Allow::Anyone), None) => ("closes", "end users and visitors"),
                    (Some(Allow::Users), None) => ("closes", "end users"),
                    _ => continue,
                };
                lines.push(format!("{verb} the {noun} {name} to {whom}"));
            }
        }
        lines
    }
}

/// Adds the JSON object `claims` to a result of [`message`](crate::message).
pub fn with_claims(mut message: Vec<u8>, claims: &str) -> Vec<u8> {
    message.pop();
    message.extend_from_slice(format!(",\"{CLAIMS}\":{claims}}}").as_bytes());
    message
}

/// The text and the data of a refusal's message, if it has data.
pub fn refusal_data(message: &str) -> Option<(&str, Value)> {
    let (text, json) = message.rsplit_once('\u{1e}')?;
    Some((text, serde_json::from_str(json).ok()?))
}

/// A caller that a service sees under the same name, but that needs no `allow` and no claims.
pub(crate) fn as_plain_user(caller: &str) -> Option<&str> {
    let name = caller.strip_prefix(END_USER).unwrap_or(caller);
    (!caller.starts_with(VISITOR)).then_some(name)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn schema(commands: Value) -> Schema {
        let json = json!({ "commands": commands, "outboxes": { "mail": {} } });
        Schema::parse(Some(json.to_string().as_bytes())).unwrap()
    }

    #[test]
    fn a_plan_lists_what_a_switch_opens_and_closes() {
        let (users, anyone) = (json!({ "allow": "users" }), json!({ "allow": "anyone" }));
        let old = schema(json!({ "a": {}, "b": anyone, "gone": users, "same": users }));
        let new = schema(json!({
            "a": anyone, "b": users, "same": users, "mail_take": anyone, "odd": { "allow": "all" },
        }));
        let expected = [
            "opens the command a to anyone, without a login",
            "closes the command b to visitors",
            "closes the command gone to end users",
        ];
        assert_eq!(old.openings(&new), expected);
    }

    #[test]
    fn claims_follow_the_arguments() {
        let message = with_claims(crate::message("post", b"").unwrap(), "{}");
        assert_eq!(message, br#"{"post":{},"$claims":{}}"#);
    }
}
