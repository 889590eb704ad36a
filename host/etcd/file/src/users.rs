//! Converts users and roles.

use std::io::{self, Seek, Write};

use prost::Message;
use rkv_auth::{
    Auth, AuthError, Kind, MEMBER, NewUser, Permission, RoleOfUser, RolePermission, is_bcrypt,
};

use crate::bolt::{Pair, Writer};
use crate::error::{Error, Result, shown};
use crate::schema::{self, Role, User, UserOptions, decode};

/// The [`Permission::kind`] for reading and writing.
const READ_WRITE: i32 = 2;

/// The most notes about users and roles. Further ones are only counted.
const MAX_NOTES: usize = 20;

/// Builds the users and roles of a file. Roles must come before users.
#[derive(Debug, Default)]
pub(crate) struct Users {
    auth: Auth,
    is_enabled: bool,
    revision: u64,
    notes: Vec<String>,
    further_notes: u64,
}

impl Users {
    pub(crate) fn add_setting(&mut self, pair: Pair<'_>) -> Result<()> {
        match (pair.key, pair.value, pair.value.try_into()) {
            (schema::AUTH_ENABLED, [flag @ (0 | 1)], _) => self.is_enabled = *flag == 1,
            (schema::AUTH_REVISION, _, Ok(bytes)) => self.revision = u64::from_be_bytes(bytes),
            (key, ..) => return Err(Error::Foreign(format!("it has the setting {}", shown(key)))),
        }
        Ok(())
    }

    pub(crate) fn add_role(&mut self, pair: Pair<'_>) -> Result<()> {
        let Role { name, permissions } = decode("a role", pair.value)?;
        let Some(name) = self.name_of("role", &name) else {
            return Ok(());
        };
        self.apply(Kind::AddRole(name.clone()))?;
        for mut permission in permissions {
            // etcd 3.4 accepts an empty start, empty ranges, and the same range twice.
            if permission.key.is_empty() && !permission.range_end.is_empty() {
                permission.key.push(0);
            }
            let is_other_kind = |old: &Permission| {
                (&old.key, &old.range_end) == (&permission.key, &permission.range_end)
                    && old.kind != permission.kind
            };
            if self.auth.roles[&name].permissions.iter().any(is_other_kind) {
                permission.kind = READ_WRITE;
            }
            let (role, key) = (name.clone(), shown(&permission.key));
            let permission = Some(permission);
            let granted = self
                .auth
                .apply(Kind::Grant(RolePermission { role, permission }));
            if granted.is_err() {
                let role = shown(name.as_bytes());
                self.note(format!(
                    "the role {role} loses a permission at {key}, which covers no key"
                ));
            }
        }
        Ok(())
    }

    pub(crate) fn add_user(&mut self, pair: Pair<'_>) -> Result<()> {
        let user: User = decode("a user", pair.value)?;
        let Some(user_name) = self.name_of("user", &user.name) else {
            return Ok(());
        };
        let name = shown(&user.name);
        let has_none =
            user.options.is_some_and(|options| options.no_password) || user.password.is_empty();
        let hash = String::from_utf8(user.password).ok();
        let password = hash.filter(|hash| !has_none && is_bcrypt(hash));
        if password.is_none() && !has_none {
            self.note(format!(
                "the user {name} loses a password whose hash rkv cannot check: set a new one with `rkv user passwd`, or \
                 with `rkvd reset-root`"
            ));
        }
        self.apply(Kind::AddUser(NewUser {
            name: user_name.clone(),
            password,
            generation: fastrand::u64(1..MEMBER),
        }))?;
        for role in user.roles {
            let (user, role_name) = (user_name.clone(), shown(&role));
            let grant = |role| self.auth.apply(Kind::GrantRole(RoleOfUser { user, role }));
            if !matches!(String::from_utf8(role).map(grant), Ok(Ok(()))) {
                self.note(format!(
                    "the user {name} loses the role {role_name}, which does not exist"
                ));
            }
        }
        Ok(())
    }

    /// The users and roles, and notes about the parts that were left out.
    pub(crate) fn finish(mut self) -> Result<(Auth, Vec<String>)> {
        if self.is_enabled {
            self.apply(Kind::Enable(false))?;
        }
        // Far from an overflow, whatever the file says.
        self.auth.changes = self.revision.saturating_sub(1).min(u64::MAX / 4);
        if self.further_notes > 0 {
            let count = self.further_notes;
            self.notes.push(format!("and {count} more such notes"));
        }
        Ok((self.auth, self.notes))
    }

    /// etcd accepts any bytes as a name.
    fn name_of(&mut self, what: &str, name: &[u8]) -> Option<String> {
        let text = str::from_utf8(name).ok().map(str::to_owned);
        if text.is_none() {
            self.note(format!(
                "the {what} {} is left out, because the name is not UTF-8",
                shown(name)
            ));
        }
        text
    }

    fn apply(&mut self, kind: Kind) -> Result<()> {
        let invalid = |error: AuthError| Error::damaged(format!("its users are invalid: {error}"));
        self.auth.apply(kind).map_err(invalid)
    }

    fn note(&mut self, note: String) {
        if self.notes.len() < MAX_NOTES {
            self.notes.push(note);
        } else {
            self.further_notes += 1;
        }
    }
}

/// The users whose passwords etcd cannot check.
pub fn without_bcrypt(auth: &Auth) -> impl Iterator<Item = &str> {
    let names = auth.users.keys().map(String::as_str);
    names.filter(|name| auth.password_of(name).is_some_and(|hash| !is_bcrypt(hash)))
}

/// Writes the three buckets of users and roles.
pub(crate) fn write(auth: &Auth, writer: &mut Writer<impl Write + Seek>) -> io::Result<()> {
    writer.push(schema::AUTH_ENABLED, vec![auth.enabled.into()])?;
    writer.push(schema::AUTH_REVISION, auth.revision().to_be_bytes().into())?;
    writer.end_bucket(schema::AUTH)?;
    for (name, role) in &auth.roles {
        let role = Role {
            name: name.clone().into(),
            permissions: role.permissions.clone(),
        };
        writer.push(name.as_bytes(), role.encode_to_vec())?;
    }
    writer.end_bucket(schema::ROLES)?;
    for (name, user) in &auth.users {
        let hash = user.password.clone().filter(|hash| is_bcrypt(hash));
        let user = User {
            name: name.clone().into(),
            // An empty hash matches no password, and unlike `no_password` lets root set a new one.
            password: hash.unwrap_or_default().into(),
            roles: user.roles.iter().map(|role| role.clone().into()).collect(),
            options: Some(UserOptions {
                no_password: user.password.is_none(),
            }),
        };
        writer.push(name.as_bytes(), user.encode_to_vec())?;
    }
    writer.end_bucket(schema::USERS)
}
