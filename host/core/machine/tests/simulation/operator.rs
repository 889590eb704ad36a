//! Steps of administration, with the entries that a leader proposes for them.

use std::collections::BTreeSet;

use crate::kept::END_MS;
use rkv_auth::Kind;
use rkv_types::{Limits, LogIndex, MAIN_MACHINE, ModuleId};
use rkv_wire::{Activation, Checkpoint, Proposal, StateSource, versions};

use crate::Checked;
use crate::model::{Expected, Name};
use crate::node::Purpose;
use crate::rows::Op;
use crate::world::{World, addressed, plain_activation};

/// The machines that come and go.
const NAMES: [Name; 3] = ["a", "b", "c"];

/// A memory limit that is soon reached.
pub(crate) const TIGHT: u64 = 8 << 20;
/// A memory limit that is never reached.
const ROOMY: u64 = 64 << 20;

/// A quota that is soon reached.
const SMALL_QUOTA: u64 = 48 << 10;
/// A quota that is never reached.
const LARGE_QUOTA: u64 = 1 << 30;

/// The fuel after which a flush point is due, at the newest log version.
const CUT_FUEL: u64 = 300_000_000;

/// Whether rows of `bytes` leave room for several copies within `limit`, as the older rules require.
pub(crate) fn is_light(bytes: u64, limit: u64) -> bool {
    bytes <= limit / 16
}

