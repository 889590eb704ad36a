//! The replicated state.

use std::collections::BTreeMap;
use std::fmt;

use prost::{Enumeration, Message};

use crate::authorities::Authorities;
use crate::end_users::{Issuer, Origins};
use crate::range::{Access, Need, Range};

/// The user that always exists while authentication is on, and the role that may do everything.
pub const ROOT: &str = "root";

/// The generation in a certificate that a member issues to itself. It cannot be revoked, because the member has the
/// authority's key anyway.
pub const MEMBER: u64 = u64::MAX;

/// Users, roles and tokens of a cluster.
#[derive(Clone, PartialEq, Eq, Hash, Message)]
#[prost(skip_debug)]
pub struct Auth {
    /// Whether authentication is on.
    #[prost(bool, tag = "1")]
    pub enabled: bool,
    /// The number of changes to users and roles so far.
    #[prost(uint64, tag = "2")]
    pub changes: u64,
    /// The users by name.
    #[prost(btree_map = "string, message", tag = "3")]
    pub users: BTreeMap<String, User>,
    /// The roles by name.
    #[prost(btree_map = "string, message", tag = "4")]
    pub roles: BTreeMap<String, Role>,
    /// The tokens by their sha256, in hexadecimal.
    #[prost(btree_map = "string, message", tag = "5")]
    pub tokens: BTreeMap<String, Token>,
    /// Whether authentication stays on: the cluster was founded with `--secure`.
    #[prost(bool, tag = "6")]
    pub is_permanent: bool,
    /// The certificate authorities, if the cluster uses TLS between its nodes.
    #[prost(message, optional, tag = "7")]
    pub authorities: Option<Authorities>,
    /// The expiry time of each node invitation, in ms since 1970, keyed by the sha256 of its secret.
    #[prost(btree_map = "string, uint64", tag = "8")]
    pub invitations: BTreeMap<String, u64>,
    /// The issuers of end users' tokens, by name.
    #[prost(btree_map = "string, message", tag = "9")]
    pub issuers: BTreeMap<String, Issuer>,
    /// The allowed origins, by machine.
    #[prost(btree_map = "string, message", tag = "10")]
    pub origins: BTreeMap<String, Origins>,
    /// The removed issuers by name, without their keys. Services may still have the rows of their end users.
    #[prost(btree_map = "string, message", tag = "11")]
    pub retired_issuers: BTreeMap<String, Issuer>,
}

/// A user.
#[derive(Clone, PartialEq, Eq, Hash, Message)]
#[prost(skip_debug)]
pub struct User {
    /// The hash of the password, with its parameters: argon2, or [bcrypt](is_bcrypt) if it comes from etcd. Without one,
    /// the user needs a certificate or a token.
    #[prost(string, optional, tag = "1")]
    pub password: Option<String>,
    /// The names of the user's roles, sorted.
    #[prost(string, repeated, tag = "2")]
    pub roles: Vec<String>,
    /// A number that the user's certificates must contain; changing it revokes them. It is random, so it does not
    /// repeat after the user is recreated or a backup is restored. 0 for users created before log version 7.
    #[prost(fixed64, tag = "3")]
    pub generation: u64,
}

/// Whether a hash is of bcrypt, with a cost of at most 16. A check of that cost takes seconds, and each step doubles it.
pub fn is_bcrypt(hash: &str) -> bool {
    let is_digit = |byte: u8| byte.is_ascii_alphanumeric() || b"./".contains(&byte);
    match hash.splitn(4, '$').collect::<Vec<_>>()[..] {
        ["", "2a" | "2b" | "2y", cost, rest] => {
            (cost.len(), rest.len()) == (2, 53)
                && cost.bytes().all(|byte| byte.is_ascii_digit())
                && ("04"..="16").contains(&cost)
                && rest.bytes().all(is_digit)
        }
        _ => false,
    }
}

