//! Applies a [`Kind`] of change to the replicated users, roles and tokens.

use std::collections::BTreeMap;

use crate::change::{
    Claim, Founding, Kind, NewToken, NewUser, RoleOfUser, RolePermission, TokenOf,
};
use crate::error::AuthError;
use crate::state::{Auth, Permission, ROOT, Right, Role, User};

/// Inserts `item` into a sorted list, unless the list already contains it.
fn insert<T: Ord>(list: &mut Vec<T>, item: T) {
    if let Err(place) = list.binary_search(&item) {
        list.insert(place, item);
    }
}

/// Removes `item` from a sorted list. Fails if it is missing.
fn remove<T: Ord>(list: &mut Vec<T>, item: &T) -> Result<(), AuthError> {
    let place = list.binary_search(item);
    list.remove(place.map_err(|_| AuthError::PermissionNotGranted)?);
    Ok(())
}

impl Role {
    /// Revokes the right to call the functions in `only`. If `only` is empty, revokes all rights for the machine.
    fn forbid_calls(&mut self, machine: &str, only: &[String]) -> Result<(), AuthError> {
        let (prefix, mut next) = (format!("{machine}/"), self.clone());
        if only.is_empty() {
            next.machines.retain(|other| other != machine);
            next.commands
                .retain(|command| !command.starts_with(&prefix));
        }
        for name in only {
            remove(&mut next.commands, &format!("{prefix}{name}"))?;
        }
        if next == *self {
            return Err(AuthError::PermissionNotGranted);
        }
        *self = next;
        Ok(())
    }
}

impl Auth {
    /// Applies a change. On error, the state is unchanged.
    pub fn apply(&mut self, kind: Kind) -> Result<(), AuthError> {
        let is_counted = self.apply_kind(kind)?;
        self.changes += u64::from(is_counted);
        self.end_orphans();
        Ok(())
    }

