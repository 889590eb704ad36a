//! The way back: which module a rollback activates, and what an activation does to the rollback state.
//!
//! The leader asks these rules before it proposes, and every node asks them again when it applies the entry.

use rkv_state::Rules;
use rkv_types::LogIndex;
use rkv_wire::{Activation, StateSource};

use super::{ActiveModule, KeptState};

/// What an activation does to the rollback state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fate {
    /// The present state becomes the rollback state.
    Replaced,
    /// The rollback state stays as it is, also if there is none.
    Stays,
    /// There is no rollback state afterwards.
    Dropped,
}

/// The part of a machine's metadata that the rules depend on.
#[derive(Debug, Clone, Copy)]
pub struct WayBack<'a> {
    pub(crate) active: Option<&'a ActiveModule>,
    pub(crate) history: &'a [ActiveModule],
    pub(crate) previous: Option<&'a KeptState>,
    pub(crate) state_since: LogIndex,
    /// Whether the present state is still that of a reset.
    pub(crate) is_empty: bool,
}

impl<'a> WayBack<'a> {
    /// The module of a plain rollback: the newest one that is not active or had other settings, with the limits that it had last.
    pub fn earlier_module(self) -> Option<&'a ActiveModule> {
        let active = self.active?;
        self.history
            .iter()
            .rfind(|earlier| !earlier.runs(active.module, &active.extras.settings))
    }

    /// Whether `activation` has the module and the settings that are active.
    pub(crate) fn is_active(self, activation: &Activation) -> bool {
        self.active
            .is_some_and(|active| active.runs(activation.module, &activation.extras.settings))
    }

    /// Whether a reset or a return to an earlier state has set the rollback state aside, with writes that the present
    /// state lacks.
    pub fn is_set_aside(self) -> bool {
        self.previous
            .is_some_and(|kept| !kept.was_empty && kept.until <= self.state_since)
    }

    /// Whether the rollback state is the last copy of its data. Besides a state that was set aside, that is the state from
    /// before a module that was abandoned: the present state has whatever that module has done.
    pub fn is_last_copy(self) -> bool {
        let is_before_abandoned = |kept: &KeptState| {
            !kept.was_empty
                && self
                    .earlier_module()
                    .is_some_and(|earlier| earlier.since >= kept.until)
        };
        self.is_set_aside() || self.previous.is_some_and(is_before_abandoned)
    }

    /// Whether the machine has anything that its removal would destroy.
    pub fn has_data(self) -> bool {
        self.active.is_some() && !self.is_empty || self.is_last_copy()
    }

    /// What `activation` does to the rollback state, if the activation succeeds.
    pub fn fate(self, activation: &Activation, rules: Rules) -> Fate {
        let is_active = self.is_active(activation);
        match activation.state {
            _ if !activation.keep_previous => Fate::Dropped,
            _ if !rules.spares_rollback_state || self.active.is_none() => Fate::Replaced,
            // Only the limits change.
            StateSource::Migrate if is_active => Fate::Stays,
            StateSource::Migrate if activation.is_rollback && self.previous.is_some() => {
                Fate::Stays
            }
            StateSource::Migrate | StateSource::Reset if self.is_empty && self.is_last_copy() => {
                Fate::Stays
            }
            _ => Fate::Replaced,
        }
    }

    /// Whether `activation` would destroy the last copy of a state.
    pub fn loses_last_copy(self, activation: &Activation, rules: Rules) -> bool {
        activation.state != StateSource::Previous
            && self.fate(activation, rules) != Fate::Stays
            && self.is_last_copy()
    }
}

#[cfg(test)]
mod tests {
    use rkv_types::{Description, Limits, ModuleId};

    use super::*;
    use crate::meta::MachineMeta;

    fn activation(module: u8, state: StateSource) -> Activation {
        Activation {
            module: ModuleId([module; 32]),
            time_ms: 0,
            limits: Limits::DEFAULT,
            fingerprint: [0; 32],
            expect: None,
            state,
            keep_previous: !matches!(state, StateSource::Snapshot(_)),
            skip: Vec::new(),
            only_first: false,
            user: None,
            is_rollback: false,
            spares_last_copy: false,
            keeping: rkv_wire::Keeping::default(),
            extras: Box::default(),
        }
    }

