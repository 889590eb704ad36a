//! The sender of a request, and whether its credentials are still valid.

use std::fmt;
use std::sync::Arc;

use rkv_auth::Auth;
use rkv_net::tls::Shown;
use rkv_raft::ClientCommand;
use rkv_types::clock;

use super::Outsider;
use super::outsider::Basis;

/// Who sends a request.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) enum Caller {
    /// The request has no credentials.
    #[default]
    Nobody,
    /// The request has credentials that are invalid or have expired.
    Unknown,
    /// The request has a JWT that is not valid, for this reason.
    BadToken(&'static str),
    /// A user.
    User(Arc<str>, Proof),
    /// An end user or a visitor. It is no user, so [`Self::user`] and all that builds on it refuse it.
    Outsider(Arc<Outsider>),
}

/// How a caller authenticated. Every check of rights validates this again, because the node may have been behind when
/// it identified the caller.
#[derive(Clone, PartialEq, Eq)]
pub(crate) enum Proof {
    /// A certificate from an external authority, or a request forwarded by a node that has identified the user.
    Vouched,
    /// A certificate that the cluster has issued for this generation of the user.
    Certificate(u64),
    /// The password with this hash, or a login token obtained with it. Tracking the password instead of the token lets
    /// a stream outlive the login's five minutes.
    Password(Arc<str>),
    /// The named token with this digest.
    Token(Arc<str>),
}

// Omits the hashes.
impl fmt::Debug for Proof {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Vouched => "Vouched",
            Self::Certificate(_) => "Certificate",
            Self::Password(_) => "Password",
            Self::Token(_) => "Token",
        })
    }
}

/// Why a request was not authorized. The messages are etcd's.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Refused {
    #[error("user name is empty")]
    Nobody,
    #[error("invalid auth token")]
    Unknown,
    /// A JWT is not valid, for this reason.
    #[error("invalid auth token")]
    Token(&'static str),
    #[error("permission denied")]
    Denied,
    /// The request is not for a function that allows this end user.
    #[error("permission denied")]
    Closed,
    #[error("the certificate was revoked")]
    Revoked,
    /// This node's rights deny the request, but they may be outdated and the node cannot catch up.
    #[error(
        "this node cannot check the request: its copy of the access rights may be outdated, and it cannot catch up with the cluster"
    )]
    Behind,
}

impl Caller {
    /// The user of a token, if the token is valid at `now_ms`.
    pub(super) fn of_token(auth: &Auth, digest: &str, now_ms: u64) -> Option<Self> {
        let user = auth.user_of(digest, now_ms)?;
        let proof = match auth.tokens.get(digest)?.name.is_empty() {
            true => Proof::Password(auth.password_of(user)?.into()),
            false => Proof::Token(digest.into()),
        };
        Some(Self::User(user.into(), proof))
    }

    /// The user named in a certificate. The user may not exist.
    pub(super) fn of_certificate(shown: &Shown) -> Self {
        let proof = shown.generation.map_or(Proof::Vouched, Proof::Certificate);
        Self::User(Arc::clone(&shown.user), proof)
    }

    /// The name of the user, even if its credentials are no longer valid.
    pub(crate) fn name(&self) -> Option<&str> {
        match self {
            Self::User(name, _) => Some(name),
            Self::Nobody | Self::Unknown | Self::BadToken(_) | Self::Outsider(_) => None,
        }
    }

    /// The name of the user. Fails if the credentials are no longer valid under `auth`.
    pub(crate) fn user(&self, auth: &Auth) -> Result<&str, Refused> {
        let (name, proof) = match self {
            Self::Nobody => return Err(Refused::Nobody),
            Self::Unknown => return Err(Refused::Unknown),
            Self::BadToken(reason) => return Err(Refused::Token(reason)),
            Self::Outsider(outsider) => return Err(outsider.closed()),
            Self::User(name, proof) => (&**name, proof),
        };
        let holds = match proof {
            Proof::Certificate(generation) if auth.has_revoked(name, *generation) => {
                return Err(Refused::Revoked);
            }
            Proof::Vouched | Proof::Certificate(_) => true,
            Proof::Password(hash) => auth.password_of(name) == Some(hash),
            Proof::Token(digest) => auth.user_of(digest, clock::now_ms()).is_some(),
        };
        holds.then_some(name).ok_or(Refused::Unknown)
    }

    /// Records the caller in a command, with the auth revision at which its rights were checked.
    pub(crate) fn sign(&self, mut command: ClientCommand, auth_revision: u64) -> ClientCommand {
        command.auth_revision = auth_revision;
        if let Some(outsider) = self.outsider() {
            if let Basis::Backend { backend, .. } = &outsider.basis {
                command = backend.sign(command, auth_revision);
            }
            command.caller = Some(outsider.id().to_owned());
            // Only a service checks `allow` again.
            command.protocol = Some(rkv_schema::PROTOCOL.to_owned());
        }
        if let Self::User(name, proof) = self {
            command.caller = Some(name.to_string());
            if let Proof::Token(digest) = proof {
                command.token = Some(digest.to_string());
            }
        }
        command
    }
}