    /// Returns whether the change increments [`Auth::revision`].
    #[expect(clippy::too_many_lines, reason = "one arm for each kind of change")]
    fn apply_kind(&mut self, kind: Kind) -> Result<bool, AuthError> {
        match kind {
            Kind::Enable(is_permanent) => {
                if !self.users.contains_key(ROOT) {
                    return Err(AuthError::NoRootUser);
                }
                if !self.is_root(ROOT) {
                    return Err(AuthError::NoRootRole);
                }
                self.enabled = true;
                self.is_permanent |= is_permanent;
                return Ok(false);
            }
            Kind::Disable(_) if self.is_permanent => return Err(AuthError::Invalid),
            Kind::Disable(_) => {
                self.tokens.clear();
                return Ok(std::mem::take(&mut self.enabled));
            }
            Kind::AddUser(user) => self.add_user(user)?,
            Kind::DeleteUser(name) => {
                self.expect_changeable(&name)?;
                self.users.remove(&name).ok_or(AuthError::UnknownUser)?;
                self.end_tokens(&name);
            }
            Kind::SetPassword(NewUser { name, password, .. }) => {
                self.user(&name)?.password = password;
                self.end_tokens(&name);
            }
            Kind::GrantRole(RoleOfUser { user, role }) => {
                // The role root is built in, so it is not in `roles`.
                let is_known = role == ROOT || self.roles.contains_key(&role);
                let roles = &mut self.user(&user)?.roles;
                if !is_known {
                    return Err(AuthError::UnknownRole);
                }
                let Err(place) = roles.binary_search(&role) else {
                    return Ok(false);
                };
                roles.insert(place, role);
            }
            Kind::RevokeRole(RoleOfUser { user, role }) => {
                if role == ROOT {
                    self.expect_changeable(&user)?;
                }
                let roles = &mut self.user(&user)?.roles;
                let place = roles.binary_search(&role);
                roles.remove(place.map_err(|_| AuthError::RoleNotGranted)?);
            }
            Kind::AddRole(name) => self.add_role(name)?,
            Kind::DeleteRole(name) => {
                self.expect_changeable(&name)?;
                self.roles.remove(&name).ok_or(AuthError::UnknownRole)?;
                for user in self.users.values_mut() {
                    user.roles.retain(|role| *role != name);
                }
            }
            Kind::Grant(RolePermission { role, permission }) => {
                let permission = permission.ok_or(AuthError::NoPermission)?;
                self.grant(&role, permission)?;
            }
            Kind::Revoke(RolePermission { role, permission }) => {
                let wanted = permission.unwrap_or_default();
                let permissions = &mut self.role(&role)?.permissions;
                let place = permissions.iter().position(|permission| {
                    permission.key == wanted.key && permission.range_end == wanted.range_end
                });
                permissions.remove(place.ok_or(AuthError::PermissionNotGranted)?);
            }
            Kind::Allow(allowed) => {
                let (right, role) = (allowed.right(), self.role(&allowed.role)?);
                match allowed.machine {
                    None => match allowed.prefix {
                        Some(prefix) => insert(&mut role.rule_prefixes, prefix),
                        None => insert(&mut role.rights, allowed.right),
                    },
                    Some(machine) if right == Right::Modules => insert(&mut role.deploys, machine),
                    Some(machine) if right == Right::Outbox => insert(&mut role.outboxes, machine),
                    Some(machine) if allowed.only.is_empty() => insert(&mut role.machines, machine),
                    Some(machine) => {
                        for name in allowed.only {
                            insert(&mut role.commands, format!("{machine}/{name}"));
                        }
                    }
                }
            }
            Kind::Forbid(forbidden) => {
                let (right, role) = (forbidden.right(), self.role(&forbidden.role)?);
                match forbidden.machine {
                    None => match forbidden.prefix {
                        Some(prefix) => remove(&mut role.rule_prefixes, &prefix)?,
                        None => remove(&mut role.rights, &forbidden.right)?,
                    },
                    Some(machine) if right == Right::Modules => {
                        remove(&mut role.deploys, &machine)?
                    }
                    Some(machine) if right == Right::Outbox => {
                        remove(&mut role.outboxes, &machine)?
                    }
                    Some(machine) => role.forbid_calls(&machine, &forbidden.only)?,
                }
            }
            Kind::AddToken(token) => {
                self.add_token(token)?;
                return Ok(false);
            }
            Kind::EndToken(TokenOf { user, name }) => {
                let before = self.tokens.len();
                self.tokens
                    .retain(|_, token| token.user != user || token.name != name);
                if self.tokens.len() == before {
                    return Err(AuthError::UnknownToken);
                }
                return Ok(false);
            }
            Kind::Found(founding) => return Ok(self.found(founding)),
            Kind::RequireCertificates(are_required) => {
                let authorities = self.authorities.as_mut();
                authorities.ok_or(AuthError::NoAuthorities)?.are_required = are_required;
                return Ok(false);
            }
            Kind::Invite(invitation) => {
                if self.authorities.is_none() {
                    return Err(AuthError::NoAuthorities);
                }
                self.invitations
                    .retain(|_, expires_ms| *expires_ms > invitation.now_ms);
                self.invitations
                    .insert(invitation.digest, invitation.expires_ms);
                return Ok(false);
            }
            Kind::EndInvitation(digest) => {
                let ended = self.invitations.remove(&digest);
                ended.ok_or(AuthError::UnknownInvitation)?;
                return Ok(false);
            }
            Kind::ClaimInvitation(Claim { digest, claimed }) => {
                if !self.invitations.contains_key(&claimed) {
                    let expires_ms = self.invitations.remove(&digest);
                    let expires_ms = expires_ms.ok_or(AuthError::UnknownInvitation)?;
                    self.invitations.insert(claimed, expires_ms);
                }
                return Ok(false);
            }
            Kind::Rotate(rotation) => {
                let authorities = self.authorities.as_mut().ok_or(AuthError::NoAuthorities)?;
                if authorities.rotate(rotation)? {
                    // Open invitations contain the fingerprint of the old authority.
                    self.invitations.clear();
                }
                return Ok(false);
            }
            Kind::RevokeCertificates(new) => self.user(&new.user)?.generation = new.generation,
            Kind::Prolong(used) => {
                for digest in &used.digests {
                    if let Some(login) = self.tokens.get_mut(digest)
                        && login.name.is_empty()
                    {
                        login.expires_ms = login.expires_ms.max(used.expires_ms);
                    }
                }
                return Ok(false);
            }
            Kind::AddIssuer(new) => self.add_issuer(new)?,
            Kind::RemoveIssuer(name) => {
                self.issuers.remove(&name).ok_or(AuthError::UnknownIssuer)?;
            }
            Kind::RetireIssuer(name) => {
                let mut issuer = self.issuers.remove(&name).ok_or(AuthError::UnknownIssuer)?;
                issuer.keys.clear();
                self.retired_issuers.insert(name, issuer);
            }
            Kind::SetKeys(new) => {
                self.set_keys(new)?;
                return Ok(false);
            }
            Kind::SetOrigins(new) => self.set_origins(new)?,
            Kind::AllowActing(new) => self.allow_acting(new)?,
            Kind::ForbidActing(old) => {
                let revoked = self.role(&old.role)?.acts.remove(&old.machine);
                revoked.ok_or(AuthError::PermissionNotGranted)?;
            }
        }
        Ok(true)
    }

