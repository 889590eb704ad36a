//! What a service opens to end users and visitors, and how their calls reach its module.

pub use rkv_types::outsiders::{END_USER, VISITOR};
use serde_json::{Map, Value};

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
    /// Whether a function is one of those that an outbox adds to its service.
    pub fn is_of_outbox(&self, name: &str) -> bool {
        name.rsplit_once('_').is_some_and(|(table, verb)| {
            OUTBOX_VERBS.contains(&verb) && self.outboxes.contains_key(table)
        })
    }

    /// Whom a function allows. `None` if it is closed or unknown, or has a value that this build does not know.
    pub fn allow(&self, kind: Kind, name: &str) -> Option<Allow> {
        match self.functions(kind).get(name)?.allow.as_deref()? {
            _ if self.is_of_outbox(name) => None,
            "users" => Some(Allow::Users),
            "anyone" => Some(Allow::Anyone),
            _ => None,
        }
    }

    /// One line for each function that a switch to `new` opens or closes.
    pub(crate) fn openings(&self, new: &Self) -> Vec<String> {
        let mut lines = Vec::new();
        for (kind, noun) in [(Kind::Command, "command"), (Kind::Query, "query")] {
            let removed = self.names(kind).filter(|name| !new.has(kind, name));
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

    /// One line for each argument of an open function that makes `new` refuse the calls of the present pages.
    pub(crate) fn broken_calls(&self, new: &Self) -> Vec<String> {
        let mut lines = Vec::new();
        for (kind, noun) in [(Kind::Command, "command"), (Kind::Query, "query")] {
            let stays_open =
                |name: &&str| self.allow(kind, name).and(new.allow(kind, name)).is_some();
            for name in self.names(kind).filter(stays_open) {
                let [old, new] = [self, new].map(|schema| &schema.functions(kind)[name].arguments);
                for added in required(new).filter(|name| required(old).all(|old| old != *name)) {
                    lines.push(format!("the {noun} {name} now needs the argument {added}"));
                }
                for removed in declared(old).filter(|name| declared(new).all(|new| new != *name)) {
                    lines.push(format!(
                        "the {noun} {name} no longer takes the argument {removed}"
                    ));
                }
            }
        }
        lines
    }
}

fn required(arguments: &Map<String, Value>) -> impl Iterator<Item = &str> {
    let listed = arguments.get("required").and_then(Value::as_array);
    listed.into_iter().flatten().filter_map(Value::as_str)
}

fn declared(arguments: &Map<String, Value>) -> impl Iterator<Item = &String> {
    let members = arguments.get("properties").and_then(Value::as_object);
    members.into_iter().flat_map(Map::keys)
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
    fn a_schema_diff_lists_functions_that_end_users_gain_or_lose_access_to() {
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
    fn adding_a_required_argument_or_removing_one_is_breaking_for_end_user_functions() {
        let function = |allow: Option<&str>, names: [&str; 2], required: &[&str]| {
            let properties = json!({ names[0]: {}, names[1]: {} });
            json!({ "allow": allow, "arguments": { "properties": properties, "required": required } })
        };
        let version = |names, required| {
            let [open, closed] =
                [Some("users"), None].map(|allow| function(allow, names, required));
            schema(json!({ "open": open, "closed": closed }))
        };
        let old = version(["text", "tag"], &["text"]);
        assert!(old.broken_calls(&version(["text", "tag"], &[])).is_empty());
        let expected = [
            "the command open now needs the argument list",
            "the command open no longer takes the argument tag",
        ];
        assert_eq!(
            old.broken_calls(&version(["text", "list"], &["text", "list"])),
            expected
        );
    }

    #[test]
    fn claims_are_appended_to_the_message_after_the_arguments() {
        let message = with_claims(crate::message("post", b"").unwrap(), "{}");
        assert_eq!(message, br#"{"post":{},"$claims":{}}"#);
    }
}
