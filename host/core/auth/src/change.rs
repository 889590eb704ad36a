//! Changes to users, roles and tokens, in the form stored in the log.

use std::fmt;

use prost::{Message, Oneof};

use crate::authorities::{Authorities, Rotation};
use crate::end_users::{Acting, IssuerKeys, NamedIssuer, Origins};
use crate::state::{Permission, Right, Token};

/// A change of users, roles or tokens.
#[derive(Clone, PartialEq, Eq, Message)]
#[prost(skip_debug)]
pub struct Change {
    /// `None` if only a newer build knows this kind of change.
    #[prost(
        oneof = "Kind",
        tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 22, 23, 24, 25, 26, 27, 28, 29, 30"
    )]
    pub kind: Option<Kind>,
    /// From log version 13: the change is refused unless this is the [revision](crate::Auth::revision).
    #[prost(uint64, optional, tag = "100")]
    pub if_revision: Option<u64>,
}

/// The kinds of changes. Adding a variant requires a new log version.
#[derive(Clone, PartialEq, Eq, Oneof)]
#[prost(skip_debug)]
pub enum Kind {
    /// Turns authentication on, permanently if the value is `true`.
    #[prost(bool, tag = "1")]
    Enable(bool),
    /// Turns authentication off, and revokes all tokens.
    #[prost(bool, tag = "2")]
    Disable(bool),
    /// Adds a user.
    #[prost(message, tag = "3")]
    AddUser(NewUser),
    /// Deletes a user and revokes its tokens.
    #[prost(string, tag = "4")]
    DeleteUser(String),
    /// Sets or removes a password, and revokes the user's tokens.
    #[prost(message, tag = "5")]
    SetPassword(NewUser),
    /// Gives a role to a user.
    #[prost(message, tag = "6")]
    GrantRole(RoleOfUser),
    /// Revokes a role from a user.
    #[prost(message, tag = "7")]
    RevokeRole(RoleOfUser),
    /// Adds a role.
    #[prost(string, tag = "8")]
    AddRole(String),
    /// Deletes a role, and revokes it from all users.
    #[prost(string, tag = "9")]
    DeleteRole(String),
    /// Lets a role access a range of keys.
    #[prost(message, tag = "10")]
    Grant(RolePermission),
    /// Revokes a role's permission for exactly this range.
    #[prost(message, tag = "11")]
    Revoke(RolePermission),
    /// Gives a right to a role.
    #[prost(message, tag = "12")]
    Allow(RoleRight),
    /// Revokes a right from a role.
    #[prost(message, tag = "13")]
    Forbid(RoleRight),
    /// Adds a token.
    #[prost(message, tag = "14")]
    AddToken(NewToken),
    /// Revokes a token.
    #[prost(message, tag = "15")]
    EndToken(TokenOf),
    /// Sets the cluster's certificate authorities, unless it already has them.
    #[prost(message, tag = "16")]
    Found(Founding),
    /// Requires a certificate on all peer connections from now on.
    #[prost(bool, tag = "17")]
    RequireCertificates(bool),
    /// Adds an invitation, with whose secret one node can join.
    #[prost(message, tag = "18")]
    Invite(Invitation),
    /// Removes an invitation, identified by the sha256 of its secret.
    #[prost(string, tag = "19")]
    EndInvitation(String),
    /// Binds an invitation to the node that used it.
    #[prost(message, tag = "20")]
    ClaimInvitation(Claim),
    /// Advances the rotation of the authorities by one step.
    #[prost(message, tag = "21")]
    Rotate(Rotation),
    /// Revokes all certificates that the cluster has issued for a user.
    #[prost(message, tag = "22")]
    RevokeCertificates(Generation),
    /// Extends the lifetime of login tokens.
    #[prost(message, tag = "23")]
    Prolong(Prolongation),
    /// Adds an issuer, or replaces the settings of one with the same name and URL.
    #[prost(message, tag = "24")]
    AddIssuer(NamedIssuer),
    /// Removes an issuer, and so revokes all its tokens.
    #[prost(string, tag = "25")]
    RemoveIssuer(String),
    /// Replaces the keys of an issuer.
    #[prost(message, tag = "26")]
    SetKeys(IssuerKeys),
    /// Replaces the allowed origins of a machine.
    #[prost(message, tag = "27")]
    SetOrigins(Origins),
    /// Lets a role act for the end users of a machine.
    #[prost(message, tag = "28")]
    AllowActing(Acting),
    /// Revokes a role's right to act for the end users of a machine.
    #[prost(message, tag = "29")]
    ForbidActing(Acting),
    /// Like `RemoveIssuer`, but remembers whose end users have had the name.
    #[prost(string, tag = "30")]
    RetireIssuer(String),
}

/// A user with the hash of its password.
#[derive(Clone, PartialEq, Eq, Message)]
#[prost(skip_debug)]
pub struct NewUser {
    /// The name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// See [`User::password`](crate::User::password).
    #[prost(string, optional, tag = "2")]
    pub password: Option<String>,
    /// See [`User::generation`](crate::User::generation). Ignored when only the password changes.
    #[prost(fixed64, tag = "3")]
    pub generation: u64,
}