    fn user(&mut self, name: &str) -> Result<&mut User, AuthError> {
        self.users.get_mut(name).ok_or(AuthError::UnknownUser)
    }

    fn role(&mut self, name: &str) -> Result<&mut Role, AuthError> {
        self.roles.get_mut(name).ok_or(AuthError::UnknownRole)
    }

    /// Fails for the user or the role root while authentication is on.
    fn expect_changeable(&self, name: &str) -> Result<(), AuthError> {
        if self.enabled && name == ROOT {
            return Err(AuthError::Invalid);
        }
        Ok(())
    }

    fn add_user(&mut self, new: NewUser) -> Result<(), AuthError> {
        let name = new.name;
        if name.is_empty() {
            return Err(AuthError::EmptyUser);
        }
        if self.users.contains_key(&name) {
            return Err(AuthError::UserExists);
        }
        if self.is_name_of_end_user(&name) {
            return Err(AuthError::NameOfEndUser);
        }
        let user = User {
            password: new.password,
            roles: Vec::new(),
            generation: new.generation,
        };
        self.users.insert(name, user);
        Ok(())
    }

    fn add_role(&mut self, name: String) -> Result<(), AuthError> {
        if name.is_empty() {
            return Err(AuthError::EmptyRole);
        }
        if self.roles.contains_key(&name) {
            return Err(AuthError::RoleExists);
        }
        self.roles.insert(name, Role::default());
        Ok(())
    }

    fn grant(&mut self, role: &str, permission: Permission) -> Result<(), AuthError> {
        let end = &permission.range_end[..];
        let is_empty = !matches!(end, [] | [0]) && end <= &permission.key[..];
        if permission.key.is_empty() || is_empty || !(0..=2).contains(&permission.kind) {
            return Err(AuthError::Invalid);
        }
        let permissions = &mut self.role(role)?.permissions;
        permissions
            .retain(|other| other.key != permission.key || other.range_end != permission.range_end);
        let bounds = |range: &Permission| (range.key.clone(), range.range_end.clone());
        let place = permissions.partition_point(|other| bounds(other) < bounds(&permission));
        permissions.insert(place, permission);
        Ok(())
    }

    fn add_token(&mut self, new: NewToken) -> Result<(), AuthError> {
        if !self.enabled {
            return Err(AuthError::NotEnabled);
        }
        let token = new.token.ok_or(AuthError::UnknownToken)?;
        if !self.users.contains_key(&token.user) {
            return Err(AuthError::UnknownUser);
        }
        self.tokens.retain(|_, old| {
            let is_replaced =
                !old.name.is_empty() && old.name == token.name && old.user == token.user;
            old.is_valid(new.now_ms) && !is_replaced
        });
        self.tokens.insert(new.digest, token);
        Ok(())
    }

    /// Returns whether the user root was added. Does nothing if the cluster already has authorities, because the nodes
    /// authenticate each other with them.
    fn found(&mut self, founding: Founding) -> bool {
        if self.authorities.is_some() {
            return false;
        }
        self.authorities = Some(founding.authorities);
        let Some(password) = founding.root_password else {
            return false;
        };
        let root = User {
            password: Some(password),
            roles: vec![ROOT.to_owned()],
            generation: 0,
        };
        self.users.insert(ROOT.to_owned(), root);
        self.enabled = true;
        self.is_permanent = true;
        true
    }

    /// Ends the tokens whose parents have ended, and their descendants.
    fn end_orphans(&mut self) {
        let mut children: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for (digest, token) in &self.tokens {
            if let Some(parent) = &token.parent {
                children
                    .entry(parent.clone())
                    .or_default()
                    .push(digest.clone());
            }
        }
        let has_ended = |parent: &&String| !self.tokens.contains_key(*parent);
        let mut ended: Vec<String> = children.keys().filter(has_ended).cloned().collect();
        while let Some(digest) = ended.pop() {
            self.tokens.remove(&digest);
            ended.extend(children.remove(&digest).unwrap_or_default());
        }
    }

    fn end_tokens(&mut self, user: &str) {
        self.tokens.retain(|_, token| token.user != user);
    }
}

#[cfg(test)]
mod tests;
