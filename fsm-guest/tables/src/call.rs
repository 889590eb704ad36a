//! Commands and queries as JSON: `{"name":{"argument":1}}`, or `"name"` for one without arguments. For an end user or a
//! visitor, the host adds a second member, `"$claims"`.

use std::borrow::Cow;
use std::fmt;

use serde::de::{self, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

use crate::definition::{Call, Definition, TableInfo};
use crate::end_users::{Allow, Allowed, NO_CLAIMS};
use crate::failure::MALFORMED;
use crate::text::{brief, list};
use crate::{Result, outbox, refuse};

const CLAIMS: &str = "$claims";

struct Message<'a> {
    name: Cow<'a, str>,
    arguments: &'a str,
    claims: Option<&'a str>,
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
        Ok(Message {
            name,
            arguments,
            claims: None,
        })
    }

    fn visit_map<M: MapAccess<'a>>(self, mut map: M) -> Result<Message<'a>, M::Error> {
        let first = map.next_entry::<Cow<'_, str>, &RawValue>()?;
        let claims = match map.next_entry::<Cow<'_, str>, &RawValue>()? {
            Some((name, claims)) if name == CLAIMS => Some(claims.get()),
            Some(_) => return Err(de::Error::invalid_value(de::Unexpected::Map, &self)),
            None => None,
        };
        match (first, map.next_key::<de::IgnoredAny>()?) {
            (Some((name, arguments)), None) => {
                let arguments = Some(arguments.get()).filter(|it| *it != "null");
                let arguments = arguments.unwrap_or("{}");
                Ok(Message {
                    name,
                    arguments,
                    claims,
                })
            }
            _ => Err(de::Error::invalid_value(de::Unexpected::Map, &self)),
        }
    }
}

/// A command or query.
pub(crate) enum Function<Own: 'static, OfOutbox: 'static> {
    /// The author has written it.
    Own(&'static Own),
    OfOutbox(&'static OfOutbox, &'static TableInfo),
}

/// Finds the function that a message names, and returns it with its arguments and the claims. `what` is `command` or `query`.
///
/// The host has checked `needed` too, but perhaps against an earlier version of the service.
pub(crate) fn find<'a, Own, OfOutbox>(
    definition: &Definition,
    (own, of_outbox): (&'static [Call<Own>], &'static [Call<OfOutbox>]),
    (needed, allowed): (Option<Allow>, Allowed),
    what: &str,
    message: &'a [u8],
) -> Result<(Function<Own, OfOutbox>, &'a str, &'a str)> {
    let generated = || outbox::calls::of(definition, of_outbox);
    let reason = match serde_json::from_slice::<Message<'_>>(message) {
        Ok(Message {
            claims: Some(_), ..
        }) if needed.is_none() => format!("not a {what}: only rkv adds `{CLAIMS}`"),
        Ok(Message {
            name,
            arguments,
            claims,
        }) => {
            needed.map_or(Ok(()), |it| it.expect(allowed, &name))?;
            let claims = claims.unwrap_or(NO_CLAIMS);
            if let Some(call) = own.iter().find(|call| call.name == name) {
                return Ok((Function::Own(&call.run), arguments, claims));
            }
            if let Some((_, table, call)) = generated().find(|it| it.0 == name) {
                return Ok((Function::OfOutbox(&call.run, table), arguments, claims));
            }
            format!("there is no {what} `{}`", brief(&name))
        }
        Err(error) => format!("not a {what}: {}", brief(&error.to_string())),
    };
    let generated: Vec<String> = generated().map(|it| it.0).collect();
    let names = list(
        own.iter()
            .map(|call| call.name)
            .chain(generated.iter().map(String::as_str)),
    );
    refuse(MALFORMED, format!("{reason}. There are: {names}"))
}