impl NewUser {
    /// A user with generation 0.
    pub fn new(name: String, password: Option<String>) -> Self {
        Self {
            name,
            password,
            generation: 0,
        }
    }
}

/// A new [`User::generation`](crate::User::generation).
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Generation {
    /// The user.
    #[prost(string, tag = "1")]
    pub user: String,
    /// The generation.
    #[prost(fixed64, tag = "2")]
    pub generation: u64,
}

/// Extends the lifetime of login tokens that were used recently.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Prolongation {
    /// The sha256 of their tokens, in hexadecimal.
    #[prost(string, repeated, tag = "1")]
    pub digests: Vec<String>,
    /// The new expiry time, in ms since 1970. A token that expires later is unchanged.
    #[prost(uint64, tag = "2")]
    pub expires_ms: u64,
}

/// Stores an invitation under a new key, which only the node that used the invitation can derive.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Claim {
    /// The sha256 of the invitation's secret, in hexadecimal.
    #[prost(string, tag = "1")]
    pub digest: String,
    /// The invitation's new key.
    #[prost(string, tag = "2")]
    pub claimed: String,
}

/// A role of a user.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct RoleOfUser {
    /// The user.
    #[prost(string, tag = "1")]
    pub user: String,
    /// The role.
    #[prost(string, tag = "2")]
    pub role: String,
}

/// A permission of a role.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct RolePermission {
    /// The role.
    #[prost(string, tag = "1")]
    pub role: String,
    /// The permission. Clients of etcd can leave it out, which is refused.
    #[prost(message, optional, tag = "2")]
    pub permission: Option<Permission>,
}

/// A right of a role.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct RoleRight {
    /// The role.
    #[prost(string, tag = "1")]
    pub role: String,
    /// The right.
    #[prost(enumeration = "Right", tag = "2")]
    pub right: i32,
    /// Limits [`Right::Call`], [`Right::Outbox`] or [`Right::Modules`] to this machine, which is never `main`.
    #[prost(string, optional, tag = "3")]
    pub machine: Option<String>,
    /// Limits the right to these commands and queries of `machine`. Empty for the whole machine.
    #[prost(string, repeated, tag = "4")]
    pub only: Vec<String>,
    /// Limits [`Right::Rules`] to the keys with this prefix.
    #[prost(string, optional, tag = "5")]
    pub prefix: Option<String>,
}

/// A token to add.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct NewToken {
    /// The sha256 of the token, in hexadecimal.
    #[prost(string, tag = "1")]
    pub digest: String,
    /// The token.
    #[prost(message, optional, tag = "2")]
    pub token: Option<Token>,
    /// The current time, in ms since 1970. Tokens that expired before it are removed.
    #[prost(uint64, tag = "3")]
    pub now_ms: u64,
}

/// Identifies a token by its user and name.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct TokenOf {
    /// The user.
    #[prost(string, tag = "1")]
    pub user: String,
    /// The token's name. Empty selects all login tokens of the user.
    #[prost(string, tag = "2")]
    pub name: String,
}

/// The initial certificate authorities of a cluster.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Founding {
    /// The authorities.
    #[prost(message, required, tag = "1")]
    pub authorities: Authorities,
    /// The hash of root's password. If present, authentication is turned on permanently.
    #[prost(string, optional, tag = "2")]
    pub root_password: Option<String>,
}

/// Permission for one node to join.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Invitation {
    /// The sha256 of the secret, in hexadecimal.
    #[prost(string, tag = "1")]
    pub digest: String,
    /// When the invitation expires, in ms since 1970.
    #[prost(uint64, tag = "2")]
    pub expires_ms: u64,
    /// The current time, in ms since 1970. Invitations that expired before it are removed.
    #[prost(uint64, tag = "3")]
    pub now_ms: u64,
}

impl Change {
    /// Whether a node of 0.4.0 would apply this change differently.
    pub fn needs_log_version_13(&self) -> bool {
        self.if_revision.is_some()
            || match &self.kind {
                Some(Kind::RetireIssuer(_)) => true,
                Some(Kind::Allow(right) | Kind::Forbid(right)) => match right.right() {
                    Right::Outbox | Right::Rules => true,
                    Right::Modules => right.machine.is_some(),
                    Right::Call | Right::Members => false,
                },
                Some(Kind::AddToken(new)) => new.token.iter().any(|token| token.parent.is_some()),
                _ => false,
            }
    }
}

impl From<Kind> for Change {
    fn from(kind: Kind) -> Self {
        Self {
            kind: Some(kind),
            if_revision: None,
        }
    }
}

// Omits hashes and names.
impl fmt::Debug for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a change of users, roles or tokens")
    }
}

impl fmt::Debug for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a change of users, roles or tokens")
    }
}

impl fmt::Debug for NewUser {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NewUser")
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}
