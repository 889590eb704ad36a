//! Activating a module: the old one stays active if the new one refuses the state.

use std::time::Instant;

use rkv_map::Map;
use rkv_state::{Keeps, Opening, Refusal, Rules, Saved, Setup, State, StateError, Switch};
use rkv_types::{Failure, LogIndex, TrapKind, failpoint};
use rkv_wasm::{Context, Fault};
use rkv_wire::{Activation, Reply, StateSource};

use super::{Machine, rollback_state};
use crate::cluster::MachineEntry;
use crate::error::MachineError;
use crate::meta::{ActiveModule, Fate, KnownReplies};

/// The rejection of an activation with [`Activation::spares_last_copy`].
pub const LAST_COPY: &str = "the activation would discard the last copy of a state";

/// The cause for which an activation was refused. The reply has only a text, which is part of the digest.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Rejection {
    /// The new module has returned an error, or the host has refused it.
    #[default]
    Error,
    /// The new module has trapped.
    Trap(TrapKind),
    /// The active module has trapped while it wrote its state for the new one.
    Unreadable(TrapKind),
    /// The active module has trapped while it wrote the state that was to be kept.
    NotKept(TrapKind),
}

/// A state that is ready to become the active one.
#[derive(Default)]
pub(super) struct Next {
    /// `None` if the new module has taken over the map, so that the current state stays in use.
    pub(super) state: Option<Box<dyn State>>,
    /// The rollback state afterwards, unless it is in the map.
    pub(super) previous: Option<Saved>,
    /// The number of commands whose effects are missing from the new state.
    pub(super) dropped: u64,
    /// The replies to commands that were applied again.
    pub(super) replies: Option<KnownReplies>,
}

/// Why an activation leaves the old module active.
pub(super) enum NoSwitch {
    /// The activation is refused, with the same failure on every node.
    Refused(Failure, Rejection),
    /// An error that is specific to this node.
    Node(MachineError),
}

impl From<MachineError> for NoSwitch {
    fn from(error: MachineError) -> Self {
        Self::Node(error)
    }
}

impl From<StateError> for NoSwitch {
    fn from(error: StateError) -> Self {
        match error {
            StateError::Unreadable(refusal) => {
                let cause = match refusal {
                    Refusal::Fault(Fault::Trap(kind)) => Rejection::Trap(kind),
                    Refusal::Fault(Fault::Memory) => Rejection::Trap(TrapKind::OutOfMemory),
                    _ => Rejection::Error,
                };
                Self::Refused(refusal.failure(), cause)
            }
            StateError::Unwritable(kind) => {
                Self::Refused(unreadable(kind), Rejection::Unreadable(kind))
            }
            error => Self::Node(error.into()),
        }
    }
}

impl Next {
    /// Starts the new module on the state `saved`, or on an empty state.
    fn open(setup: Setup, saved: Option<Saved>, opening: Opening) -> Result<Self, NoSwitch> {
        Ok(Self {
            state: Some(rkv_state::open(setup, saved, opening)?),
            ..Self::default()
        })
    }
}

impl Machine {
    /// Activates a module. The outcome is the same on every node.
    pub(super) fn activate(
        &mut self,
        activation: &Activation,
        entry: &MachineEntry,
    ) -> Result<Reply, MachineError> {
        let index = entry.index();
        self.rejection = Rejection::default();
        match &entry.cluster_reply {
            Some(Reply::Trapped(_)) => return Ok(Reply::Refused(crashed())),
            _ if self.is_left_out(index) => return Ok(Reply::Refused(crashed())),
            Some(cluster_reply) => return Ok(cluster_reply.clone()),
            None => {}
        }
        if let Some(reason) = self.objection(activation, entry.rules()) {
            return Ok(Reply::Rejected(reason));
        }
        failpoint::crash_at("activate-before");
        let (started, module) = (Instant::now(), activation.module);
        self.context.expect_engine(module, activation.fingerprint)?;
        let secret = entry.secret.as_deref().copied();
        let setup =
            (self.context).lasting(self.context.setup(module, &activation.limits, secret)?);
        let active = ActiveModule::new(activation, setup.module.description().clone(), entry);
        let fate = self.meta.way_back().fate(activation, entry.rules());
        let next = match self.prepare((activation, fate), entry, setup) {
            Ok(next) => next,
            Err(NoSwitch::Refused(failure, cause)) => {
                self.rejection = cause;
                return Ok(Reply::Refused(failure));
            }
            Err(NoSwitch::Node(error)) => return Err(error),
        };
        failpoint::crash_at("activate-with-state");
        let dropped = next.dropped;
        self.switch_to(next, active, (activation, fate), entry.rules());
        failpoint::crash_at("activate-after");
        tracing::info!(
            machine = self.context.label(),
            %module,
            index,
            state = ?activation.state,
            elapsed = ?started.elapsed(),
            "activated a module"
        );
        Ok(Reply::Activated { dropped })
    }