    /// `2` activates that module, `r2` with a reset and `s2` from a snapshot. `back` is a plain rollback.
    fn step_of(word: &str, way: WayBack<'_>) -> Activation {
        let module = word.as_bytes()[word.len() - 1].wrapping_sub(b'0');
        let number = |active: &ActiveModule| active.module.0[0];
        match word {
            "back" => Activation {
                is_rollback: true,
                ..activation(number(way.earlier_module().unwrap()), StateSource::Migrate)
            },
            "previous" => activation(number(&way.previous.unwrap().active), StateSource::Previous),
            _ if word.starts_with('r') => activation(module, StateSource::Reset),
            _ if word.starts_with('s') => activation(module, StateSource::Snapshot(0)),
            _ => activation(module, StateSource::Migrate),
        }
    }

    /// Runs the steps on module 1 with some data. `w` is a write. Returns the active module, the position of the step whose
    /// state is the rollback state, and whether the last step has destroyed a last copy.
    fn run(steps: &str, rules: Rules) -> (u8, Option<u64>, bool) {
        let (mut meta, mut loses) = (MachineMeta::default(), false);
        for (word, index) in ["r1", "w"].into_iter().chain(steps.split(' ')).zip(1..) {
            if word == "w" {
                meta.commands += 1;
                continue;
            }
            let step = step_of(word, meta.way_back());

            loses = meta.way_back().loses_last_copy(&step, rules);
            let next = ActiveModule {
                module: step.module,
                description: Description {
                    name: String::new(),
                    version: String::new(),
                    schema: 1,
                    reads_schemas: Vec::new(),
                    protocols: Vec::new(),
                    stored: false,
                },
                limits: step.limits.clone(),
                fingerprint: step.fingerprint,
                since: index,
                time_ms: None,
                user: None,
                secret: None,
                extras: Box::default(),
            };
            let shelf = meta.shelf_after(&step, next.since, rules);
            meta.activate(next, &step, shelf, rules);
        }
        let active = meta.active.unwrap().module.0[0];
        (active, meta.previous.map(|kept| kept.until - 2), loses)
    }

    #[test]
    fn activation_and_rollback_sequences_end_with_the_expected_module_and_rollback_state() {
        #[rustfmt::skip]
        let table = [
            // steps                 active, the step before which the rollback state was present, loses a last copy
            ("2 w 3",                (3, Some(3), false)),
            ("1",                    (1, None,    false)),
            ("2 w 2 2",              (2, Some(1), false)),
            ("2 2 back",             (1, Some(1), false)),
            ("2 w back",             (1, Some(1), false)),
            ("2 w back back",        (2, Some(1), false)),
            ("2 w back previous",    (1, Some(4), false)),
            ("2 w back 1",           (1, Some(1), false)),
            ("2 w back 3",           (3, Some(4), true)),
            ("2 r2 back",            (1, Some(2), false)),
            ("r1 r1",                (1, Some(1), false)),
            ("r1 r2 3 r3",           (3, Some(1), false)),
            ("r1 w 1",               (1, Some(1), false)),
            ("r1 w r1",              (1, Some(3), true)),
            ("r1 w 2",               (2, Some(3), true)),
            ("r1 s1",                (1, None,    true)),
            ("r2 previous",          (1, Some(2), false)),
            ("r2 previous 3",        (3, Some(3), false)),
            ("r2 previous previous r2", (2, Some(3), false)),
            ("2 w previous 3",       (3, Some(4), true)),
            ("2 w s3",               (3, None,    false)),
        ];
        for (steps, expected) in table {
            assert_eq!(run(steps, Rules::NEWEST), expected, "{steps}");
        }
    }

    #[test]
    fn before_log_version_12_each_activation_replaces_the_rollback_state() {
        assert_eq!(run("2 2 back", Rules::of(11)), (1, Some(3), false));
        assert_eq!(run("r1 r1", Rules::of(11)), (1, Some(2), true));
    }

    #[test]
    fn changes_of_limits_do_not_push_the_earlier_module_out_of_the_history() {
        let steps = format!("{}back", "2 ".repeat(200));
        assert_eq!(run(&steps, Rules::NEWEST).0, 1);
    }
}
