//! What opens a machine to end users: issuers of tokens, allowed origins, and the right to act for end users.

use prost::Message;

use crate::error::AuthError;
use crate::state::Auth;

/// The prefix of the end users for whom root acts, and the default of the right `act`.
pub const DEFAULT_PREFIX: &str = "user";

const MAX_ISSUERS: usize = 100;

/// The only origins with a wildcard.
const ANY_PORT: [&str; 2] = ["http://localhost:*", "http://127.0.0.1:*"];

/// A login provider whose tokens identify end users. Its name is the prefix of their names.
#[derive(Clone, PartialEq, Eq, Hash, Message)]
pub struct Issuer {
    /// The `iss` of its tokens.
    #[prost(string, tag = "1")]
    pub url: String,
    /// The `aud` or `azp` of its tokens. Empty if its tokens have no `aud`.
    #[prost(string, tag = "2")]
    pub audience: String,
    /// The machines that its end users may call.
    #[prost(string, repeated, tag = "3")]
    pub machines: Vec<String>,
    /// The claims that a module sees.
    #[prost(string, repeated, tag = "4")]
    pub claims: Vec<String>,
    /// Whether the nodes fetch the keys, and refresh them.
    #[prost(bool, tag = "5")]
    pub is_discovered: bool,
    /// The keys that sign its tokens.
    #[prost(message, repeated, tag = "6")]
    pub keys: Vec<PublicKey>,
    /// The auth revision at which it was added. Tells it from an earlier issuer of the same name.
    #[prost(uint64, tag = "7")]
    pub since: u64,
    /// Further values like `audience`.
    #[prost(string, repeated, tag = "8")]
    pub other_audiences: Vec<String>,
    /// The URL of its JWK set, if the nodes fetch the keys without OIDC discovery.
    #[prost(string, optional, tag = "9")]
    pub keys_url: Option<String>,
    /// The claim that identifies an end user, if that is not `sub`.
    #[prost(string, optional, tag = "10")]
    pub subject_claim: Option<String>,
}

impl Issuer {
    /// The values of `aud` or `azp` that it accepts. Without any, it accepts only tokens that have no `aud`.
    pub fn audiences(&self) -> impl Iterator<Item = &str> {
        let all = [&self.audience].into_iter().chain(&self.other_audiences);
        all.map(String::as_str).filter(|name| !name.is_empty())
    }

    /// The claim that identifies an end user.
    pub fn identifying_claim(&self) -> &str {
        self.subject_claim.as_deref().unwrap_or("sub")
    }

    fn shares_audience(&self, other: &Self) -> bool {
        let is_shared = |own: &str| other.audiences().any(|audience| audience == own);
        self.audience == other.audience || self.audiences().any(is_shared)
    }
}

/// A public key of an issuer, with the values of its JWK.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Message)]
pub struct PublicKey {
    /// `kid`, or empty.
    #[prost(string, tag = "1")]
    pub id: String,
    /// The `alg` of the key. It is RS256 for an RSA key that names none.
    #[prost(string, tag = "2")]
    pub algorithm: String,
    /// `n` and `e` for RSA, `x` and `y` for ECDSA, and `x` for EdDSA.
    #[prost(bytes = "vec", repeated, tag = "3")]
    pub parts: Vec<Vec<u8>>,
}

/// An issuer with its name.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct NamedIssuer {
    /// The name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// The issuer.
    #[prost(message, required, tag = "2")]
    pub issuer: Issuer,
}

/// The present keys of an issuer.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct IssuerKeys {
    /// The name of the issuer.
    #[prost(string, tag = "1")]
    pub name: String,
    /// See [`Issuer::since`].
    #[prost(uint64, tag = "2")]
    pub since: u64,
    /// The keys.
    #[prost(message, repeated, tag = "3")]
    pub keys: Vec<PublicKey>,
}

/// The origins whose pages may call the open functions of a machine.
#[derive(Clone, PartialEq, Eq, Hash, Message)]
pub struct Origins {
    /// The machine.
    #[prost(string, tag = "1")]
    pub machine: String,
    /// The origins. See [`is_origin`].
    #[prost(string, repeated, tag = "2")]
    pub origins: Vec<String>,
}

/// The right of a role to act for the end users of a machine.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Acting {
    /// The role.
    #[prost(string, tag = "1")]
    pub role: String,
    /// The machine.
    #[prost(string, tag = "2")]
    pub machine: String,
    /// The prefix of the names of the end users. Ignored when the right is revoked.
    #[prost(string, tag = "3")]
    pub prefix: String,
}

/// Whether this can be the name of an issuer, or the prefix of the right `act`.
pub fn is_prefix(text: &str) -> bool {
    let is_part = |byte: u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_' | b'-');
    (1..=64).contains(&text.len()) && text.bytes().all(is_part)
}

