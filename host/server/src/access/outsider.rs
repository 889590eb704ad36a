//! End users and visitors: callers without a role, who reach only the functions that a service allows them.

use std::fmt;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;

use rkv_auth::{Auth, DEFAULT_PREFIX, PublicKey};
use rkv_schema::{END_USER, VISITOR};
use rkv_types::clock;

use super::{Caller, Needs, Refused, digest};

const MAX_SUBJECT_BYTES: usize = 255;

/// An end user or a visitor.
#[derive(PartialEq, Eq)]
pub(crate) struct Outsider {
    /// The caller that the log and the module get.
    id: String,
    /// A JSON object.
    claims: String,
    pub(super) basis: Basis,
}

/// Why an outsider is who it claims to be. Every check of rights validates this again.
#[derive(PartialEq, Eq)]
pub(super) enum Basis {
    Visitor,
    /// A token that `key` of this issuer has signed.
    Token {
        issuer: String,
        since: u64,
        key: PublicKey,
        expires_ms: u64,
    },
    /// A user with the right `act` on this machine.
    Backend {
        backend: Caller,
        machine: String,
        prefix: String,
    },
}

// Omits the claims.
impl fmt::Debug for Outsider {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Outsider({:?})", self.id)
    }
}

/// Whether this can follow the prefix in the name of an end user.
pub(super) fn is_subject(text: &str) -> bool {
    (1..=MAX_SUBJECT_BYTES).contains(&text.len()) && !text.contains(char::is_control)
}

impl Outsider {
    pub(super) fn end_user(prefix: &str, subject: &str, claims: String, basis: Basis) -> Self {
        let id = format!("{END_USER}{prefix}:{subject}");
        Self { id, claims, basis }
    }

    /// The caller of its commands. It differs for each end user, and for each address of a visitor.
    pub(crate) fn id(&self) -> &str {
        &self.id
    }

    /// `PREFIX:SUBJECT`. `None` for a visitor.
    pub(crate) fn name(&self) -> Option<&str> {
        self.id.strip_prefix(END_USER)
    }

    pub(crate) fn claims(&self) -> &str {
        &self.claims
    }

    /// When its token expires, in ms since 1970.
    pub(crate) fn expires_ms(&self) -> Option<u64> {
        match self.basis {
            Basis::Token { expires_ms, .. } => Some(expires_ms),
            Basis::Visitor | Basis::Backend { .. } => None,
        }
    }

    /// The refusal for all that is not open to it. It does not tell what exists.
    pub(crate) fn closed(&self) -> Refused {
        match self.basis {
            Basis::Visitor => Refused::Nobody,
            Basis::Token { .. } | Basis::Backend { .. } => Refused::Closed,
        }
    }

    /// Fails unless its credentials are still valid under `auth`, and are valid for `machine`.
    pub(super) fn expect_in(&self, auth: &Auth, machine: &str) -> Result<(), Refused> {
        let is_allowed = match &self.basis {
            Basis::Visitor => true,
            Basis::Token { issuer, .. } => {
                self.expect_token(auth)?;
                let issuer = auth.issuers.get(issuer);
                issuer.is_some_and(|issuer| issuer.machines.iter().any(|name| name == machine))
            }
            Basis::Backend {
                backend,
                machine: granted,
                prefix,
            } => granted == machine && prefixes(backend, auth, machine)? == [prefix.as_str()],
        };
        is_allowed.then_some(()).ok_or(self.closed())
    }

    /// Fails if its token has expired, or the token's key or issuer was removed.
    pub(super) fn expect_token(&self, auth: &Auth) -> Result<(), Refused> {
        let Basis::Token {
            issuer,
            since,
            key,
            expires_ms,
        } = &self.basis
        else {
            return Ok(());
        };
        if clock::now_ms() >= *expires_ms {
            return Err(Refused::Token("it has expired"));
        }
        let issuer = auth.issuers.get(issuer).filter(|_| auth.enabled);
        if issuer.is_some_and(|issuer| issuer.since == *since && issuer.keys.contains(key)) {
            return Ok(());
        }
        Err(Refused::Token(
            "its issuer or its key was removed or changed",
        ))
    }
}

/// The prefixes with which `backend` may act in a machine.
pub(super) fn prefixes<'a>(
    backend: &Caller,
    auth: &'a Auth,
    machine: &str,
) -> Result<Vec<&'a str>, Refused> {
    match backend.outsider() {
        Some(outsider) => Err(outsider.closed()),
        None if auth.enabled => Ok(auth.prefixes_of(backend.user(auth)?, machine)),
        None => Ok(vec![DEFAULT_PREFIX]),
    }
}

