//! The recent calls that have trapped or thrown on this node. No result depends on them.

use std::cmp::Reverse;
use std::collections::VecDeque;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::Range;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use rkv_schema::Kind;
use rkv_state::{Failed, History, Incident, Rules, function_of};
use rkv_types::{LogIndex, clock};

use super::Machine;
use super::intervals::MAX_AGE;
use crate::meta::ActiveModule;

const MAX_GROUPS: usize = 16;
const CALLS_PER_GROUP: usize = 3;

/// The memory for all inputs, and for the histories of a memory machine. Half of it is the limit for one history.
const MAX_BYTES: u64 = 64 << 20;

/// The length of an input for which that memory has no room.
const CUT_BYTES: usize = 4 << 10;

/// A call that has trapped or thrown.
#[derive(Debug, Clone)]
pub struct FailedCall {
    /// The call, and how it has failed.
    pub incident: Incident,
    /// Counts the failures of the machine in this process. Names a query, which has no log index of its own.
    pub number: u64,
    /// When the call was made, in ms since 1970.
    pub time_ms: u64,
    /// The length of the whole input.
    pub input_bytes: usize,
    /// The module that has failed.
    pub active: Arc<ActiveModule>,
    pub(crate) rules: Rules,
    /// For a memory machine: the state before the call, unless it is large.
    pub(crate) history: Option<History>,
    /// [`Machine::loads`] at the call.
    pub(crate) loads: u64,
    seen: Instant,
}

impl FailedCall {
    /// Whether the call is a query.
    pub fn is_query(&self) -> bool {
        self.incident.kind == Some(Kind::Query)
    }

    /// The function of a service, or else the kind of the call.
    pub fn function(&self) -> &str {
        let input = &self.incident.input;
        match self.incident.kind {
            None => "timer",
            Some(_) if self.active.description.speaks(rkv_schema::PROTOCOL) => {
                function_of(input.caller.as_deref(), &input.bytes)
            }
            Some(Kind::Command) => "command",
            Some(Kind::Query) => "query",
        }
    }

    /// The call has seen the state after this entry.
    pub(crate) fn state(&self) -> LogIndex {
        self.incident
            .input
            .context
            .index
            .saturating_sub(u64::from(!self.is_query()))
    }

    /// Equal for failures at the same place. Messages often quote the input, so only their frames count.
    fn place(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        (self.active.module, self.function()).hash(&mut hasher);
        match &self.incident.failed {
            Failed::Trapped(kind) => kind.code().hash(&mut hasher),
            // The message of a rule begins with its name, and that of an exception with its class.
            Failed::Refused(failure) => failure.message.split(':').next().hash(&mut hasher),
        }
        let lines = self.incident.stack.lines();
        lines
            .filter(|line| rkv_wasm::is_frame(line) || line.contains("panicked at"))
            .for_each(|line| line.hash(&mut hasher));
        hasher.finish()
    }

    fn bytes(&self) -> u64 {
        self.incident.input.bytes.len() as u64 + self.history.as_ref().map_or(0, History::bytes)
    }
}

/// The failures of one module at one place.
#[derive(Debug, Clone)]
pub struct FailureGroup {
    /// Their number.
    pub count: u64,
    /// The time of the first one, in ms since 1970.
    pub first_ms: u64,
    /// The newest ones, newest first. Never empty.
    pub calls: VecDeque<FailedCall>,
    place: u64,
}

/// The failures of a machine.
#[derive(Debug, Default)]
pub(crate) struct Failures {
    /// The group with the newest failure comes first.
    groups: VecDeque<FailureGroup>,
    count: u64,
    /// A state that is kept like that of a failure.
    pub(crate) pinned: Option<LogIndex>,
}

impl Failures {
    pub(crate) fn groups(&mut self) -> &VecDeque<FailureGroup> {
        self.groups.retain_mut(|group| {
            group.calls.retain(|call| call.seen.elapsed() <= MAX_AGE);
            !group.calls.is_empty()
        });
        &self.groups
    }

    /// Whether a failed call has seen one of these states.
    pub(super) fn has_state_in(&self, states: &Range<LogIndex>) -> bool {
        let calls = self.groups.iter().flat_map(|group| &group.calls);
        calls
            .map(FailedCall::state)
            .chain(self.pinned)
            .any(|state| states.contains(&state))
    }

    fn add(&mut self, call: FailedCall) {
        let place = call.place();
        let known = self.groups.iter().position(|group| group.place == place);
        let mut group = known
            .and_then(|position| self.groups.remove(position))
            .unwrap_or_else(|| FailureGroup {
                count: 0,
                first_ms: call.time_ms,
                calls: VecDeque::new(),
                place,
            });
        // A timer is tried several times, and a machine that loads its state applies entries again.
        let is_repeated = !call.is_query()
            && group
                .calls
                .front()
                .is_some_and(|newest| newest.state() >= call.state());
        if !is_repeated {
            group.count += 1;
            group.calls.push_front(call);
            group.calls.truncate(CALLS_PER_GROUP);
        }
        self.groups.push_front(group);
        self.groups.truncate(MAX_GROUPS);
        self.shrink();
    }

    fn shrink(&mut self) {
        let mut calls: Vec<_> = self
            .groups
            .iter_mut()
            .flat_map(|group| &mut group.calls)
            .collect();
        calls.sort_unstable_by_key(|call| Reverse(call.number));
        let mut left = MAX_BYTES;
        for call in calls {
            if call.bytes() > left {
                call.history = None;
            }
            let input = &mut call.incident.input.bytes;
            if input.len() as u64 > left && input.len() > CUT_BYTES {
                *input = Bytes::copy_from_slice(&input[..CUT_BYTES]);
            }
            left = left.saturating_sub(call.bytes());
        }
    }
}

impl Machine {
    /// Adds the incidents since [`rkv_state::Incidents::watch`] to the failures.
    pub(super) fn collect_failures(&mut self, rules: Rules) {
        let (Some(state), Some(active)) = (&mut self.state, &self.meta.active) else {
            return;
        };
        for incident in state.incidents().take() {
            let history = state.memory().map(|memory| memory.history());
            let scratch = || Some(self.context.catalog.stores.snapshots.path().into());
            let history = history.filter(|history| history.bytes() <= MAX_BYTES / 2);
            let is_query = incident.kind == Some(Kind::Query);
            self.failures.count += 1;
            self.failures.add(FailedCall {
                number: self.failures.count,
                time_ms: if is_query {
                    clock::now_ms()
                } else {
                    incident.input.context.time.wall_ms
                },
                input_bytes: incident.input.bytes.len(),
                incident,
                active: Arc::clone(active),
                rules,
                history: history.and_then(|history| history.detached(scratch()).ok()),
                loads: self.loads,
                seen: Instant::now(),
            });
        }
    }
}