/// Whether this is an origin as a browser or the web view of an app sends it, or a loopback origin with the port `*`.
pub fn is_origin(text: &str) -> bool {
    let Some((scheme, host)) = text.split_once("://") else {
        return false;
    };
    let consists_of = |text: &str, signs: &[u8]| {
        let is_part = |byte: u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9') || signs.contains(&byte);
        (1..=260).contains(&text.len()) && text.bytes().all(is_part)
    };
    let has_default_port = match scheme {
        "https" => host.ends_with(":443"),
        "http" => host.ends_with(":80"),
        _ => false,
    };
    let is_exact = consists_of(scheme, b"+-.") && consists_of(host, b".-_:[]") && !has_default_port;
    is_exact || ANY_PORT.contains(&text)
}

fn covers(allowed: &str, origin: &str) -> bool {
    let Some(start) = allowed.strip_suffix('*') else {
        return allowed == origin;
    };
    let is_port = |port: &str| port.bytes().all(|byte| byte.is_ascii_digit()) && !port.is_empty();
    origin.strip_prefix(start).is_some_and(is_port) || start.strip_suffix(':') == Some(origin)
}

fn has_prefix(user: &str, prefix: &str) -> bool {
    user.split_once(':')
        .is_some_and(|(start, _)| start == prefix)
}

impl Auth {
    /// Whether pages of `origin` may call the open functions of a machine. Never while authentication is off, because
    /// everything is open then.
    pub fn allows_origin(&self, machine: &str, origin: &str) -> bool {
        let mut allowed = self.origins_of(machine).iter();
        self.enabled && allowed.any(|pattern| covers(pattern, origin))
    }

    /// The allowed origins of a machine.
    pub fn origins_of(&self, machine: &str) -> &[String] {
        self.origins.get(machine).map_or(&[], |set| &set.origins)
    }

    /// The different prefixes with which a user may act for the end users of a machine, sorted.
    pub fn prefixes_of(&self, user: &str, machine: &str) -> Vec<&str> {
        let granted = self
            .roles_of(user)
            .filter_map(|role| role.acts.get(machine));
        let mut prefixes: Vec<&str> = granted.map(String::as_str).collect();
        prefixes.sort_unstable();
        prefixes.dedup();
        if prefixes.is_empty() && self.is_root(user) {
            prefixes.push(DEFAULT_PREFIX);
        }
        prefixes
    }

    /// Whether a module would take a user of this name for an end user.
    pub(crate) fn is_name_of_end_user(&self, user: &str) -> bool {
        let granted = self.roles.values().flat_map(|role| role.acts.values());
        let mut prefixes = self.issuers.keys().chain(granted);
        prefixes.any(|prefix| has_prefix(user, prefix))
    }

    fn expect_free(&self, prefix: &str) -> Result<(), AuthError> {
        if self.users.keys().any(|user| has_prefix(user, prefix)) {
            return Err(AuthError::PrefixOfUser);
        }
        Ok(())
    }

    pub(crate) fn add_issuer(&mut self, new: NamedIssuer) -> Result<(), AuthError> {
        let NamedIssuer { name, mut issuer } = new;
        if !self.enabled {
            return Err(AuthError::EndUsersNeedAuth);
        }
        self.expect_free(&name)?;
        // With another provider or another claim under the same name, people would inherit the rows of other end users.
        let conflicts = |(known, other): (&String, &Issuer)| {
            if *known == name {
                other.url != issuer.url || other.subject_claim != issuer.subject_claim
            } else {
                other.url == issuer.url && other.shares_audience(&issuer)
            }
        };
        if self.issuers.iter().any(conflicts) {
            return Err(AuthError::IssuerExists);
        }
        if self.issuers.len() >= MAX_ISSUERS && !self.issuers.contains_key(&name) {
            return Err(AuthError::TooManyIssuers);
        }
        issuer.since = self.revision();
        self.retired_issuers.remove(&name);
        self.issuers.insert(name, issuer);
        Ok(())
    }

    pub(crate) fn set_keys(&mut self, new: IssuerKeys) -> Result<(), AuthError> {
        let issuer = self.issuers.get_mut(&new.name);
        let issuer = issuer.filter(|known| known.since == new.since);
        issuer.ok_or(AuthError::UnknownIssuer)?.keys = new.keys;
        Ok(())
    }

    pub(crate) fn set_origins(&mut self, new: Origins) -> Result<(), AuthError> {
        if new.origins.is_empty() {
            self.origins.remove(&new.machine);
        } else if self.enabled {
            self.origins.insert(new.machine.clone(), new);
        } else {
            return Err(AuthError::EndUsersNeedAuth);
        }
        Ok(())
    }

    pub(crate) fn allow_acting(&mut self, new: Acting) -> Result<(), AuthError> {
        self.expect_free(&new.prefix)?;
        let role = self.roles.get_mut(&new.role);
        let acts = &mut role.ok_or(AuthError::UnknownRole)?.acts;
        if acts.get(&new.machine).is_some_and(|old| *old != new.prefix) {
            return Err(AuthError::OtherPrefix);
        }
        acts.insert(new.machine, new.prefix);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Kind, NewUser};

    fn enabled() -> Auth {
        Auth {
            enabled: true,
            ..Auth::default()
        }
    }

    fn issuer(name: &str, url: &str) -> Kind {
        let issuer = Issuer {
            url: url.to_owned(),
            ..Issuer::default()
        };
        let name = name.to_owned();
        Kind::AddIssuer(NamedIssuer { name, issuer })
    }