impl Caller {
    /// The visitor at this address. All addresses of an IPv6 /64 are one visitor.
    pub(crate) fn visitor(address: IpAddr) -> Self {
        let network = match address.to_canonical() {
            IpAddr::V6(ip) => Ipv6Addr::from_bits(ip.to_bits() >> 64 << 64).into(),
            whole => whole,
        };
        Self::Outsider(Arc::new(Outsider {
            id: format!("{VISITOR}{:.16}", digest(&network.to_string())),
            claims: "{}".to_owned(),
            basis: Basis::Visitor,
        }))
    }

    pub(crate) fn outsider(&self) -> Option<&Outsider> {
        match self {
            Self::Outsider(outsider) => Some(outsider),
            _ => None,
        }
    }

    /// Fails unless its credentials are still valid under `auth`. This checks no right to a function.
    pub(crate) fn expect_valid(&self, auth: &Auth) -> Result<(), Refused> {
        let Some(outsider) = self.outsider() else {
            return self.expect(auth, Needs::User);
        };
        match &outsider.basis {
            Basis::Backend { machine, .. } => outsider.expect_in(auth, machine),
            Basis::Visitor | Basis::Token { .. } => outsider.expect_token(auth),
        }
    }

    /// The caller that a module gets.
    pub(crate) fn id(&self) -> Option<&str> {
        self.outsider().map(Outsider::id).or(self.name())
    }

    /// Like [`Self::id`], but the same for all visitors, so that they share live queries.
    pub(crate) fn of_live_queries(&self) -> Option<&str> {
        match self.outsider() {
            Some(outsider) if outsider.name().is_none() => Some(VISITOR),
            _ => self.id(),
        }
    }

    /// Who pays for a request from `address`. A caller without valid credentials pays as the visitor there.
    pub(crate) fn or_visitor(&self, address: IpAddr) -> Self {
        match self.id() {
            Some(_) => self.clone(),
            None => Self::visitor(address),
        }
    }
}

#[cfg(test)]
mod tests {
    use rkv_auth::Right;
    use rkv_schema::Allow;

    use super::*;
    use crate::access::Part;

    fn visitor(address: &str) -> Caller {
        Caller::visitor(address.parse().unwrap())
    }

    #[test]
    fn ipv6_addresses_in_the_same_64_bit_prefix_count_as_one_visitor() {
        assert_eq!(visitor("fd00::1"), visitor("fd00::2:1"));
        assert_ne!(visitor("fd00::1"), visitor("fd00:0:0:1::1"));
        assert_eq!(visitor("::ffff:127.0.0.1"), visitor("127.0.0.1"));
        assert_ne!(visitor("127.0.0.2"), visitor("127.0.0.1"));
    }

    #[test]
    fn end_users_and_visitors_reach_only_allowed_functions_even_with_auth_disabled() {
        let basis = Basis::Backend {
            backend: Caller::Nobody,
            machine: "notes".to_owned(),
            prefix: DEFAULT_PREFIX.to_owned(),
        };
        let end_user = Outsider::end_user(DEFAULT_PREFIX, "42", "{}".to_owned(), basis);
        let (end_user, auth) = (Caller::Outsider(Arc::new(end_user)), Auth::default());
        let may = |caller: &Caller, machine: &str, part| {
            let machine = machine.parse().unwrap();
            caller.expect_to_call(&auth, &machine, false, part).is_ok()
        };
        for caller in [&end_user, &visitor("127.0.0.1")] {
            for needs in [
                Needs::Keys,
                Needs::User,
                Needs::Right(Right::Call),
                Needs::Root,
            ] {
                assert!(caller.expect(&auth, needs).is_err(), "{needs:?}");
            }
            assert!(caller.expect_keys(&auth, &[]).is_err());
            for part in [
                Part::All,
                Part::Function("post"),
                Part::Schema,
                Part::Operator,
            ] {
                assert!(!may(caller, "notes", part), "{part:?}");
            }
            assert!(may(caller, "notes", Part::Open(Allow::Anyone)));
        }
        assert!(may(&end_user, "notes", Part::Open(Allow::Users)));
        assert!(!may(&end_user, "other", Part::Open(Allow::Anyone)));
        assert!(!may(
            &visitor("127.0.0.1"),
            "notes",
            Part::Open(Allow::Users)
        ));
    }
}
