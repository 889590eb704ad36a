//! The model of a cluster. It applies each entry once, and has no snapshots, batches or replays.

use std::collections::{BTreeMap, BTreeSet};

use rkv_state::DiskPressure;
use rkv_types::{LogIndex, MAIN_MACHINE, ModuleId, TrapKind};
use rkv_wire::{Activation, Reply, StateSource};

use crate::keys::{Key, Keys};
use crate::rows::{Context, Op, Rows, is_summary};

pub(crate) type Name = &'static str;

/// How long a map keeps the rollback state.
pub(crate) const DAY_MS: u64 = 24 * 60 * 60 * 1_000;

/// The replies that are correct for an entry.
#[derive(Debug, Clone)]
pub(crate) enum Expected {
    Exactly(Reply),
    /// The reply of the original command at this index, or its substitute once the full reply was
    /// dropped.
    Repeated(LogIndex, Reply),
    Refused,
    Rejected,
    Unapplied,
    /// Any reply, because a halted machine cannot know the outcome.
    Anything,
}

impl Expected {
    pub(crate) const DONE: Self = Self::Exactly(Reply::Done);

    pub(crate) fn allows(&self, reply: &Reply) -> bool {
        match (self, reply) {
            (Self::Repeated(first, Reply::Response(_)), Reply::AlreadyApplied { index }) => {
                first == index
            }
            (Self::Repeated(_, Reply::Refused(first)), Reply::Refused(now)) => {
                first.code == now.code
            }
            (
                Self::Exactly(Reply::Response(expected))
                | Self::Repeated(_, Reply::Response(expected)),
                Reply::Response(found),
            ) => is_summary(found, expected),
            (Self::Exactly(expected) | Self::Repeated(_, expected), _) => expected == reply,
            (Self::Refused, Reply::Refused(_))
            | (Self::Rejected, Reply::Rejected(_))
            | (Self::Unapplied, Reply::Unapplied(_))
            | (Self::Anything, _) => true,
            _ => false,
        }
    }
}

/// A command as a client sends it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Request {
    pub(crate) op: Op,
    pub(crate) caller: Option<&'static str>,
    pub(crate) key: Option<u64>,
    pub(crate) auth_revision: u64,
    /// Only for a stored machine without timers, and a command that adds rows.
    pub(crate) pressure: DiskPressure,
}

impl Request {
    pub(crate) fn plain(op: Op) -> Self {
        Self {
            op,
            caller: None,
            key: None,
            auth_revision: 0,
            pressure: DiskPressure::None,
        }
    }

    pub(crate) fn key(&self) -> Option<Key> {
        self.key.map(|key| (self.caller, key))
    }
}

/// The rollback state.
#[derive(Debug, Clone)]
pub(crate) struct Kept {
    pub(crate) module: ModuleId,
    pub(crate) until: LogIndex,
    pub(crate) rows: Rows,
    commands: u64,
    pub(crate) is_in_map: bool,
    /// Whether a rollback has left this state, which may then have rows that are added again.
    pub(crate) is_newer: bool,
    /// Whether only an entry can end the state.
    pub(crate) is_protected: bool,
    /// Whether a plain rollback has exempted the state from the limits, at least while it is the rollback state.
    is_spared: bool,
    was_empty: bool,
    /// Whether the present state does not descend from this one.
    is_set_aside: bool,
    /// The time of the first command after the activation.
    first_ms: Option<u64>,
}

impl Kept {
    fn can_give_way(&self) -> bool {
        self.is_in_map && !self.is_protected && !self.is_spared
    }