/// A role.
#[derive(Clone, PartialEq, Eq, Hash, Message)]
pub struct Role {
    /// Ranges of keys, sorted. No two have the same bounds.
    #[prost(message, repeated, tag = "1")]
    pub permissions: Vec<Permission>,
    /// The role's rights other than key permissions, sorted. See [`Right`].
    #[prost(enumeration = "Right", repeated, tag = "2")]
    pub rights: Vec<i32>,
    /// The machines other than `main` that the role may call, sorted. [`Right::Call`] allows all of them.
    #[prost(string, repeated, tag = "3")]
    pub machines: Vec<String>,
    /// Individual commands and queries that the role may call, each as `machine/name`, sorted.
    #[prost(string, repeated, tag = "4")]
    pub commands: Vec<String>,
    /// The machines in which the role may act for end users, each with the prefix of their names.
    #[prost(btree_map = "string, string", tag = "5")]
    pub acts: BTreeMap<String, String>,
    /// The machines whose outboxes the role may use, sorted. [`Right::Outbox`] allows all of them.
    #[prost(string, repeated, tag = "6")]
    pub outboxes: Vec<String>,
    /// The prefixes below which the role may have rules, sorted. [`Right::Rules`] allows all of them.
    #[prost(string, repeated, tag = "7")]
    pub rule_prefixes: Vec<String>,
    /// The machines other than `main` whose modules the role may switch, sorted. [`Right::Modules`] allows all of them.
    #[prost(string, repeated, tag = "8")]
    pub deploys: Vec<String>,
}

/// What a role may do with a range of keys. The same message as in etcd's API.
#[derive(Clone, PartialEq, Eq, Hash, Message)]
pub struct Permission {
    /// 0 to read, 1 to write, 2 for both.
    #[prost(int32, tag = "1")]
    pub kind: i32,
    /// The first key.
    #[prost(bytes = "vec", tag = "2")]
    pub key: Vec<u8>,
    /// The end of the range, in etcd's notation.
    #[prost(bytes = "vec", tag = "3")]
    pub range_end: Vec<u8>,
}

/// A right other than reading and writing keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Enumeration)]
#[repr(i32)]
pub enum Right {
    /// Call any machine except the store, but not its outboxes. The module receives the caller's name and can apply its own rules.
    Call = 0,
    /// Add and remove nodes, and choose the leader.
    Members = 1,
    /// Upload and activate modules. A module can read all keys, so this right is as powerful as the role root.
    Modules = 2,
    /// Take, acknowledge and discard the messages of any outbox.
    Outbox = 3,
    /// Add, change and remove rules on keys. A rule can read the keys, and refuse any write.
    Rules = 4,
}

/// A bearer token that authenticates as its user.
#[derive(Clone, PartialEq, Eq, Hash, Message)]
pub struct Token {
    /// The user.
    #[prost(string, tag = "1")]
    pub user: String,
    /// A label for the token's purpose. Empty for login tokens.
    #[prost(string, tag = "2")]
    pub name: String,
    /// When the token expires, in ms since 1970. 0 for never.
    #[prost(uint64, tag = "3")]
    pub expires_ms: u64,
    /// The digest of the token that has created this one. This token ends with its parent.
    #[prost(string, optional, tag = "4")]
    pub parent: Option<String>,
}

impl Permission {
    fn allows(&self, access: Access) -> bool {
        match access {
            Access::Read => self.kind != 1,
            Access::Write => self.kind != 0,
        }
    }
}

impl Token {
    /// Whether the token has not yet expired at `now_ms`.
    pub fn is_valid(&self, now_ms: u64) -> bool {
        self.expires_ms == 0 || now_ms < self.expires_ms
    }
}

impl Auth {
    /// The auth revision, as etcd reports it. A request that was authorized at an earlier revision must be checked
    /// again.
    pub fn revision(&self) -> u64 {
        1 + self.changes
    }

    /// The revision to record in a request that is authorized now. 0 if authentication is off.
    pub fn checked_revision(&self) -> u64 {
        if self.enabled { self.revision() } else { 0 }
    }

    /// The user of a token that is valid at `now_ms`. `digest` is its sha256 in hexadecimal.
    pub fn user_of(&self, digest: &str, now_ms: u64) -> Option<&str> {
        let token = self.tokens.get(digest)?;
        token.is_valid(now_ms).then_some(&token.user)
    }

    /// The hash of a user's password. The hash is salted, so it also changes when the same password is set again.
    pub fn password_of(&self, user: &str) -> Option<&str> {
        self.users.get(user)?.password.as_deref()
    }

