//! Decides whether a caller has a right: for a route, for key ranges, or for calling a machine.
//!
//! End users and visitors pass only [`Needs::Nothing`], [`Needs::Function`] and [`Part::Open`]. For others, every check
//! passes while authentication is off. The checks only read the [`Auth`] that they are given; see
//! [`freshness`](super::freshness) for when that must be up to date.

use rkv_auth::{Auth, Need, Right};
use rkv_schema::Allow;
use rkv_switch::Grants;
use rkv_types::MachineName;

use super::{Caller, Refused};

/// The names of the rights in the API.
pub(crate) const RIGHTS: [(&str, Right); 5] = [
    ("call", Right::Call),
    ("members", Right::Members),
    ("modules", Right::Modules),
    ("outbox", Right::Outbox),
    ("rules", Right::Rules),
];

/// The right that a route or a gRPC method requires.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Needs {
    /// No right: the route is public.
    Nothing,
    /// Any user. `kv` or `machines` then checks the rights that depend on the content of the request.
    Keys,
    /// Any user, end user or visitor. `machines` then checks the right for the function.
    Function,
    /// Any user.
    User,
    /// Any user, or no right on a node with `--public-member-list`.
    MemberList,
    /// A role with this right.
    Right(Right),
    /// The right `modules`, at least for the machine in the path.
    Deploy,
    /// The right `rules` for any prefix. The handler checks the prefix.
    Rules,
    /// `Deploy` for any machine, or `Rules`.
    Upload,
    /// The role root.
    Root,
}

impl Needs {
    /// Whether this requires an administrative right, which key permissions do not give.
    pub(crate) fn is_privileged(self) -> bool {
        matches!(
            self,
            Self::Right(_) | Self::Deploy | Self::Rules | Self::Upload | Self::Root
        )
    }

    /// The administrative right in words, for a refusal.
    pub(crate) fn privilege(self) -> Option<String> {
        let needed = match self {
            Self::Root => return Some("the role root".to_owned()),
            Self::Right(right) => right,
            Self::Deploy | Self::Upload => Right::Modules,
            Self::Rules => Right::Rules,
            _ => return None,
        };
        let right = RIGHTS.iter().find(|(_, right)| *right == needed);
        right.map(|(name, _)| format!("the right `{name}`"))
    }
}

/// The part of a machine's interface that a request uses.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Part<'a> {
    /// Raw commands, raw queries or events.
    All,
    /// One command or query of a service. The host builds the message, so the caller cannot reach another function.
    Function(&'a str),
    /// A function of an outbox, which the right `call` for a whole machine does not include.
    Outbox(&'a str),
    /// A function that has this `allow` in the schema. Only for end users and visitors.
    Open(Allow),
    /// The schema of a service.
    Schema,
    /// Commands that bypass the machine's own rules or the limits on its size. Only for root.
    Operator,
}

impl Caller {
    /// Fails unless the caller has the right that a route requires.
    pub(crate) fn expect(&self, auth: &Auth, needs: Needs) -> Result<(), Refused> {
        match needs {
            Needs::Nothing => Ok(()),
            Needs::Function if self.outsider().is_some() => Ok(()),
            Needs::Keys | Needs::Function | Needs::User | Needs::MemberList => {
                self.check(auth, |user| auth.users.contains_key(user))
            }
            Needs::Right(right) => self.check(auth, |user| auth.has_right(user, right)),
            Needs::Deploy => self.check(auth, |user| auth.may_deploy(user, None)),
            Needs::Rules => self.check(auth, |user| !auth.rule_prefixes(user).is_empty()),
            Needs::Upload => self
                .expect(auth, Needs::Deploy)
                .or_else(|_| self.expect(auth, Needs::Rules)),
            Needs::Root => self.check(auth, |user| auth.is_root(user)),
        }
    }

    /// Fails unless the caller may switch the module of this machine.
    pub(crate) fn expect_to_deploy(&self, auth: &Auth, machine: &str) -> Result<(), Refused> {
        self.check(auth, |user| auth.may_deploy(user, Some(machine)))
    }

    /// The prefixes below which the caller may have rules.
    pub(crate) fn rule_grants(&self, auth: &Auth) -> Result<Grants, Refused> {
        self.expect(auth, Needs::Rules)?;
        let prefixes = if auth.enabled {
            auth.rule_prefixes(self.user(auth)?)
        } else {
            vec![""]
        };
        Ok(Grants(prefixes.into_iter().map(str::to_owned).collect()))
    }

    /// Fails unless the caller is the user `name`, or root.
    pub(crate) fn expect_self(&self, auth: &Auth, name: &str) -> Result<(), Refused> {
        self.check(auth, |user| user == name || auth.is_root(user))
    }

    /// Fails unless the caller may access all of these key ranges.
    pub(crate) fn expect_keys(&self, auth: &Auth, keys: &[Need]) -> Result<(), Refused> {
        self.check(auth, |user| {
            auth.is_root(user)
                || auth.users.contains_key(user) && keys.iter().all(|need| auth.covers(user, need))
        })
    }

    /// Fails unless the caller may use `part` of a machine. `is_store` is true if the machine serves the key-value API.
    pub(crate) fn expect_to_call(
        &self,
        auth: &Auth,
        machine: &MachineName,
        is_store: bool,
        part: Part<'_>,
    ) -> Result<(), Refused> {
        if let Part::Open(allow) = part {
            let outsider = self.outsider().ok_or(Refused::Denied)?;
            let is_allowed = allow == Allow::Anyone || outsider.name().is_some();
            return match machine.beside_main().filter(|_| is_allowed) {
                Some(machine) => outsider.expect_in(auth, machine.as_str()),
                None => Err(outsider.closed()),
            };
        }
        let machine = match machine.beside_main() {
            _ if matches!(part, Part::Operator) => return self.expect(auth, Needs::Root),
            Some(machine) => machine.as_str(),
            // Raw commands and queries to the store would bypass the key permissions.
            None if is_store => return self.expect(auth, Needs::Root),
            None if matches!(part, Part::Outbox(_)) => {
                return self.expect(auth, Needs::Right(Right::Outbox));
            }
            None => return self.expect(auth, Needs::Right(Right::Call)),
        };
        let covers_part = |granted: &str| match part {
            Part::All | Part::Open(_) | Part::Operator => false,
            Part::Function(function) | Part::Outbox(function) => granted == function,
            Part::Schema => true,
        };
        self.check(auth, |user| {
            let has_machine = match part {
                Part::Outbox(_) => auth.may_use_outboxes(user, machine),
                Part::Schema => {
                    auth.may_call(user, machine) || auth.may_use_outboxes(user, machine)
                }
                _ => auth.may_call(user, machine),
            };
            has_machine || auth.commands_of(user, machine).any(covers_part)
        })
    }

    /// Fails unless the caller's credentials are valid and `is_allowed` accepts the user's name.
    fn check(&self, auth: &Auth, is_allowed: impl FnOnce(&str) -> bool) -> Result<(), Refused> {
        if let Some(outsider) = self.outsider() {
            return Err(outsider.closed());
        }
        let is_allowed = !auth.enabled || is_allowed(self.user(auth)?);
        is_allowed.then_some(()).ok_or(Refused::Denied)
    }
}
