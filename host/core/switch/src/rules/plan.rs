//! Computes the rule that results from a request, and checks the caller's rights.

use rkv_machine::RuleProgress;
use rkv_types::settings::check_message;
use rkv_types::{LogIndex, Settings, is_plain_name};
use rkv_wire::{Rule, RuleVersion};

use super::{RuleError, RuleModule, RuleRequest, RuleSwitch};
use crate::SwitchError;

const MAX_PREFIX_BYTES: usize = 1 << 10;
const MAX_SETTINGS_BYTES: usize = 256 << 10;

/// The most rules, and their most bytes. Each flush of the store writes all rules.
const IN_CLUSTER: (usize, usize) = (1_000, 8 << 20);

/// The same for a limited right, so that one team cannot use up the rules of all.
const IN_SCOPE: (usize, usize) = (32, 2 << 20);

/// The rule after `request`, without the promises of its module. `None` if nothing changes. A rule that `has_failed` starts
/// again, even if its definition stays.
pub(super) fn next(
    old: Option<&Rule>,
    request: &RuleRequest,
    has_failed: bool,
) -> Result<Option<Rule>, SwitchError> {
    let (name, grants) = (&request.name, &request.grants);
    check_message(request.message.as_deref())?;
    if !is_plain_name(name) {
        return Err(RuleError::Name.into());
    }
    if old.is_some_and(|old| !grants.cover(&old.scope)) {
        return Err(RuleError::ForeignRule(name.clone()).into());
    }
    let unknown = || RuleError::NoSuchRule(name.clone());
    let live = old.filter(|old| old.current.is_some());
    let (base, current) = match &request.switch {
        RuleSwitch::Put {
            prefix,
            module,
            settings,
            warns,
        } => {
            let settings = settings.apply_to(Settings::new(), MAX_SETTINGS_BYTES)?;
            let version = RuleVersion {
                settings,
                warns: *warns,
                ..version_of(module)
            };
            (place(live, prefix, request)?, Some(version))
        }
        RuleSwitch::Patch {
            module,
            settings,
            warns,
        } => {
            let (rule, before) = live
                .and_then(|rule| Some((rule, rule.current.as_ref()?)))
                .ok_or_else(unknown)?;
            let version = RuleVersion {
                settings: settings.apply_to(before.settings.clone(), MAX_SETTINGS_BYTES)?,
                warns: warns.unwrap_or(before.warns),
                ..module.as_ref().map_or_else(|| before.clone(), version_of)
            };
            (rule.clone(), Some(version))
        }
        RuleSwitch::Remove => (old.ok_or_else(unknown)?.clone(), None),
        RuleSwitch::RollBack => return Ok(rolled_back(old.ok_or_else(unknown)?, request)?),
    };
    let definition = |version: &RuleVersion| {
        (
            version.module.clone(),
            version.settings.clone(),
            version.warns,
        )
    };
    let is_same = base.current.as_ref().map(definition) == current.as_ref().map(definition);
    if is_same && !has_failed {
        return Ok(None);
    }
    Ok(Some(Rule {
        previous: if is_same { base.previous } else { base.current },
        current: current.map(|version| RuleVersion {
            message: request.message.clone(),
            ..version
        }),
        is_rolled_back: false,
        user: request.user.clone(),
        since: 0,
        pairs_since: 0,
        ..base
    }))
}

/// The version that checks writes while `new` builds its private pairs, with the origin of its own pairs. Without it, a fix of a
/// rule for unique values would let duplicates in.
pub(super) fn outgoing(
    old: Rule,
    progress: &RuleProgress,
    new: &Rule,
) -> Option<(Option<RuleVersion>, LogIndex)> {
    new.current.as_ref().filter(|version| !version.warns)?;
    if !progress.is_active() {
        return Some((old.outgoing, old.outgoing_since));
    }
    let loses_pairs = progress.used_bytes > 0 && new.pairs_since != old.pairs_since;
    Some((
        old.current.filter(|version| loses_pairs && !version.warns),
        old.pairs_since,
    ))
}

fn version_of(module: &RuleModule) -> RuleVersion {
    RuleVersion {
        module: module.id.0.to_vec().into(),
        ready: module.ready.clone(),
        ..RuleVersion::default()
    }
}

/// The rule that exists for this prefix, or a new one without a version.
fn place(live: Option<&Rule>, prefix: &str, request: &RuleRequest) -> Result<Rule, RuleError> {
    if prefix.len() > MAX_PREFIX_BYTES {
        return Err(RuleError::LongPrefix(MAX_PREFIX_BYTES));
    }
    if prefix.contains('*') {
        return Err(RuleError::Star(prefix.to_owned()));
    }
    let scope = request
        .grants
        .covering(prefix)
        .ok_or_else(|| RuleError::ForeignPrefix(prefix.to_owned()))?;
    match live {
        Some(rule) if rule.scope != *scope => Err(RuleError::OtherOwner {
            name: rule.name.clone(),
            scope: rule.scope.clone(),
        }),
        Some(rule) if rule.prefix == prefix => Ok(rule.clone()),
        Some(rule) => Err(RuleError::OtherPrefix {
            name: rule.name.clone(),
            prefix: rule.prefix.clone(),
        }),
        None => Ok(Rule {
            name: request.name.clone(),
            prefix: prefix.to_owned(),
            scope: scope.clone(),
            ..Rule::default()
        }),
    }
}

