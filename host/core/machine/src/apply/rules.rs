//! The rules on keys. Their definitions are machine metadata, so they outlast each switch of the store. `rkv-state` runs them.

use std::sync::Arc;

use rkv_state::KeyRule;
use rkv_types::LogIndex;
use rkv_wire::{Rule, RuleVersion};

use super::Machine;
use crate::error::MachineError;
use crate::meta::MachineMeta;
use crate::registry::Registry;

/// The number of removed rules of one scope that a rollback can still bring back.
const MAX_REMOVED: usize = 16;

impl MachineMeta {
    /// Applies the entry at `index`, which cannot fail.
    pub(super) fn set_rule(&mut self, rule: &Rule, index: LogIndex) {
        let pairs_since = if rule.pairs_since == 0 {
            index
        } else {
            rule.pairs_since
        };
        let rules = Arc::make_mut(&mut self.rules);
        rules.insert(
            rule.name.clone(),
            Rule {
                since: index,
                pairs_since,
                ..rule.clone()
            },
        );
        let removed = || {
            rules
                .values()
                .filter(|other| other.current.is_none() && other.scope == rule.scope)
        };
        let oldest = removed()
            .min_by_key(|rule| rule.since)
            .filter(|_| removed().count() > MAX_REMOVED);
        if let Some(name) = oldest.map(|rule| rule.name.clone()) {
            rules.remove(&name);
        }
    }
}

impl Registry {
    /// A rule with its module, which is compiled if necessary. `None` if the rule was removed.
    ///
    /// # Errors
    /// If this node cannot load the module.
    pub fn load_rule(&self, rule: &Rule) -> Result<Option<KeyRule>, MachineError> {
        rule.current
            .as_ref()
            .map(|version| self.load_version(rule, version))
            .transpose()
    }

    /// The rules that run beside a store with this metadata.
    pub(crate) fn load_rules(&self, meta: &MachineMeta) -> Result<Vec<KeyRule>, MachineError> {
        let mut rules = Vec::new();
        for rule in meta.rules.values() {
            rules.extend(self.load_rule(rule)?);
            if let Some(version) = &rule.outgoing {
                rules.push(KeyRule {
                    pairs_since: rule.outgoing_since,
                    is_outgoing: true,
                    ..self.load_version(rule, version)?
                });
            }
        }
        Ok(rules)
    }

    fn load_version(&self, rule: &Rule, version: &RuleVersion) -> Result<KeyRule, MachineError> {
        Ok(KeyRule {
            name: rule.name.clone(),
            module: self
                .load(version.module_id())?
                .with_settings(&version.settings),
            prefix: rule.prefix.clone(),
            readable: rule.scope.clone(),
            warns: version.warns,
            ignores_values: version.ignores_values,
            since: rule.since,
            pairs_since: rule.pairs_since,
            is_outgoing: false,
        })
    }
}

impl Machine {
    /// Gives the rules to the state. Must follow each change of either, before the flush point.
    pub(super) fn follow_rules(&mut self) -> Result<(), MachineError> {
        let Some(stored) = self.state.as_mut().and_then(|state| state.stored()) else {
            return Ok(());
        };
        let registry = &self.context.catalog.stores.registry;
        Ok(stored.set_rules(registry.load_rules(&self.meta)?)?)
    }
}