    /// Whether the rollback state has expired at a command at `steady_ms`. The first call starts the
    /// period.
    fn has_expired(&mut self, steady_ms: u64) -> bool {
        self.can_give_way() && steady_ms - *self.first_ms.get_or_insert(steady_ms) >= DAY_MS
    }
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Machine {
    /// The index of the entry that added the machine. The name may have been used before.
    pub(crate) since: LogIndex,
    pub(crate) module: Option<ModuleId>,
    /// The earlier activations, with their indexes.
    history: Vec<(ModuleId, LogIndex)>,
    activated_at: LogIndex,
    /// Whether the state has had no command since a reset.
    pub(crate) is_empty: bool,
    pub(crate) memory_limit: u64,
    pub(crate) rows: Rows,
    pub(crate) kept: Option<Kept>,
    /// The protected states other than the rollback state.
    pub(crate) others: Vec<Kept>,
    /// See `World::go_back`.
    pub(crate) may_be_far: bool,
    /// The last activation that did not migrate the state, or has replaced a stored machine.
    pub(crate) first_base: LogIndex,
    /// Set by an activation for another engine, the only cause of a quarantine that the model covers.
    pub(crate) is_quarantined: bool,
    commands: u64,
}

impl Machine {
    /// Whether no node can save the machine's state and read it back.
    pub(crate) fn is_troubled(&self) -> bool {
        self.is_quarantined || self.rows.is_broken() && !self.rows.is_stored()
    }

    /// Whether a leader would refuse to remove `module` because of this machine.
    pub(crate) fn needs(&self, module: ModuleId) -> bool {
        let kept = self.kept.as_ref().map(|kept| kept.module);
        self.is_quarantined
            || [self.module, self.before(), kept].contains(&Some(module))
            || self.others.iter().any(|other| other.module == module)
    }

    /// Takes the present state out of the machine, as an ordinary state that the switch at `until` has replaced.
    fn take_present(&mut self, until: LogIndex, next: Rows) -> Option<Kept> {
        let rows = std::mem::replace(&mut self.rows, next);
        Some(Kept {
            module: self.module?,
            until,
            rows,
            commands: self.commands,
            is_in_map: false,
            is_newer: false,
            is_protected: false,
            is_spared: false,
            was_empty: self.is_empty,
            is_set_aside: true,
            first_ms: None,
        })
    }

    pub(crate) fn remove(&mut self, index: LogIndex) {
        let present = self.take_present(index, Rows::default());
        self.displace_kept();
        for other in &mut self.others {
            other.is_in_map = false;
        }
        self.kept = present.map(|kept| Kept {
            is_protected: true,
            ..kept
        });
        (self.module, self.history, self.is_empty) = Default::default();
        self.first_base = index;
    }

    /// Updates the kept states and the rows for an activation that succeeds.
    fn switch(&mut self, activation: &Activation, index: LogIndex, rows: Rows, stays: bool) {
        let source = self
            .source(activation.state)
            .map(|kept| (kept.until, kept.is_in_map, kept.is_protected));
        let is_set_aside = activation.state != StateSource::Migrate;
        let is_in_map = source.map_or(
            !is_set_aside && self.rows.is_stored() && rows.is_stored(),
            |(_, is_in_map, _)| is_in_map,
        );
        let protects = activation.keeping.ends_ms.is_some();
        let present = self
            .take_present(index, rows)
            .filter(|_| activation.keep_previous);
        if let Some((id, _, false)) = source {
            self.delete_kept(id);
        }
        if let Some(kept) = self.kept.as_mut().filter(|_| stays) {
            kept.is_in_map &= is_in_map;
            kept.is_set_aside |= is_set_aside;
            kept.is_spared |= protects && activation.is_rollback && !kept.was_empty;
        } else if !stays {
            self.displace_kept();
            self.kept = present.map(|kept| Kept {
                is_in_map,
                is_set_aside,
                is_newer: source.is_some(),
                is_protected: protects && is_set_aside && !kept.was_empty,
                ..kept
            });
        }
        self.others
            .iter_mut()
            .for_each(|other| other.is_in_map &= is_in_map);
        if !activation.keep_previous && activation.state == StateSource::Reset && !protects {
            self.others.clear();
        }
    }

    fn earlier(&self) -> Option<&(ModuleId, LogIndex)> {
        let mut history = self.history.iter();
        history.rfind(|(module, _)| Some(*module) != self.module)
    }

    /// The module of a plain rollback.
    pub(crate) fn before(&self) -> Option<ModuleId> {
        self.earlier().map(|(module, _)| *module)
    }