    fn user(name: &str) -> Kind {
        Kind::AddUser(NewUser::new(name.to_owned(), None))
    }

    fn acting(prefix: &str) -> Kind {
        Kind::AllowActing(Acting {
            role: "backend".to_owned(),
            machine: "notes".to_owned(),
            prefix: prefix.to_owned(),
        })
    }

    #[test]
    fn an_end_user_prefix_that_collides_with_a_user_name_or_another_prefix_is_refused() {
        let mut auth = enabled();
        auth.apply(Kind::AddRole("backend".to_owned())).unwrap();
        auth.apply(user("old:1")).unwrap();
        assert_eq!(auth.apply(issuer("old", "a")), Err(AuthError::PrefixOfUser));
        assert_eq!(auth.apply(acting("old")), Err(AuthError::PrefixOfUser));
        auth.apply(issuer("app", "a")).unwrap();
        auth.apply(acting("shop")).unwrap();
        assert_eq!(auth.apply(acting("app")), Err(AuthError::OtherPrefix));
        for name in ["app:1", "shop:1"] {
            assert_eq!(auth.apply(user(name)), Err(AuthError::NameOfEndUser));
        }
        auth.apply(user("apple:1")).unwrap();
    }

    #[test]
    fn adding_a_token_issuer_is_refused_if_auth_is_off_or_it_conflicts_with_an_existing_one() {
        let refused = Auth::default().apply(issuer("app", "a"));
        assert_eq!(refused, Err(AuthError::EndUsersNeedAuth));
        let mut auth = enabled();
        auth.apply(issuer("app", "a")).unwrap();
        auth.apply(issuer("app", "a")).unwrap();
        assert_eq!(auth.apply(issuer("app", "b")), Err(AuthError::IssuerExists));
        assert_eq!(auth.apply(issuer("two", "a")), Err(AuthError::IssuerExists));
    }

    #[test]
    fn a_token_issuer_cannot_take_another_issuers_audience_or_change_its_subject_claim() {
        let mut auth = enabled();
        let mut add = |name: &str, audiences: [&str; 2], claim: Option<&str>| {
            let issuer = Issuer {
                audience: audiences[0].to_owned(),
                other_audiences: vec![audiences[1].to_owned()],
                subject_claim: claim.map(str::to_owned),
                ..Issuer::default()
            };
            let name = name.to_owned();
            auth.apply(Kind::AddIssuer(NamedIssuer { name, issuer }))
                .is_ok()
        };
        assert!(add("app", ["web", "phone"], None));
        assert!(!add("two", ["desk", "phone"], None));
        assert!(add("two", ["desk", "watch"], None));
        assert!(add("app", ["phone", "car"], None));
        assert!(!add("app", ["phone", "car"], Some("oid")));
    }

    #[test]
    fn updating_the_public_keys_of_a_token_issuer_does_not_change_the_auth_revision() {
        let mut auth = enabled();
        auth.apply(issuer("app", "a")).unwrap();
        let keys = Kind::SetKeys(IssuerKeys {
            name: "app".to_owned(),
            since: auth.issuers["app"].since,
            keys: vec![PublicKey::default()],
        });
        let revision = auth.revision();
        auth.apply(keys.clone()).unwrap();
        assert_eq!(auth.issuers["app"].keys.len(), 1);
        assert_eq!(auth.revision(), revision);
        auth.apply(Kind::RemoveIssuer("app".to_owned())).unwrap();
        auth.apply(issuer("app", "b")).unwrap();
        assert_eq!(auth.apply(keys), Err(AuthError::UnknownIssuer));
    }

    #[test]
    fn allowed_origins_match_exactly_except_for_a_port_wildcard_on_loopback() {
        for wrong in [
            "*",
            "null",
            "https://*.a.example",
            "https://a.example:*",
            "https://a.example/",
            "https://a.example:443",
            "file://",
            "://localhost",
            "tauri://localhost:*",
        ] {
            assert!(!is_origin(wrong), "{wrong}");
        }
        let origins = [
            "https://a.example",
            "http://localhost:*",
            "capacitor://localhost",
        ];
        assert!(origins.into_iter().all(is_origin));
        let mut auth = enabled();
        let set = Kind::SetOrigins(Origins {
            machine: "notes".to_owned(),
            origins: origins.map(str::to_owned).into(),
        });
        auth.apply(set).unwrap();
        for (origin, is_allowed) in [
            ("https://a.example", true),
            ("http://localhost:5173", true),
            ("http://localhost", true),
            ("capacitor://localhost", true),
            ("tauri://localhost", false),
            ("http://a.example", false),
            ("https://a.example:8443", false),
            ("http://localhost:1.b.example", false),
            ("http://localhost.b.example", false),
        ] {
            assert_eq!(auth.allows_origin("notes", origin), is_allowed, "{origin}");
            assert!(!auth.allows_origin("other", origin));
        }
        auth.enabled = false;
        assert!(!auth.allows_origin("notes", "https://a.example"));
    }
}