impl World<'_> {
    pub(crate) fn operator_step(&mut self) -> Checked {
        let name = self.some_machine();
        let machine = self.model.machine(name);
        if machine.protected().count() > 0 && !machine.is_quarantined && self.chance(20) {
            self.kept_step(name);
            return Ok(());
        }
        let machine = self.model.machine(name);
        if machine.module.is_none() {
            return self.give_first_module(name);
        }
        if machine.is_quarantined {
            return match self.rng.u32(..4) {
                0 => self.reset(name, false),
                1 => self.add_machine(),
                _ => self.checkpoint_with_snapshot(),
            };
        }
        match self.rng.u32(..100) {
            0..14 => return self.add_machine(),
            14..18 => self.remove_machine(),
            18..30 => return self.migrate(name),
            30..33 => return self.reset(name, true),
            33..35 => return self.reset(name, false),
            35..39 => self.roll_back(name),
            39..46 => self.go_to_previous(name),
            46..56 => return self.replay_from_snapshot(name),
            56..58 => self.drop_previous(name),
            58..62 if self.troubles.foreign_engines => self.activate_for_foreign_engine(name),
            62..74 if self.troubles.removed_modules => self.remove_module(),
            74..86 if self.troubles.rights => self.change_rights(),
            92..97 if self.troubles.faulty_disks && self.model.state.has_new_rules => {
                self.switch_alarm();
            }
            97.. if self.model.state.has_new_rules => self.kept_step(name),
            86..92 => return self.checkpoint_with_snapshot(),
            _ => {
                let checkpoint = Proposal::Checkpoint(self.lead()?.checkpoint(name)?);
                self.propose_to(name, "checkpoint", checkpoint, Expected::DONE);
            }
        }
        Ok(())
    }

    pub(crate) fn raise_version(&mut self) {
        self.model.state.has_new_rules = true;
        for raise in versions::raising(0, versions::newest_log(), crate::store::SECRET) {
            self.propose("raise", "to the newest log version", raise, Expected::DONE);
        }
    }

    pub(crate) fn change_rights(&mut self) {
        let change = Kind::AddRole(format!("role-{}", self.record.end())).into();
        self.model.auth_revision += 1;
        let details = format!("revision {}", self.model.auth_revision);
        self.propose("rights", details, Proposal::Auth(change), Expected::DONE);
    }

    fn switch_alarm(&mut self) {
        let (member, alarms) = (self.record.end() % 3, &mut self.model.state.alarms);
        let is_raised = !alarms.remove(&member) && alarms.insert(member);
        let alarm = Proposal::Alarm { member, is_raised };
        self.propose("alarm", member, alarm, Expected::DONE);
    }

    pub(crate) fn checkpoint_with_snapshot(&mut self) -> Checked {
        let checkpoint = Proposal::Checkpoint(Checkpoint {
            snapshot: true,
            ..self.lead()?.checkpoint(MAIN_MACHINE)?
        });
        self.propose("checkpoint", "with a snapshot", checkpoint, Expected::DONE);
        Ok(())
    }

    /// Simulates `PUT /machines/NAME`, which may be interrupted before its activation.
    pub(crate) fn add_machine(&mut self) -> Checked {
        let name = self.rng.choice(NAMES).unwrap();
        let known = self.model.state.machines.get(name);
        let active = known.and_then(|machine| machine.module);
        self.model.add_machine(name, self.record.end());
        let machine = name.parse().unwrap();
        let proposal = Proposal::AddMachine { machine };
        self.propose("add machine", name, proposal, Expected::DONE);
        match active {
            None if self.chance(85) => self.give_first_module(name)?,
            // A leader whose machine is still loading mistakes it for a new machine.
            Some(module) if self.troubles.repeated_additions && self.model.state.has_new_rules => {
                let is_quarantined = self.model.machine(name).is_quarantined;
                let activation = Activation {
                    only_first: true,
                    keep_previous: !is_quarantined,
                    ..self.activation(module, StateSource::Reset, 0)
                };
                let expected = if is_quarantined {
                    Expected::Anything
                } else {
                    Expected::Rejected
                };
                let proposal = Proposal::Activate(activation);
                self.propose_to(name, "add machine again", proposal, expected);
            }
            _ => {}
        }
        Ok(())
    }

    pub(crate) fn give_first_module(&mut self, name: Name) -> Checked {
        let module = self.some_module()?;
        let mut activation = self.activation(module, StateSource::Reset, 0);
        activation.only_first = self.model.state.has_new_rules;
        self.activate("first module", name, activation);
        Ok(())
    }

    fn remove_machine(&mut self) {
        let name = self.rng.choice(NAMES).unwrap();
        self.model.remove_machine(name);
        let machine = name.parse().unwrap();
        let proposal = Proposal::RemoveMachine { machine };
        self.propose("remove machine", name, proposal, Expected::DONE);
    }

    pub(crate) fn migrate(&mut self, name: Name) -> Checked {
        let module = self.some_module()?;
        let bytes = self.model.machine(name).rows.peak_bytes;
        let mut activation = self.activation(module, StateSource::Migrate, bytes);
        let rows = &self.model.machine(name).rows;
        let too_many = rows.clone().adopted(Some(SMALL_QUOTA)).fits(Op::Note) == Some(false);
        if too_many && !rows.is_stored() && activation.limits.quota_bytes > 0 && self.chance(30) {
            activation.limits.quota_bytes = SMALL_QUOTA;
        }
        // Usually a different module is active, so that the activation is rejected.
        activation.expect = self.chance(10).then_some(module);
        self.activate("migrate", name, activation);
        Ok(())
    }

    pub(crate) fn activate_with_default_limits(&mut self) -> Checked {
        let module = self.some_module()?;
        let activation = Activation {
            limits: Limits::DEFAULT,
            ..self.activation(module, StateSource::Migrate, 0)
        };
        self.activate("migrate", MAIN_MACHINE, activation);
        Ok(())
    }

    fn reset(&mut self, name: Name, keep_previous: bool) -> Checked {
        let module = self.some_module()?;
        let mut activation = Activation {
            keep_previous,
            ..self.activation(module, StateSource::Reset, 0)
        };
        if self.model.machine(name).is_quarantined {
            activation.keeping.ends_ms = None;
        }
        if keep_previous {
            // A client repeats its request.
            if self.record.end().is_multiple_of(2) {
                self.activate("reset", name, activation.clone());
            }
            self.activate("reset", name, activation);
            return Ok(());
        }
        self.activate("forced reset", name, activation);
        self.checkpoint_with_snapshot()
    }

    fn roll_back(&mut self, name: Name) {
        let machine = self.model.machine(name);
        let (expect, bytes) = (machine.module, machine.rows.peak_bytes);
        if let Some(module) = machine.before() {
            let mut activation = self.activation(module, StateSource::Migrate, bytes);
            (activation.expect, activation.is_rollback) = (expect, true);
            self.activate("roll back", name, activation);
        }
    }

    fn go_to_previous(&mut self, name: Name) {
        if let Some(kept) = self.model.machine(name).kept.clone() {
            self.go_back(name, &kept, StateSource::Previous);
        }
    }

    fn drop_previous(&mut self, name: Name) {
        self.model.machine(name).displace_kept();
        let proposal = Proposal::DropPrevious;
        self.propose_to(name, "drop previous", proposal, Expected::DONE);
    }

    /// No node can run the module, so the machine is quarantined on all of them until a forced reset.
    fn activate_for_foreign_engine(&mut self, name: Name) {
        let machine = self.model.machine(name);
        machine.is_quarantined = true;
        let module = machine.module.unwrap();
        let activation = Proposal::Activate(Activation {
            fingerprint: [0xff; 32],
            spares_last_copy: false,
            ..self.activation(module, StateSource::Migrate, 0)
        });
        self.propose_to(name, "foreign engine", activation, Expected::Unapplied);
    }

    fn replay_from_snapshot(&mut self, name: Name) -> Checked {
        let module = self.some_module()?;
        let machine = self.model.machine(name);
        let (is_stored, first_base) = (machine.rows.is_stored(), machine.first_base);
        if is_stored || self.record.has_maps && self.chance(20) {
            let base = first_base - u64::from(!is_stored);
            let activation = self.activation(module, StateSource::Snapshot(base), 0);
            self.activate("from no base", name, activation);
            return Ok(());
        }
        if self.common_snapshot(name)?.is_none() {
            self.checkpoint_with_snapshot()?;
            self.catch_up_all()?;
            for replica in &mut self.replicas {
                replica.write_now(Purpose::Kept, &mut self.record)?;
            }
            // Otherwise there would be nothing to replay.
            if self.troubles.rights {
                self.change_rights();
            }
            (0..self.rng.u32(..16)).for_each(|_| self.send_some(name));
        }
        let hold = Proposal::Checkpoint(Checkpoint {
            hold: true,
            ..Checkpoint::default()
        });
        self.propose("hold", "of snapshots", hold, Expected::DONE);
        let Some(base) = self.common_snapshot(name)? else {
            return self.checkpoint_with_snapshot();
        };
        self.try_to_replace_snapshots()?;
        let bytes = self.model.machine(name).rows.peak_bytes;
        let activation = Activation {
            keep_previous: false,
            skip: self.lead()?.left_out_after(name, base)?,
            ..self.activation(module, StateSource::Snapshot(base), bytes)
        };
        self.last_replay = Some(self.record.end());
        self.activate("from snapshot", name, activation);
        self.checkpoint_with_snapshot()
    }

    /// One replica writes as many snapshots as the pin allows, while the log grows and perhaps after a power failure.
    fn try_to_replace_snapshots(&mut self) -> Checked {
        let place = self.rng.usize(..self.replicas.len());
        if self.chance(25) {
            self.replicas[place].lose_power(self.rng.u64(..), &mut self.record)?;
        }
        for _ in 0..self.rng.u32(..3) {
            self.append(None, Expected::DONE);
            let replica = &mut self.replicas[place];
            replica.catch_up(&mut self.rng, &mut self.record)?;
            replica.write_now(Purpose::Kept, &mut self.record)?;
        }
        Ok(())
    }

    /// The newest snapshot of the machine's present state that all replicas have.
    fn common_snapshot(&mut self, name: Name) -> Checked<Option<LogIndex>> {
        self.catch_up_all()?;
        let mut common: Option<BTreeSet<LogIndex>> = None;
        for replica in &mut self.replicas {
            let own: BTreeSet<_> = replica.node().status(name)?.snapshots.into_iter().collect();
            common = Some(common.map_or_else(|| own.clone(), |common| &common & &own));
        }
        let since = self.model.machine(name).first_base;
        Ok(common
            .and_then(|mut all| all.pop_last())
            .filter(|base| *base >= since))
    }

    /// An activation with enough memory for rows of `bytes`.
    pub(crate) fn activation(
        &mut self,
        module: ModuleId,
        state: StateSource,
        bytes: u64,
    ) -> Activation {
        let is_tight = is_light(bytes, TIGHT) && self.chance(65);
        let mut limits = Limits {
            memory_bytes: if is_tight { TIGHT } else { ROOMY },
            ..Limits::DEFAULT
        };
        if self.record.modules.is_stored(module) {
            let is_small = bytes <= SMALL_QUOTA / 2 && self.chance(40);
            limits.quota_bytes = if is_small { SMALL_QUOTA } else { LARGE_QUOTA };
            // A trap is charged the full fuel limit, so a flush point comes a few commands after each trap.
            limits.fuel_per_entry = CUT_FUEL - self.rng.u64(..2_000_000);
        }
        let (index, has_new_rules) = (self.record.end(), self.model.state.has_new_rules);
        let engine = &self.record.modules.engine;
        let mut activation = plain_activation(module, state, limits, engine);
        activation.time_ms = self.steady_ms;
        activation.spares_last_copy = index.is_multiple_of(3);
        activation.user = has_new_rules.then(|| "root".to_owned());
        activation.keeping.ends_ms = END_MS.filter(|_| has_new_rules && !index.is_multiple_of(4));
        activation
    }

    pub(crate) fn activate(&mut self, kind: &'static str, name: Name, activation: Activation) {
        let was_stored = self.model.machine(name).rows.is_stored();
        let expected = self.model.activate(name, &activation, self.record.end());
        let is_stored = self.record.modules.is_stored(activation.module);
        let change = change_of(activation.state, (was_stored, is_stored), &expected);
        self.record.history.count(change.unwrap_or(kind));
        let details = format!(
            "{name}: {} with {} MiB, {:?}, expecting {expected:?}",
            self.record.modules.label(activation.module),
            activation.limits.memory_bytes >> 20,
            activation.state,
        );
        let proposal = addressed(name, Proposal::Activate(activation));
        self.propose(kind, details, proposal, expected);
    }
}

/// The kind of an activation in the history, if it involves a map. `stored` tells whether the old and the new module
/// are stored machines.
fn change_of(state: StateSource, stored: (bool, bool), reply: &Expected) -> Option<&'static str> {
    Some(match (reply, state, stored) {
        (Expected::Refused, _, (true, true)) => "refused adoption",
        (Expected::Exactly(_), StateSource::Migrate, (true, true)) => "adoption",
        (Expected::Exactly(_), StateSource::Migrate, (false, true)) => "into a map",
        (Expected::Exactly(_), StateSource::Migrate, (true, false)) => "out of a map",
        (Expected::Exactly(_), StateSource::Previous, (true, true)) => "previous map",
        (Expected::Exactly(_), StateSource::Previous, (true, false) | (false, true)) => {
            "previous kind"
        }
        _ => return None,
    })
}
