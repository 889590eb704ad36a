//! Activating a module: the old one stays active if the new one refuses the state.

use std::time::Instant;

use rkv_map::{MAX_ROLLBACK_BYTES, RollbackState};
use rkv_state::{Opening, Refusal, Rules, Saved, Setup, State, StateError, Switch};
use rkv_types::{Failure, TrapKind, failpoint};
use rkv_wasm::{Context, Fault};
use rkv_wire::{Activation, Reply, StateSource};

use super::Machine;
use crate::cluster::MachineEntry;
use crate::error::MachineError;
use crate::meta::{ActiveModule, KeptState, KnownReplies, Shelf};

/// The rejection of an activation with [`Activation::spares_last_copy`].
const LAST_COPY: &str =
    "the activation would discard the last copy of a state: run `rkv upgrade finish` first";

/// The cause for which a switch was refused. The reply has only a text, which is part of the digest.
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
    /// This many commands have trapped in the replay for `from=snapshot`.
    DropsCommands(u64),
}

/// A state that is ready to become the active one.
#[derive(Default)]
pub(super) struct Next {
    /// `None` if the new module has taken over the map, so that the current state stays in use.
    pub(super) state: Option<Box<dyn State>>,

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

/// An activation that has passed the first checks.
struct Attempt<'a> {
    activation: &'a Activation,
    entry: &'a MachineEntry,
    setup: Setup,
    /// The context that the new module sees.
    now: Context,
    /// The kept state that the new module starts with.
    source: Option<KeptState>,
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
            _ if self.has_crashed_at(entry) => return Ok(Reply::Refused(crashed())),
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
        let setup = self.context.setup(
            module,
            &activation.limits,
            secret,
            &activation.extras.settings,
        )?;
        let setup = self.context.lasting(setup);
        let active = ActiveModule::new(activation, setup.module.description().clone(), entry);
        let mut shelf = self.meta.shelf_after(activation, index, entry.rules());
        let attempt = Attempt {
            activation,
            entry,
            setup,
            now: self.meta.at_activation(activation, entry.id, entry.seed),
            source: self.meta.source(activation.state).cloned(),
        };
        let next = match self.prepare(attempt, &mut shelf) {
            Ok(next) => next,
            Err(error) => return self.reply_to_switch(Err(error)),
        };
        failpoint::crash_at("activate-with-state");
        let dropped = next.dropped;
        shelf.trim(&activation.keeping);
        self.switch_to(next, active, shelf, activation, entry.rules());
        self.follow_rules()?;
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