fn rolled_back(old: &Rule, request: &RuleRequest) -> Result<Option<Rule>, RuleError> {
    if old.is_rolled_back {
        return Ok(None);
    }
    let previous = old
        .previous
        .clone()
        .ok_or_else(|| RuleError::NoPrevious(old.name.clone()))?;
    Ok(Some(Rule {
        current: Some(previous),
        previous: None,
        is_rolled_back: true,
        user: request.user.clone(),
        since: 0,
        pairs_since: 0,
        ..old.clone()
    }))
}

/// Fails if `rule` and the other ones of `all` are too many or too large.
pub(super) fn expect_within_limits<'a>(
    rule: &'a Rule,
    all: impl Iterator<Item = &'a Rule>,
) -> Result<(), RuleError> {
    let mut rules: Vec<&Rule> = all
        .filter(|other| other.name != rule.name)
        .chain([rule])
        .collect();
    let expect = |rules: &[&Rule], (count, bytes), whose| {
        let is_within =
            rules.len() <= count && rules.iter().map(|rule| rule.bytes()).sum::<usize>() <= bytes;
        is_within.then_some(()).ok_or(RuleError::TooMany {
            whose,
            count,
            bytes,
        })
    };
    expect(&rules, IN_CLUSTER, "a cluster has")?;
    rules.retain(|other| !rule.scope.is_empty() && other.scope == rule.scope);
    expect(&rules, IN_SCOPE, "the right for one prefix allows")
}

#[cfg(test)]
mod tests {
    use rkv_types::ModuleId;
    use rkv_types::settings::Edits;

    use super::*;
    use crate::Grants;

    fn put(prefix: &str, module: u8) -> RuleSwitch {
        let module = RuleModule {
            id: ModuleId([module; 32]),
            ready: None,
        };
        RuleSwitch::Put {
            prefix: prefix.to_owned(),
            module,
            settings: Edits::default(),
            warns: false,
        }
    }

    /// Applies a request with the right for `granted`. Returns whether the rule has changed.
    fn ask(
        rule: &mut Option<Rule>,
        granted: &str,
        switch: RuleSwitch,
    ) -> Result<bool, SwitchError> {
        let grants = Grants(vec![granted.to_owned()]);
        let request = RuleRequest {
            name: "a".to_owned(),
            switch,
            is_tried: true,
            message: None,
            user: None,
            grants,
        };
        let new = next(rule.as_ref(), &request, false)?;
        Ok(new.map(|new| *rule = Some(new)).is_some())
    }

    #[test]
    fn rule_changes_can_be_rolled_back_and_are_idempotent() {
        let mut rule = None;
        for (switch, module) in [
            (put("a/", 1), Some(1)),
            (put("a/", 2), Some(2)),
            (RuleSwitch::RollBack, Some(1)),
            (RuleSwitch::Remove, None),
            (RuleSwitch::RollBack, Some(1)),
        ] {
            assert!(ask(&mut rule, "", switch.clone()).unwrap());
            assert!(!ask(&mut rule, "", switch).unwrap());
            assert_eq!(rule.as_ref().unwrap().module().map(|id| id.0[0]), module);
        }
        let moved = ask(&mut rule, "", put("b/", 1));
        assert!(matches!(
            moved,
            Err(SwitchError::Rule(RuleError::OtherPrefix { .. }))
        ));
    }

    #[test]
    fn a_team_can_change_only_the_rules_created_in_its_own_scope() {
        let (mut of_platform, mut of_team) = (None, None);
        ask(&mut of_platform, "", put("a/", 1)).unwrap();
        for switch in [put("a/", 2), RuleSwitch::Remove, RuleSwitch::RollBack] {
            let denied = ask(&mut of_platform, "a/", switch);
            assert!(matches!(
                denied,
                Err(SwitchError::Rule(RuleError::ForeignRule(_)))
            ));
        }
        let outside = ask(&mut of_team, "a/", put("a", 1));
        assert!(matches!(
            outside,
            Err(SwitchError::Rule(RuleError::ForeignPrefix(_)))
        ));
        ask(&mut of_team, "a/", put("a/b/", 1)).unwrap();
        // Root would take the rule for its own, and the team could still change it.
        let taken = ask(&mut of_team, "", put("a/b/", 2));
        assert!(matches!(
            taken,
            Err(SwitchError::Rule(RuleError::OtherOwner { .. }))
        ));
        // The team's code must not get to read more when root changes it.
        ask(&mut of_team, "", RuleSwitch::Remove).unwrap();
        ask(&mut of_team, "", RuleSwitch::RollBack).unwrap();
        assert_eq!(of_team.unwrap().scope, "a/");
    }

    #[test]
    fn the_rule_limit_of_one_team_does_not_block_other_teams() {
        let rule = |name: usize, scope: &str| Rule {
            name: name.to_string(),
            scope: scope.to_owned(),
            ..Rule::default()
        };
        let all: Vec<Rule> = (0..IN_SCOPE.0).map(|name| rule(name, "a/")).collect();
        for (new, is_allowed) in [
            (rule(0, "a/"), true),
            (rule(99, "a/"), false),
            (rule(99, "b/"), true),
            (rule(99, ""), true),
        ] {
            assert_eq!(expect_within_limits(&new, all.iter()).is_ok(), is_allowed);
        }
    }
}