    /// Why an activation is rejected before any module is called.
    fn objection(&self, activation: &Activation, rules: Rules) -> Option<String> {
        let (meta, module) = (&self.meta, activation.module);
        let active = meta.active.as_ref().map(|active| active.module);
        if let Some(active) = active.filter(|_| activation.only_first) {
            return Some(format!("the state machine has the module {active} already"));
        }
        if let Some(expected) = activation.expect
            && active != Some(expected)
        {
            let found = active.map_or("no module".to_owned(), |active| active.to_string());
            return Some(format!(
                "module {expected} was expected to be active, but {found} is"
            ));
        }
        // The leader has found nothing to keep, but a command may have filled an empty state since. A halted node takes part
        // in activations that keep no state, and does not know its rollback state.
        if activation.spares_last_copy
            && activation.keep_previous
            && rules.spares_rollback_state
            && meta.way_back().loses_last_copy(activation, rules)
        {
            return Some(LAST_COPY.to_owned());
        }
        match (activation.state, &meta.previous) {
            (StateSource::Previous, Some(previous)) if previous.active.module == module => None,
            (StateSource::Previous, _) => Some(format!(
                "no state of module {module} was kept from before the last activation"
            )),
            (StateSource::Snapshot(_), _) if meta.is_stored() => {
                Some("a stored machine is not replayed from a snapshot".to_owned())
            }
            (StateSource::Snapshot(base), _) if base < meta.first_base() => Some(format!(
                "the snapshot at log index {base} is older than the present state, which began at {}",
                meta.first_base()
            )),
            _ => None,
        }
    }

    /// Builds the state that the activation asks for, for the new module. Does not replace the active state.
    fn prepare(
        &mut self,
        (activation, fate): (&Activation, Fate),
        entry: &MachineEntry,
        setup: Setup,
    ) -> Result<Next, NoSwitch> {
        let now = self.meta.at_activation(activation, entry.id, entry.seed);
        if let Some(next) = self.hand_over_map((activation, fate), (entry.rules(), now), &setup)? {
            return Ok(next);
        }
        let opening = Opening::Activation(entry.rules(), now);
        let mut next = match activation.state {
            StateSource::Snapshot(base) => return self.replay_from(base, activation, entry, setup),
            StateSource::Migrate => {
                let present = self.save(entry)?;
                let mut next = Next::open(setup, present.clone(), opening)?;
                if fate == Fate::Replaced {
                    next.previous = present;
                    return Ok(next);
                }
                next
            }
            StateSource::Reset => Next::open(setup, None, opening)?,
            StateSource::Previous => {
                let kept = self.meta.previous.as_deref();
                let until = kept.map_or(entry.index(), |it| it.until);
                let saved = self
                    .previous
                    .clone()
                    .ok_or(MachineError::NoPrevious(until))?;
                let mut next = Next::open(setup, Some(saved), opening)?;
                next.dropped = self.meta.commands_since_previous();
                next
            }
        };
        next.previous = match (fate, self.meta.previous.as_deref()) {
            (Fate::Replaced, _) => self.save(entry)?,
            // The present map is about to be deleted, so a rollback state in it has to move out.
            (Fate::Stays, Some(kept)) => {
                let data = (self.map().map(Map::view), self.previous.clone());
                rollback_state(&self.context, kept, data)?
            }
            (Fate::Stays | Fate::Dropped, _) => None,
        };
        match next.previous.as_ref().and_then(Saved::trap) {
            Some(kind) => Err(NoSwitch::Refused(not_kept(kind), Rejection::NotKept(kind))),
            None => Ok(next),
        }
    }

