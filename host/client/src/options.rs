//! The parameters of a switch.

use crate::machine::Start;
use crate::machines::Limits;

/// How a module is activated. By default the leader tries it first, and it takes over the state and the limits of the
/// active one.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Options {
    start: Start,
    limits: Limits,
    quota_mb: Option<u64>,
    force: bool,
    confirm: bool,
    check: Option<bool>,
    unchecked: bool,
    strict: bool,
    commands: Option<u64>,
}

impl Options {
    /// The state that the module starts with.
    #[must_use]
    pub fn start(self, start: Start) -> Self {
        Self { start, ..self }
    }

    /// The resource limits of the module.
    #[must_use]
    pub fn limits(self, limits: Limits) -> Self {
        Self { limits, ..self }
    }

    /// The size to which a stored machine may grow, in MiB.
    #[must_use]
    pub fn quota_mb(self, quota_mb: Option<u64>) -> Self {
        Self { quota_mb, ..self }
    }

    /// Accepts more memory than the smallest node can give, and discards a state that cannot be kept.
    #[must_use]
    pub fn force(self, force: bool) -> Self {
        Self { force, ..self }
    }

    /// Accepts the findings that need confirmation, such as new exceptions and some [effects](crate::tables::Effect).
    #[must_use]
    pub fn confirm(self, confirm: bool) -> Self {
        Self { confirm, ..self }
    }

    /// `false` skips the whole trial. `true` is the default, except with a leader of 0.4.0, which accepts it only for an
    /// activation on the present state.
    #[must_use]
    pub fn check(self, check: bool) -> Self {
        Self {
            check: Some(check),
            ..self
        }
    }

    /// Skips the check for determinism, but not the dry run.
    #[must_use]
    pub fn unchecked(self, unchecked: bool) -> Self {
        Self { unchecked, ..self }
    }

    /// Stops at any difference in the dry run, and at a replay that is empty or incomplete.
    #[must_use]
    pub fn strict(self, strict: bool) -> Self {
        Self { strict, ..self }
    }

    /// How many recent commands the dry run replays. `None` lets the node choose.
    #[must_use]
    pub fn commands(self, commands: Option<u64>) -> Self {
        Self { commands, ..self }
    }

    /// Only the options that a dry run takes.
    pub(crate) fn for_dry_run(self) -> Self {
        Self {
            start: Start::State,
            confirm: false,
            check: None,
            strict: false,
            ..self
        }
    }

    /// Only the options that a rollback takes.
    pub(crate) fn for_rollback(self) -> Self {
        Self {
            force: self.force,
            confirm: self.confirm,
            check: self.check,
            ..Self::default()
        }
    }

    /// `path` with a query of `first`, which is percent-encoded, and of the options that are set. A node refuses
    /// parameters that it does not know, so defaults are omitted.
    pub(crate) fn target(self, path: &str, first: impl IntoIterator<Item = String>) -> String {
        let numbers = [
            ("memory_mb", self.limits.memory_mb),
            ("fuel", self.limits.fuel),
            ("quota_mb", self.quota_mb),
            ("commands", self.commands),
        ];
        let switches = [
            ("state=reset", self.start == Start::Empty),
            ("from=snapshot", self.start == Start::Snapshot),
            ("force=true", self.force),
            ("confirm=true", self.confirm),
            ("unchecked=true", self.unchecked),
            ("strict=true", self.strict),
        ];
        let mut query = Vec::from_iter(first);
        query.extend(
            numbers
                .into_iter()
                .filter_map(|(name, number)| Some(format!("{name}={}", number?))),
        );
        query.extend(
            switches
                .into_iter()
                .filter(|(_, is_set)| *is_set)
                .map(|(text, _)| text.to_owned()),
        );
        query.extend(self.check.map(|check| format!("check={check}")));
        if query.is_empty() {
            path.to_owned()
        } else {
            format!("{path}?{}", query.join("&"))
        }
    }
}
