//! All that is needed to run one earlier call again.

use std::sync::Arc;

use rkv_map::{Map, Undo, View};
use rkv_state::{
    Command, History, KeyRule, Opening, Recording, Rules, Setup, State, StateError, Stored,
};
use rkv_types::LogIndex;
use rkv_wasm::Messages;

use crate::apply::{Commands, FailedCall, FailureGroup, Machine, MachineContext};
use crate::error::MachineError;
use crate::handle::MachineHandle;
use crate::meta::{ActiveModule, MachineMeta};

/// Names an earlier call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CallId {
    /// The command or tick at this log index.
    Entry(LogIndex),
    /// The failed query with this [number](FailedCall::number).
    Query(u64),
}

/// A state from before a call, and the commands between the two. Drop it soon: it can keep the file of the live map from reusing pages.
#[derive(Debug)]
pub struct Record {
    /// The module that has run the call.
    pub active: Arc<ActiveModule>,
    /// The call, if it has failed.
    pub failed: Option<FailedCall>,
    /// The call has seen the state after this entry.
    state: LogIndex,
    start: Start,
    context: MachineContext,
}

#[derive(Debug)]
enum Start {
    /// The last flush point, the records that revert it to an earlier one, and the metadata and commands from there.
    Map(View, Vec<Arc<Undo>>, Box<MachineMeta>, Arc<Commands>),
    Memory(History),
}

/// The state that a call has seen, in an instance that has run the same commands before.
#[derive(Debug)]
pub struct Rewound {
    /// The state.
    pub state: Box<dyn State>,
    /// The module of the state.
    pub setup: Setup,
    /// The rules beside a store.
    pub key_rules: Vec<KeyRule>,
    /// The call, with the rules of its log version. `None` if the entry is no command of this machine, or has not reached the module.
    pub call: Option<(Command, Rules)>,
}

impl Machine {
    fn record(&mut self, id: CallId) -> Option<Record> {
        let is_named = |call: &&FailedCall| match id {
            CallId::Entry(index) => !call.is_query() && call.incident.input.context.index == index,
            CallId::Query(number) => call.is_query() && call.number == number,
        };
        let calls = self.failures.groups().iter().flat_map(|group| &group.calls);
        // The command of an entry has failed later than its timers.
        let failed = calls
            .filter(is_named)
            .max_by_key(|call| call.number)
            .cloned();
        let state = match id {
            CallId::Entry(index) => index.checked_sub(1)?,
            CallId::Query(_) => failed.as_ref()?.state(),
        };
        let is_whole = failed
            .as_ref()
            .is_none_or(|call| call.input_bytes == call.incident.input.bytes.len());
        let (active, start) = match &failed {
            Some(call) if !call.active.description.stored => {
                let is_current =
                    call.loads == self.loads && call.active.since == self.meta.active_since();
                let live = || {
                    self.history()
                        .filter(|history| is_current && history.covered() <= state)
                };
                let history = call.history.clone().or_else(live).filter(|_| is_whole)?;
                (Arc::clone(&call.active), Start::Memory(history))
            }
            _ if self.meta.is_stored() => self
                .interval_with(state)
                .filter(|_| is_whole || matches!(id, CallId::Entry(_)))?,
            _ => {
                let active = self
                    .meta
                    .active
                    .clone()
                    .filter(|active| active.since <= state)?;
                (
                    active,
                    Start::Memory(
                        self.history()
                            .filter(|history| history.covered() <= state)?,
                    ),
                )
            }
        };
        let context = self.context.clone();
        Some(Record {
            active,
            failed,
            state,
            start,
            context,
        })
    }

