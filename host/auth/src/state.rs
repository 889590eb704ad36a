//! The replicated state.

use std::collections::BTreeMap;
use std::fmt;

use prost::{Enumeration, Message};

use crate::authorities::Authorities;
use crate::range::{Access, Need, Range};

/// The user that always exists while authentication is on, and the role that may do everything.
pub const ROOT: &str = "root";

/// The generation in a certificate that a member has made for itself. It has the keys, so nothing revokes that.
pub const MEMBER: u64 = u64::MAX;

/// Users, roles and tokens of a cluster.
#[derive(Clone, PartialEq, Eq, Hash, Message)]
#[prost(skip_debug)]
pub struct Auth {
    /// Whether requests need rights.
    #[prost(bool, tag = "1")]
    pub enabled: bool,
    /// Changes of users and roles so far.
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
    /// When the invitations of nodes end, in ms since 1970, by the sha256 of their secrets.
    #[prost(btree_map = "string, uint64", tag = "8")]
    pub invitations: BTreeMap<String, u64>,
}

/// A user.
#[derive(Clone, PartialEq, Eq, Hash, Message)]
#[prost(skip_debug)]
pub struct User {
    /// The argon2 hash of the password, with its parameters. Without one, the user needs a certificate or a token.
    #[prost(string, optional, tag = "1")]
    pub password: Option<String>,
    /// The names of the user's roles, sorted.
    #[prost(string, repeated, tag = "2")]
    pub roles: Vec<String>,
    /// A number that the user's certificates must have. It is random, so that neither an earlier user of this name nor
    /// a cluster that was set back to a backup has had it. 0 for a user from before log version 7.
    #[prost(fixed64, tag = "3")]
    pub generation: u64,
}

/// A role.
#[derive(Clone, PartialEq, Eq, Hash, Message)]
pub struct Role {
    /// Ranges of keys, sorted. No two have the same bounds.
    #[prost(message, repeated, tag = "1")]
    pub permissions: Vec<Permission>,
    /// What else the role may do, sorted: see [`Right`].
    #[prost(enumeration = "Right", repeated, tag = "2")]
    pub rights: Vec<i32>,
    /// The state machines beside the main one that it may call, sorted. With [`Right::Call`], all.
    #[prost(string, repeated, tag = "3")]
    pub machines: Vec<String>,
    /// Single commands and queries that it may call, each as `machine/name`, sorted.
    #[prost(string, repeated, tag = "4")]
    pub commands: Vec<String>,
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
    /// The end of the range, as etcd writes it.
    #[prost(bytes = "vec", tag = "3")]
    pub range_end: Vec<u8>,
}

/// What a role may do beside reading and writing keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Enumeration)]
#[repr(i32)]
pub enum Right {
    /// Call a state machine that is not the key-value store. It learns who calls, and decides by itself.
    Call = 0,
    /// Add and remove nodes, and choose the leader.
    Members = 1,
    /// Upload and activate modules. A module sees all keys, so this is as much as the role root.
    Modules = 2,
}

/// A token, which stands for its user.
#[derive(Clone, PartialEq, Eq, Hash, Message)]
pub struct Token {
    /// The user.
    #[prost(string, tag = "1")]
    pub user: String,
    /// What it was made for. Empty for one from a login.
    #[prost(string, tag = "2")]
    pub name: String,
    /// When it ends, in ms since 1970. 0 for never.
    #[prost(uint64, tag = "3")]
    pub expires_ms: u64,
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
    /// Whether it has not ended at `now_ms`.
    pub fn is_valid(&self, now_ms: u64) -> bool {
        self.expires_ms == 0 || now_ms < self.expires_ms
    }
}

impl Auth {
    /// The revision that etcd reports. A request that was checked at an earlier one has to be checked again.
    pub fn revision(&self) -> u64 {
        1 + self.changes
    }

    /// The revision at which a request is checked now, 0 if nobody needs rights.
    pub fn checked_revision(&self) -> u64 {
        if self.enabled { self.revision() } else { 0 }
    }

    /// The user of a token that is valid at `now_ms`. `digest` is its sha256 in hexadecimal.
    pub fn user_of(&self, digest: &str, now_ms: u64) -> Option<&str> {
        let token = self.tokens.get(digest)?;
        token.is_valid(now_ms).then_some(&token.user)
    }

    /// The hash of a user's password. It has a salt of its own, so it also changes if the same password is set again.
    pub fn password_of(&self, user: &str) -> Option<&str> {
        self.users.get(user)?.password.as_deref()
    }

    /// Whether a certificate that this cluster has issued is revoked, or is that of an earlier user of this name.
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

    /// Whether a user may call a state machine beside the main one.
    pub fn may_call(&self, user: &str, machine: &str) -> bool {
        let mut roles = self.roles_of(user);
        self.has_right(user, Right::Call)
            || roles.any(|role| role.machines.iter().any(|name| name == machine))
    }

    /// The commands and queries of a state machine that the roles of a user name one by one.
    pub fn commands_of<'a>(
        &'a self,
        user: &str,
        machine: &'a str,
    ) -> impl Iterator<Item = &'a str> {
        let all = self.roles_of(user).flat_map(|role| &role.commands);
        all.filter_map(move |it| it.strip_prefix(machine)?.strip_prefix('/'))
    }

    /// Whether the permissions of a user cover a range of keys.
    pub fn covers(&self, user: &str, need: &Need) -> bool {
        self.is_root(user)
            || Range::of(&need.key, &need.range_end).is_covered_by(self.granted(user, need.access))
    }

    /// The parts of a range that the permissions of a user cover, in order: the first key and the end of each.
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
            .map(|it| Range::of(&it.key, &it.range_end))
            .collect()
    }
}

// By hand, so that no log has a hash.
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