    /// Lets the new module take over the current map. `None` if the requested state is not in that map.
    fn hand_over_map(
        &mut self,
        (activation, fate): (&Activation, Fate),
        at: (Rules, Context),
        setup: &Setup,
    ) -> Result<Option<Next>, NoSwitch> {
        let kept = self.meta.previous.as_deref().filter(|kept| kept.is_in_map);
        let dropped = match (activation.state, kept) {
            (StateSource::Migrate, _) if setup.module.description().stored => 0,
            (StateSource::Previous, Some(_)) => self.meta.commands_since_previous(),
            _ => return Ok(None),
        };
        let Some(stored) = self.state.as_mut().and_then(|state| state.stored()) else {
            return Ok(None);
        };
        let how = Switch {
            goes_back: activation.state == StateSource::Previous,
            keeps: match fate {
                Fate::Replaced => Keeps::Present,
                Fate::Stays => Keeps::Same,
                Fate::Dropped => Keeps::Nothing,
            },
        };
        stored.switch(setup.clone(), at, how)?;
        Ok(Some(Next {
            dropped,
            previous: self.previous.clone().filter(|_| fate == Fate::Stays),
            ..Next::default()
        }))
    }

    /// Saves the state of the active module, if there is one. Records a trap during the save, so that the activation
    /// has the same outcome after a restart.
    fn save(&mut self, entry: &MachineEntry) -> Result<Option<Saved>, MachineError> {
        let (Some(state), Some(active)) = (&mut self.state, &self.meta.active) else {
            return Ok(None);
        };
        let (since, index) = (active.since, entry.index());
        if let Some(kind) = self.traps.get(since, index) {
            return Ok(Some(Saved::unwritable(active.description.clone(), kind)));
        }
        let saved = state.save(entry.rules())?;
        if let Some(kind) = saved.trap() {
            self.record_trap(since, index, kind)?;
        }
        Ok(Some(saved))
    }

    fn switch_to(
        &mut self,
        next: Next,
        active: ActiveModule,
        (activation, fate): (&Activation, Fate),
        rules: Rules,
    ) {
        let (meta, index): (_, LogIndex) = (&mut self.meta, active.since);
        meta.note_time_of(activation);
        let saved_bytes = next.previous.as_ref().map(Saved::bytes);
        meta.activate(active, (activation.state, fate), saved_bytes, rules);
        if let Some(replies) = next.replies {
            meta.replies = replies;
        }
        if !activation.keep_previous && activation.state == StateSource::Reset {
            // Halted nodes can resume here, but do not know which earlier activations succeeded. So all nodes clear the
            // history.
            meta.history = Default::default();
        }
        if !activation.keep_previous || matches!(activation.state, StateSource::Snapshot(_)) {
            // Halted nodes can resume here, but do not know the digest. So all nodes restart the digest.
            meta.restart_digest(index, activation.module);
        }
        self.state = next.state.or(self.state.take());
        self.previous = next.previous;
    }
}

// The texts are part of the digest that nodes compare, so they must not change.

/// The failure of an activation that has crashed the process of every node.
fn crashed() -> Failure {
    Failure {
        code: 0,
        message: format!("the activation failed: {}", TrapKind::Crash),
    }
}

/// The failure when the active module traps while its state is read for the new one.
fn unreadable(kind: TrapKind) -> Failure {
    Failure {
        code: 0,
        message: format!(
            "the active module failed when it was asked for its state ({kind}): activate with \
             from=snapshot, which does not ask it and keeps every write"
        ),
    }
}

/// The failure when the active module traps while its state is saved as the rollback state.
fn not_kept(kind: TrapKind) -> Failure {
    Failure {
        code: 0,
        message: format!(
            "the state of the active module cannot be kept, as the module failed when it was asked for it \
             ({kind}): from=snapshot keeps every write, and force=true gives the state up for good"
        ),
    }
}