    /// Whether a certificate issued by this cluster was revoked, or belongs to a deleted user of the same name.
    pub fn has_revoked(&self, user: &str, generation: u64) -> bool {
        let user = self.users.get(user);
        user.is_some_and(|user| ![user.generation, MEMBER].contains(&generation))
    }

    /// The roles of a user, without the role root.
    pub fn roles_of(&self, user: &str) -> impl Iterator<Item = &Role> {
        let roles = self.users.get(user).map_or(&[][..], |user| &user.roles);
        roles.iter().filter_map(|role| self.roles.get(role))
    }

    /// Whether a user may do everything.
    pub fn is_root(&self, user: &str) -> bool {
        let user = self.users.get(user);
        user.is_some_and(|user| user.roles.iter().any(|role| role == ROOT))
    }

    /// Whether a user has a right.
    pub fn has_right(&self, user: &str, right: Right) -> bool {
        let mut roles = self.roles_of(user);
        self.is_root(user) || roles.any(|role| role.rights.contains(&right.into()))
    }

    /// Whether a user may call all functions of a machine other than `main`.
    pub fn may_call(&self, user: &str, machine: &str) -> bool {
        let mut roles = self.roles_of(user);
        self.has_right(user, Right::Call)
            || roles.any(|role| role.machines.iter().any(|name| name == machine))
    }

    /// Whether a user may call the functions of all outboxes of a machine.
    pub fn may_use_outboxes(&self, user: &str, machine: &str) -> bool {
        let mut granted = self.roles_of(user).flat_map(|role| &role.outboxes);
        self.has_right(user, Right::Outbox) || granted.any(|name| name == machine)
    }

    /// The prefixes below which a user may have rules. The empty prefix covers all keys.
    pub fn rule_prefixes(&self, user: &str) -> Vec<&str> {
        if self.has_right(user, Right::Rules) || self.has_right(user, Right::Modules) {
            return vec![""];
        }
        self.roles_of(user)
            .flat_map(|role| &role.rule_prefixes)
            .map(String::as_str)
            .collect()
    }

    /// Whether a user may switch the module of a machine, or with `None` of at least one.
    pub fn may_deploy(&self, user: &str, machine: Option<&str>) -> bool {
        let mut granted = self.roles_of(user).flat_map(|role| &role.deploys);
        self.has_right(user, Right::Modules)
            || granted.any(|name| machine.is_none_or(|machine| name == machine))
    }

    /// The commands and queries of a machine that were granted individually to the user's roles.
    pub fn commands_of<'a>(
        &'a self,
        user: &str,
        machine: &'a str,
    ) -> impl Iterator<Item = &'a str> {
        let all = self.roles_of(user).flat_map(|role| &role.commands);
        all.filter_map(move |name| name.strip_prefix(machine)?.strip_prefix('/'))
    }

    /// Whether the permissions of a user cover a range of keys.
    pub fn covers(&self, user: &str, need: &Need) -> bool {
        self.is_root(user)
            || Range::of(&need.key, &need.range_end).is_covered_by(self.granted(user, need.access))
    }

    /// The parts of a range that the user's permissions cover, as sorted pairs of first key and end.
    pub fn covered_parts(&self, user: &str, need: &Need) -> Vec<(Vec<u8>, Vec<u8>)> {
        match self.is_root(user) {
            true => vec![(need.key.clone(), need.range_end.clone())],
            false => {
                Range::of(&need.key, &need.range_end).parts_in(self.granted(user, need.access))
            }
        }
    }

    fn granted(&self, user: &str, access: Access) -> Vec<Range> {
        let permissions = self.roles_of(user).flat_map(|role| &role.permissions);
        let granted = permissions.filter(|permission| permission.allows(access));
        granted
            .map(|permission| Range::of(&permission.key, &permission.range_end))
            .collect()
    }
}

// Written by hand to keep password and token hashes out of logs.
impl fmt::Debug for Auth {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Auth")
            .field("enabled", &self.enabled)
            .field("revision", &self.revision())
            .finish_non_exhaustive()
    }
}

impl fmt::Debug for User {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("User")
            .field("roles", &self.roles)
            .finish_non_exhaustive()
    }
}
