//! Extracts the options of a write from the request headers.

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderName, header};

use super::Api;
use crate::request::{Headers, Problem, client_command};
use rkv_raft::{ClientCommand, ProposeError};

const IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static("idempotency-key");
const PREFER: HeaderName = HeaderName::from_static("prefer");

/// The longest idempotency key in bytes.
const MAX_KEY_BYTES: usize = 255;

/// The options of a command, without its payload yet. A follower forwards the command to the leader.
pub(crate) struct Forwarded(pub(crate) ClientCommand);

/// Like [`Forwarded`], for a change of users, roles, tokens, issuers or origins. `If-Match` names the revision of `GET /auth`.
pub(crate) struct AccessChange(pub(crate) ClientCommand);

/// Like [`Forwarded`], but a follower redirects the client unless it asks for forwarding.
pub(crate) struct Redirected {
    command: ClientCommand,
    must_lead: bool,
}

impl Redirected {
    /// Fails on a follower that should redirect the client. Call this after reading the body, because some clients
    /// cannot handle an earlier response.
    pub(crate) fn command(self, api: &Api) -> Result<ClientCommand, ProposeError> {
        if self.must_lead {
            api.consensus.node.expect_leader()?;
        }
        Ok(self.command)
    }
}

impl<S: Sync> FromRequestParts<S> for Redirected {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Problem> {
        Ok(Self {
            command: options(parts)?,
            must_lead: !wants_forwarding(&parts.headers),
        })
    }
}

impl<S: Sync> FromRequestParts<S> for Forwarded {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Problem> {
        options(parts).map(Self)
    }
}

impl<S: Sync> FromRequestParts<S> for AccessChange {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Problem> {
        let mut command = options(parts)?;
        if let Some(tag) = parts.headers.find(&header::IF_MATCH) {
            let revision = tag.to_str().unwrap_or_default().trim_matches('"').parse();
            let revision = revision.map_err(|_| {
                Problem::bad_request("If-Match must be the revision of GET /auth, such as \"7\"")
            })?;
            command.change = Some(Box::new(rkv_auth::Change {
                kind: None,
                if_revision: Some(revision),
            }));
        }
        Ok(Self(command))
    }
}

fn options(parts: &Parts) -> Result<ClientCommand, Problem> {
    Ok(ClientCommand {
        idempotency_key: idempotency_key(&parts.headers)?,
        ..client_command(&parts.extensions)
    })
}

/// The `Idempotency-Key` header, which may be quoted as a structured field.
fn idempotency_key(headers: &HeaderMap) -> Result<Option<String>, Problem> {
    let Some(value) = headers.find(&IDEMPOTENCY_KEY) else {
        return Ok(None);
    };
    let text = value.to_str().unwrap_or_default().trim_matches('"');
    checked_key(text.to_owned()).map(Some)
}

/// Fails unless a header could carry the idempotency key. Other characters mark the keys that a node derives.
pub(crate) fn checked_key(key: String) -> Result<String, Problem> {
    let is_printable = |byte: u8| byte == b'\t' || (b' '..=b'~').contains(&byte);
    if (1..=MAX_KEY_BYTES).contains(&key.len()) && key.bytes().all(is_printable) {
        return Ok(key);
    }
    Err(Problem::bad_request(format!(
        "an Idempotency-Key has 1 to {MAX_KEY_BYTES} characters of ASCII"
    )))
}

/// Whether a follower should forward a write instead of redirecting the client. Clients drop credentials
/// when they follow a redirect to another host.
fn wants_forwarding(headers: &HeaderMap) -> bool {
    headers.has(&header::AUTHORIZATION) || preference(headers, "forward").is_some()
}

/// The value of the first preference with this name; empty if it has none. The value may be quoted, and parameters
/// may follow it (RFC 7240).
pub(crate) fn preference<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    let values = headers.iter().filter(|(known, _)| **known == PREFER);
    let values = values.filter_map(|(_, value)| value.to_str().ok());
    let mut preferences = values.flat_map(|value| value.split(','));
    preferences.find_map(|preference| {
        let preference = preference.split(';').next().unwrap_or_default();
        let (found, value) = preference.split_once('=').unwrap_or((preference, ""));
        let is_named = found.trim().eq_ignore_ascii_case(name);
        is_named.then(|| value.trim().trim_matches('"'))
    })
}

#[cfg(test)]
mod tests {
    use axum::http::HeaderValue;

    use super::*;

    fn key(value: &str) -> Result<Option<String>, ()> {
        let value = HeaderValue::from_bytes(value.as_bytes()).unwrap();
        let headers = HeaderMap::from_iter([(IDEMPOTENCY_KEY, value)]);
        idempotency_key(&headers).map_err(drop)
    }

    #[test]
    fn an_idempotency_key_may_have_quotes() {
        assert_eq!(key("\"a-1\""), Ok(Some("a-1".to_owned())));
        assert_eq!(key("a-1"), Ok(Some("a-1".to_owned())));
        assert_eq!(key(""), Err(()));
        assert_eq!(key("é"), Err(()));
        assert_eq!(key(&"x".repeat(MAX_KEY_BYTES + 1)), Err(()));
        assert!(idempotency_key(&HeaderMap::new()).unwrap().is_none());
    }

    #[test]
    fn the_forward_and_wait_preferences_are_parsed_from_the_prefer_header() {
        let of = |value| HeaderMap::from_iter([(PREFER, HeaderValue::from_static(value))]);
        assert!(wants_forwarding(&of("wait=10, Forward")));
        assert!(wants_forwarding(&of("forward; x=1")));
        assert_eq!(preference(&of("a, Wait = \"10\" ;x=1"), "wait"), Some("10"));
        assert_eq!(preference(&of("waiting=10"), "wait"), None);
        assert!(!wants_forwarding(&of("wait=10")));
    }
}