    pub(super) fn reply_to_switch(
        &mut self,
        outcome: Result<Reply, NoSwitch>,
    ) -> Result<Reply, MachineError> {
        outcome.or_else(|error| match error {
            NoSwitch::Refused(failure, cause) => {
                self.rejection = cause;
                Ok(Reply::Refused(failure))
            }
            NoSwitch::Node(error) => Err(error),
        })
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
            && !rules.keeps_states
            && meta.way_back().loses_last_copy(activation, rules)
        {
            return Some(LAST_COPY.to_owned());
        }
        match (activation.state, meta.source(activation.state)) {
            (_, Some(kept)) if kept.active.module == module => None,
            (StateSource::Kept(id), _) => Some(format!("the kept state {id} has ended")),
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

    /// Builds the state that the activation asks for, for the new module, and secures the states of `shelf`. Does not
    /// replace the active state.
    fn prepare(&mut self, attempt: Attempt<'_>, shelf: &mut Shelf) -> Result<Next, NoSwitch> {
        let (activation, entry) = (attempt.activation, attempt.entry);
        let source = attempt.source.as_ref();
        let dropped = source.map_or(0, |kept| self.meta.commands_since(kept));
        if self.hand_over_map(&attempt, shelf)? {
            return Ok(Next {
                dropped,
                ..Next::default()
            });
        }
        let setup = attempt.setup;
        let opening = Opening::Activation(entry.rules(), attempt.now);
        let mut present = None;
        let next = match (activation.state, attempt.source) {
            (_, Some(kept)) => {
                let saved = self.sources().read(&self.context, &kept)?;
                let saved = saved.ok_or(MachineError::NoPrevious(kept.until))?;
                Next {
                    dropped,
                    ..Next::open(setup, Some(saved), opening)?
                }
            }
            (StateSource::Snapshot(base), None) => {
                self.replay_from(base, activation, entry, setup)?
            }
            (StateSource::Migrate, None) => {
                present = self.save(entry)?;
                Next::open(setup, present.clone(), opening)?
            }
            (_, None) => Next::open(setup, None, opening)?,
        };
        if matches!(activation.state, StateSource::Snapshot(_))
            && next.dropped > 0
            && entry.rules().keeps_states
            && !activation.keeping.may_drop_commands
        {
            let cause = Rejection::DropsCommands(next.dropped);
            return Err(NoSwitch::Refused(drops(next.dropped), cause));
        }
        self.set_aside(shelf, present, entry)?;
        Ok(next)
    }

    /// Lets the new module take over the current map. Returns `false` if that map cannot become the requested state.
    fn hand_over_map(&mut self, attempt: &Attempt<'_>, shelf: &Shelf) -> Result<bool, NoSwitch> {
        let Attempt {
            activation,
            entry,
            setup,
            now,
            source,
        } = attempt;
        let Some(stored) = self.state.as_mut().and_then(|state| state.stored()) else {
            return Ok(false);
        };
        let back_to = source.as_ref().map(|kept| kept.until);
        let is_possible = match back_to {
            Some(since) => stored
                .map()
                .view()
                .past(since)
                .is_some_and(|past| past.is_near()),
            None => activation.state == StateSource::Migrate && setup.module.description().stored,
        };
        if !is_possible {
            return Ok(false);
        }
        let find = |since| shelf.iter().find(|kept| kept.until == since);
        let max_bytes = activation
            .keeping
            .max_rollback_bytes
            .unwrap_or(MAX_ROLLBACK_BYTES);
        let is_protected =
            |kept: &KeptState| kept.is_protected() && !failpoint::is_armed("kept-state-has-limit");
        let in_map = &stored.map().stats().rollbacks;
        let how = Switch {
            back_to,
            protects_newest: in_map
                .last()
                .and_then(|state| find(state.since))
                .is_some_and(is_protected),
            keeps: find(entry.index())
                .map(|kept| RollbackState::new(kept.until, is_protected(kept), max_bytes)),
            drops: in_map
                .iter()
                .map(|state| state.since)
                .filter(|since| find(*since).is_none())
                .collect(),
        };
        stored.switch(setup.clone(), entry.rules(), *now, how)?;
        Ok(true)
    }

    /// Saves the state of the active module as a kept state.
    pub(super) fn save_to_keep(&mut self, entry: &MachineEntry) -> Result<Saved, NoSwitch> {
        let saved = self.save(entry)?;
        let saved = saved.ok_or_else(|| {
            MachineError::Fault("a machine with a module has no state".to_owned())
        })?;
        match saved.trap() {
            Some(kind) => Err(NoSwitch::Refused(not_kept(kind), Rejection::NotKept(kind))),
            None => Ok(saved),
        }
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
        shelf: Shelf,
        activation: &Activation,
        rules: Rules,
    ) {
        let (meta, index) = (&mut self.meta, active.since);
        meta.note_time_of(activation);
        meta.activate(active, activation, shelf, rules);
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
        self.follow_shelf();
    }
}

// The texts are part of the digest that nodes compare, so they must not change.

fn refusal(message: String) -> Failure {
    Failure { code: 0, message }
}

/// The failure of an activation that has crashed the process of every node.
pub(super) fn crashed() -> Failure {
    refusal(format!("the activation failed: {}", TrapKind::Crash))
}

/// The failure of a replay in which commands have trapped.
fn drops(commands: u64) -> Failure {
    refusal(format!(
        "{commands} acknowledged commands trap in the new module, and would lose their effect"
    ))
}

/// The failure when the active module traps while its state is read for the new one.
fn unreadable(kind: TrapKind) -> Failure {
    refusal(format!(
        "the active module failed when it was asked for its state ({kind}): activate with \
             from=snapshot, which does not ask it and keeps every write"
    ))
}

/// The failure when the active module traps while its state is saved as the rollback state.
fn not_kept(kind: TrapKind) -> Failure {
    refusal(format!(
        "the state of the active module cannot be kept, as the module failed when it was asked for it \
             ({kind}): from=snapshot keeps every write, and force=true gives the state up for good"
    ))
}