    /// The interval that has the state after an entry.
    fn interval_with(&self, state: LogIndex) -> Option<(Arc<ActiveModule>, Start)> {
        let (last, flush_points) = self.last_flush_point()?;
        let intervals = &flush_points.earlier.0;
        let (meta, commands, first) = if state >= flush_points.in_file {
            (
                &flush_points.last,
                Arc::new(flush_points.commands.clone()),
                intervals.len(),
            )
        } else {
            let first = intervals
                .iter()
                .position(|interval| interval.states.contains(&state))?;
            (
                &intervals[first].meta,
                intervals[first].commands.clone()?,
                first,
            )
        };
        if commands.cut_at.is_some_and(|cut_at| cut_at <= state + 1) {
            return None;
        }
        let undos = intervals
            .range(first..)
            .flat_map(|interval| interval.undos.iter().cloned());
        Some((
            meta.active.clone()?,
            Start::Map(last.view, undos.collect(), Box::new(meta.clone()), commands),
        ))
    }
}

impl Record {
    /// Runs the commands before the call. The modules log to `messages`. `go_on` is asked before each run. Blocks.
    ///
    /// # Errors
    /// If this node cannot run the module, or `go_on` fails.
    pub fn rewind(
        self,
        messages: &Messages,
        go_on: impl Fn() -> Result<(), StateError>,
    ) -> Result<Rewound, MachineError> {
        let mut setup = self.context.setup_of(&self.active)?;
        setup.module = setup.module.logging_to(messages);
        let (mut key_rules, mut call) = (Vec::new(), None);
        let mut state: Box<dyn State> = match &self.start {
            Start::Map(view, undos, meta, _) => {
                let mut map = Map::from(view.clone());
                undos.iter().rev().for_each(|undo| map.take_back(undo));
                key_rules = self.context.catalog.stores.registry.load_rules(meta)?;
                key_rules
                    .iter_mut()
                    .for_each(|rule| rule.module = rule.module.logging_to(messages));
                let mut stored = Stored::resume(setup.clone(), map, Recording::default());
                stored.set_rules(key_rules.clone())?;
                Box::new(stored)
            }
            Start::Memory(history) => rkv_state::open(
                setup.clone(),
                history.origin().cloned(),
                Opening::Resumption,
            )?,
        };
        let mut take = |run: &[Command], rules: Rules| {
            let (mut earlier, later) =
                run.split_at(run.partition_point(|command| command.context.index <= self.state));
            if let Some(next) = later
                .first()
                .filter(|next| next.context.index == self.state + 1)
            {
                call = Some((next.clone(), rules));
            }
            while !earlier.is_empty() {
                go_on()?;
                earlier = &earlier[state.apply(earlier, rules)?.len()..];
            }
            Ok::<_, StateError>(())
        };
        match &self.start {
            Start::Map(.., commands) => commands
                .list
                .iter()
                .try_for_each(|(command, rules)| take(std::slice::from_ref(command), *rules))?,
            Start::Memory(history) => history.runs(take)?,
        }
        // Neither a query nor the trap of a memory machine is among the commands.
        if let Some(failed) = self
            .failed
            .filter(|failed| failed.is_query() || !failed.active.description.stored)
        {
            call = Some((failed.incident.input, failed.rules));
        }
        Ok(Rewound {
            state,
            setup,
            key_rules,
            call,
        })
    }
}

impl MachineHandle {
    /// The recent failures on this node, newest first.
    ///
    /// # Errors
    /// If the machine has stopped.
    pub async fn failures(&self) -> Result<Vec<FailureGroup>, MachineError> {
        self.call(|machine| Ok(machine.failures.groups().iter().cloned().collect()))
            .await
    }

    /// The record of an earlier call. `None` if this node no longer has the state of that time.
    ///
    /// # Errors
    /// If the machine has stopped.
    pub async fn record(&self, id: CallId) -> Result<Option<Record>, MachineError> {
        self.call(|machine| Ok(machine.record(id))).await
    }

    /// Keeps the record of a later entry like that of a failure.
    ///
    /// # Errors
    /// If the machine has stopped.
    pub async fn pin_entry(&self, index: LogIndex) -> Result<(), MachineError> {
        self.call(|machine| {
            machine.failures.pinned = index.checked_sub(1);
            Ok(())
        })
        .await
    }
}