    fn has_last_copy(&self) -> bool {
        let kept = self.kept.as_ref().filter(|kept| !kept.was_empty);
        kept.is_some_and(|kept| {
            kept.is_set_aside || self.earlier().is_some_and(|(_, at)| *at >= kept.until)
        })
    }

    /// Whether an activation leaves the rollback state alone, by the newest rules.
    fn spares_kept(&self, activation: &Activation) -> bool {
        let is_plain = activation.state == StateSource::Migrate;
        let starts_empty = self.is_empty && (is_plain || activation.state == StateSource::Reset);
        activation.keep_previous
            && (is_plain && self.module == Some(activation.module)
                || is_plain && activation.is_rollback && self.kept.is_some()
                || starts_empty && self.has_last_copy())
    }

    /// The state that an activation begins with, or the reply that it fails with.
    fn next_state(&self, activation: &Activation, stays: bool) -> Result<Rows, Expected> {
        let quota = Some(activation.limits.quota_bytes).filter(|quota| *quota > 0);
        if activation.expect.is_some() && activation.expect != self.module {
            return Err(Expected::Rejected);
        }
        let kept = self.source(activation.state);
        let kept = kept.filter(|kept| kept.module == activation.module);
        // From one stored machine to another, the pairs move without a snapshot.
        let is_stuck = |rows: &Rows| rows.is_broken() && !(rows.is_stored() && quota.is_some());
        let cannot_be_kept = !stays && self.rows.is_unwritable && !self.rows.is_stored();
        let rows = match (activation.state, kept) {
            (StateSource::Previous | StateSource::Kept(_), None) => Err(Expected::Rejected),
            (StateSource::Snapshot(base), _) if self.rows.is_stored() || base < self.first_base => {
                Err(Expected::Rejected)
            }
            _ if activation.keep_previous && cannot_be_kept => Err(Expected::Refused),
            (StateSource::Migrate, _) if is_stuck(&self.rows) => Err(Expected::Refused),
            (_, Some(kept)) if is_stuck(&kept.rows) => Err(Expected::Refused),
            (_, Some(kept)) => Ok(kept.rows.clone()),
            (StateSource::Reset, _) => Ok(Rows::default()),
            // All versions compute the same, so a replay must arrive at the state that was acknowledged.
            (StateSource::Migrate | StateSource::Snapshot(_), _) => Ok(self.rows.clone()),
        };
        let rows = rows?.adopted(quota);
        if rows.refuses_adopt || rows.fits(Op::Note) == Some(false) {
            return Err(Expected::Refused);
        }
        Ok(rows)
    }
}

/// The expected state after an entry, with which replicas are compared.
#[derive(Debug, Clone)]
pub(crate) struct State {
    pub(crate) machines: BTreeMap<Name, Machine>,
    /// Whether the log version was raised to the newest.
    pub(crate) has_new_rules: bool,
    pub(crate) alarms: BTreeSet<u64>,
}

#[derive(Debug)]
pub(crate) struct Model {
    pub(crate) state: State,
    pub(crate) modules: BTreeSet<ModuleId>,
    /// Names of machines that were removed, and perhaps added again.
    pub(crate) removed: BTreeSet<Name>,
    pub(crate) auth_revision: u64,
    pub(crate) keys: BTreeMap<Name, Keys>,
}

impl Model {
    pub(crate) fn new() -> Self {
        let mut model = Self {
            state: State {
                machines: BTreeMap::new(),
                has_new_rules: false,
                alarms: BTreeSet::new(),
            },
            modules: BTreeSet::new(),
            removed: BTreeSet::new(),
            auth_revision: 1,
            keys: BTreeMap::new(),
        };
        model.add_machine(MAIN_MACHINE, 0);
        model
    }

    pub(crate) fn add_machine(&mut self, name: Name, since: LogIndex) {
        let new = Machine {
            since,
            ..Machine::default()
        };
        self.state.machines.entry(name).or_insert(new);
        self.keys.entry(name).or_default();
    }

    pub(crate) fn remove_machine(&mut self, name: Name) {
        if self.state.machines.remove(name).is_some() {
            self.removed.insert(name);
        }
        self.keys.remove(name);
    }

