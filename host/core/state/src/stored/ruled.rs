//! Lends a store to its [rules](crate::key_rules).

use rkv_wasm::{Cause, Context, Scope, Touches};

use super::{Done, Stored};
use crate::key_rules::{KeyRule, Lent, Progress, RuleSet, Scanned};
use crate::{Failed, StateError};

impl Stored {
    /// Runs these rules from now on, which are sorted by name. Must also follow each change of the module, at a flush point. Does
    /// nothing unless the module is a store that reports its changes.
    pub fn set_rules(&mut self, rules: Vec<KeyRule>) -> Result<(), StateError> {
        if self.setup.module.takes_rules() {
            self.access().reports = RuleSet::reports(&rules);
            self.rules = RuleSet::load(rules, self.map())?;
        } else {
            (self.access().reports, self.rules) = Default::default();
        }
        Ok(())
    }

    /// The progress of each rule, by its name.
    pub fn rule_progress(&self) -> impl Iterator<Item = (&str, &Progress)> {
        self.rules.progress()
    }

    /// The record of what the rules read and write. `None` without a rule.
    pub fn rule_touches(&mut self) -> Option<&mut Touches> {
        let has_rules = self.rule_progress().next().is_some();
        has_rules.then(|| &mut self.access().touches)
    }

    /// Passes the next existing keys to the first rule, outside of the log. For a copy of the store.
    pub fn scan_for_rule(&mut self, now: Context) -> Result<Scanned, StateError> {
        self.lend(now, |rules, scope| rules.scan(0, scope))
    }

    /// Lets the rules do their pending work, if some is due before this entry.
    pub(super) fn step_rules(&mut self, now: Context, is_tick: bool) -> Result<(), StateError> {
        if !self.rules.is_step_due(is_tick) {
            return Ok(());
        }
        self.lend(now, |rules, scope| rules.step(scope, now))
    }

    /// Passes the changes of the store's last call to the rules. [`Self::settle_rules`] must follow the transaction.
    pub(super) fn judge(&mut self, now: Context, cause: Cause, caller: Option<&str>) -> Done<()> {
        let mut reports = self.access().reports.take();
        if reports.is_empty() {
            return Ok(Ok(()));
        }
        let judged = self.lend(now, |rules, scope| {
            rules.judge(scope, &mut reports, cause, caller, now)
        })?;
        Ok(judged.map_err(Failed::Refused))
    }

    /// `has_stayed` is false if the transaction was undone.
    pub(super) fn settle_rules(&mut self, has_stayed: bool) -> Result<(), StateError> {
        let access = self.access.as_mut().expect("each call gives it back");
        Ok(self.rules.settle(&mut access.map, has_stayed)?)
    }

    fn lend<T>(
        &mut self,
        now: Context,
        work: impl FnOnce(&mut RuleSet, &mut Lent) -> Result<T, StateError>,
    ) -> Result<T, StateError> {
        let store = match self.for_commands.take() {
            Some(store) => store,
            None => self
                .setup
                .module
                .instantiate_stored(&self.setup.limits)
                .map_err(StateError::halted)?,
        };
        let mut scope = Some(Scope::new(self.access.take(), Some(store), now));
        let result = work(&mut self.rules, &mut scope);
        let scope = scope.expect("each call gives it back");
        (self.access, self.for_commands) = (scope.access, scope.store);
        let fuel = std::mem::take(&mut self.rules.fuel);
        self.count_fuel(fuel);
        result
    }
}
