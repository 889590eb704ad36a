use std::fmt;

use axum::http::HeaderMap;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;

/// The headers that can carry a token: for etcd's gRPC clients, for its gateway, and for all other clients.
const TOKENS: [&str; 3] = ["token", "grpc-metadata-token", "authorization"];

/// Removes the credentials from a request whose caller has been identified.
pub(crate) fn remove_from(headers: &mut HeaderMap) {
    for name in TOKENS {
        headers.remove(name);
    }
}

/// The credentials in a request's headers.
#[derive(Clone, PartialEq, Eq)]
pub(crate) enum Credentials {
    Token(String),
    Password { user: String, password: String },
}

impl Credentials {
    /// Parses the credentials, if there are any. Malformed credentials become an empty token, which matches no user.
    pub(crate) fn of(headers: &HeaderMap) -> Option<Self> {
        let value = TOKENS.iter().find_map(|name| headers.get(*name))?;
        let value = value.to_str().unwrap_or_default().trim();
        let (scheme, rest) = value.split_once(' ').unwrap_or(("", value));
        if scheme.eq_ignore_ascii_case("basic") {
            return Some(password(rest.trim()).unwrap_or(Self::Token(String::new())));
        }
        let is_bearer = scheme.eq_ignore_ascii_case("bearer");
        let token = if is_bearer { rest.trim() } else { value };
        Some(Self::Token(token.to_owned()))
    }
}

fn password(encoded: &str) -> Option<Credentials> {
    let decoded = BASE64_STANDARD.decode(encoded).ok()?;
    let text = String::from_utf8(decoded).ok()?;
    let (user, password) = text.split_once(':')?;
    Some(Credentials::Password {
        user: user.to_owned(),
        password: password.to_owned(),
    })
}

// Omits the secrets.
impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Token(_) => f.write_str("Token"),
            Self::Password { user, .. } => write!(f, "Password({user})"),
        }
    }
}

#[cfg(test)]
mod tests {
    use axum::http::{HeaderName, HeaderValue};

    use super::*;

    fn of(name: &'static str, value: &'static str) -> Option<Credentials> {
        let header = (
            HeaderName::from_static(name),
            HeaderValue::from_static(value),
        );
        Credentials::of(&HeaderMap::from_iter([header]))
    }

    #[test]
    fn tokens_parse_with_or_without_bearer_and_passwords_parse_from_basic_auth() {
        let token = || Some(Credentials::Token("abc.7".to_owned()));
        for (name, value) in [
            ("token", "abc.7"),
            ("grpc-metadata-token", "Bearer abc.7"),
            ("authorization", "abc.7"),
            ("authorization", "bearer  abc.7"),
        ] {
            assert_eq!(of(name, value), token(), "{name}: {value}");
        }
        let password = Credentials::Password {
            user: "alice".to_owned(),
            password: "a:b".to_owned(),
        };
        assert_eq!(of("authorization", "Basic YWxpY2U6YTpi"), Some(password));
        let nobody = Some(Credentials::Token(String::new()));
        assert_eq!(of("authorization", "Basic ###"), nobody);
        assert_eq!(of("accept", "x"), None);
    }

    #[test]
    fn the_debug_output_of_credentials_omits_the_password() {
        let shown = format!("{:?}", of("authorization", "Basic YWxpY2U6YTpi"));
        assert_eq!(shown, "Some(Password(alice))");
    }
}