    pub(crate) fn machine(&mut self, name: Name) -> &mut Machine {
        self.state.machines.get_mut(name).unwrap()
    }

    /// The time by which the idempotency keys of a machine age.
    pub(crate) fn key_ms(&self, name: Name, steady_ms: u64) -> u64 {
        match self.state.machines.get(name) {
            Some(machine) if !self.state.has_new_rules => machine.rows.clock(steady_ms),
            _ => steady_ms,
        }
    }

    pub(crate) fn command(&mut self, name: Name, request: Request, context: Context) -> Expected {
        let of_keys = Context {
            steady_ms: self.key_ms(name, context.steady_ms),
            ..context
        };
        let Some(machine) = self.state.machines.get_mut(name) else {
            return Expected::Rejected;
        };
        let keys = self.keys.get_mut(name).unwrap();
        let steady_ms = machine.rows.clock(context.steady_ms);
        machine.commands += u64::from(request.op != Op::Tick || !self.state.has_new_rules);
        machine.is_empty = false;
        if machine.is_quarantined {
            return Expected::Unapplied;
        }
        if machine.module.is_none() {
            return Expected::Exactly(Reply::NoModule);
        }
        let known = |key| keys.known(key, of_keys.steady_ms);
        match request.key().and_then(known) {
            Some(first) if first.op != request.op => return Expected::Exactly(Reply::KeyReused),
            Some(first) => return Expected::Repeated(first.index, first.reply.clone()),
            None => {}
        }
        if (1..self.auth_revision).contains(&request.auth_revision) {
            return Expected::Exactly(Reply::RightsChanged);
        }
        machine.kept.take_if(|kept| kept.has_expired(steady_ms));
        match request.pressure {
            DiskPressure::LimitedGrowth(0) => {
                return Expected::Exactly(Reply::Trapped(TrapKind::OverQuota));
            }
            DiskPressure::Room(0) => drop(machine.kept.take_if(|kept| kept.can_give_way())),
            DiskPressure::Room(_) | DiskPressure::LimitedGrowth(_) | DiskPressure::None => {}
        }
        let of_module = Context {
            steady_ms,
            ..context
        };
        let reply = machine.rows.apply(request.op, of_module);
        if let Some(key) = request.key() {
            keys.add(key, request.op, of_keys, reply.clone());
        }
        Expected::Exactly(reply)
    }

    pub(crate) fn activate(
        &mut self,
        name: Name,
        activation: &Activation,
        index: LogIndex,
    ) -> Expected {
        let has_new_rules = self.state.has_new_rules;
        let machine = self.machine(name);
        let stays = has_new_rules && machine.spares_kept(activation);

        let rows = match machine.next_state(activation, stays) {
            Ok(rows) => rows,
            Err(expected) => return expected,
        };
        let source = machine.source(activation.state);
        let (until, dropped) = source.map_or((0, 0), |kept| {
            (kept.until, machine.commands - kept.commands)
        });
        let is_previous = machine.kept.as_ref().map(|kept| kept.until) == Some(until);
        let is_empty = match activation.state {
            StateSource::Reset => true,
            StateSource::Migrate => machine.is_empty || machine.module.is_none(),
            _ => source.is_some_and(|kept| kept.was_empty),
        };
        if activation.state != StateSource::Migrate || machine.rows.is_stored() {
            machine.first_base = index;
        }
        machine.switch(activation, index, rows, stays);
        machine.is_empty = has_new_rules && is_empty;
        let before = machine.module.replace(activation.module);
        let since = std::mem::replace(&mut machine.activated_at, index);
        machine.history.extend(before.map(|module| (module, since)));
        if !activation.keep_previous && activation.state == StateSource::Reset {
            machine.history.clear();
        }
        machine.memory_limit = activation.limits.memory_bytes;
        machine.is_quarantined = false;
        let keeps_keys = machine.kept.is_some() && self.state.has_new_rules;
        let keys = self.keys.get_mut(name).unwrap();
        let state = if is_previous {
            StateSource::Previous
        } else {
            activation.state
        };
        keys.activate(state, until, (!stays).then_some(keeps_keys));
        Expected::Exactly(Reply::Activated { dropped })
    }
}
