//! Steps that keep, restore and delete states, and their model.

use rkv_types::{LogIndex, MAIN_MACHINE};
use rkv_wire::{Keeping, Proposal, Reply, StateSource};

use crate::model::{Expected, Kept, Machine, Name};
use crate::world::World;

/// Only an entry ends a protected state, so the time has no effect.
pub(crate) const END_MS: Option<u64> = Some(u64::MAX);

impl Machine {
    /// The states that every node must have, besides the rollback state.
    pub(crate) fn protected(&self) -> impl Iterator<Item = &Kept> {
        self.others
            .iter()
            .chain(self.kept.iter().filter(|kept| kept.is_protected))
    }

    /// The kept state that an activation starts with.
    pub(crate) fn source(&self, state: StateSource) -> Option<&Kept> {
        match state {
            StateSource::Previous => self.kept.as_ref(),
            StateSource::Kept(id) => self.protected().find(|kept| kept.until == id),
            _ => None,
        }
    }

    /// Ends the rollback state, unless it is protected.
    pub(crate) fn displace_kept(&mut self) {
        self.others
            .extend(self.kept.take().filter(|kept| kept.is_protected));
    }

    pub(crate) fn delete_kept(&mut self, id: LogIndex) {
        self.others.retain(|kept| kept.until != id);
        self.kept.take_if(|kept| kept.until == id);
    }
}

impl World<'_> {
    pub(crate) fn kept_step(&mut self, name: Name) {
        let machine = self.model.machine(name).clone();
        let chosen = self.rng.choice(machine.protected().collect::<Vec<_>>());
        match (self.rng.u32(..4), chosen) {
            (0, Some(kept)) => {
                self.model.machine(name).delete_kept(kept.until);
                let proposal = Proposal::DropKept(kept.until);
                self.propose_to(name, "delete kept", proposal, Expected::DONE);
            }
            (1 | 2, Some(kept)) => self.go_back(name, kept, StateSource::Kept(kept.until)),
            _ if name != MAIN_MACHINE && machine.module.is_some() => self.set_aside(name),
            _ => {}
        }
    }

    /// Returns to a kept state. Sometimes the state that this sets aside is too far for one transaction from its first change
    /// on. The model then cannot tell which states are in the map, which matters only for ordinary states.
    pub(crate) fn go_back(&mut self, name: Name, kept: &Kept, state: StateSource) {
        let mut activation = self.activation(kept.module, state, kept.rows.peak_bytes);
        let (is_far, has_new_rules) = (self.chance(30), self.model.state.has_new_rules);
        let machine = self.model.machine(name);
        if has_new_rules && !machine.is_empty && (is_far || machine.may_be_far) {
            machine.may_be_far = true;
            activation.keeping.ends_ms = END_MS;
            activation.keeping.max_rollback_bytes = is_far.then_some(0);
        } else if machine.may_be_far {
            return;
        }
        let kind = if state == StateSource::Previous {
            "previous"
        } else {
            "restore kept"
        };
        activation.expect = machine.module;
        self.activate(kind, name, activation);
    }

    fn set_aside(&mut self, name: Name) {
        let (index, machine) = (self.record.end(), self.model.machine(name));
        let mut expected = Expected::Refused;
        if !machine.rows.is_unwritable || machine.rows.is_stored() {
            machine.remove(index);
            let keys = self.model.keys.get_mut(name).unwrap();
            keys.activate(StateSource::Reset, 0, Some(true));
            expected = Expected::Exactly(Reply::Done);
        }
        let keeping = Keeping {
            ends_ms: END_MS,
            time_ms: self.steady_ms,
            ..Keeping::default()
        };
        self.propose_to(name, "set aside", Proposal::SetAside(keeping), expected);
    }
}
