//! Runs one recorded call again, with its own module or with another, and lists the recent failures.

mod accesses;
#[cfg(test)]
mod tests;
pub(crate) mod words;

use std::time::Duration;

use bytes::Bytes;
use rkv_api::machines::failures::{Ending, FailureGroup, Replay, RetriedFailure};
use rkv_machine::{CallId, MachineError, MachineHandle, Record, Rewound};
use rkv_state::{Command, Opening, Outcome, Rules, Setup, State, StateError};
use rkv_types::Limits;
use rkv_wasm::{Messages, Module};
use tokio::time::{Instant, timeout_at};

use crate::excerpt::{excerpt, long_excerpt};
use crate::reservation::{Reservation, TryError};
use crate::sandbox::unlogged;
use crate::stop::{expect_waiter, on_own_thread};
use accesses::{Accesses, MAX_LISTED};

/// The call to run again, and the module for it.
#[derive(Debug, Clone)]
pub struct Request {
    /// The call.
    pub call: CallId,
    /// A component that takes over the state just before the call, or that replaces a rule.
    pub module: Option<Bytes>,
    /// The rule that `module` replaces. Not needed if there is only one.
    pub rule: Option<String>,
    /// The linear memory of all live machines of this node, in bytes.
    pub live_bytes: u64,
    /// The time for the replay, apart from compiling.
    pub timeout: Duration,
}

/// Why a replay has no result.
#[derive(Debug, thiserror::Error)]
pub enum ReplayError {
    /// The state of that time is gone.
    #[error("this node no longer has the state that the call saw")]
    NotRecorded,
    /// The state is there, but the call is not.
    #[error(
        "the record has no such call. The entry may be for another machine, may repeat an earlier command (which `rkv machine failures` then lists), or may be too old or not written yet"
    )]
    NoCall,
    /// The other module cannot run the call.
    #[error("{0}")]
    Unfit(String),
    /// The node cannot run the replay.
    #[error(transparent)]
    Try(#[from] TryError),
}

impl From<MachineError> for ReplayError {
    fn from(error: MachineError) -> Self {
        Self::Try(error.into())
    }
}

impl From<StateError> for ReplayError {
    fn from(error: StateError) -> Self {
        match error {
            StateError::Unreadable(refusal) => Self::Unfit(format!(
                "the module does not take over the state of that time: {}",
                refusal.failure().message
            )),
            error => MachineError::from(error).into(),
        }
    }
}

/// A module that runs the call instead of the recorded one.
struct Other {
    module: Module,
    limits: Limits,
    rule: Option<String>,
}

/// The recent failures of a machine on this node.
///
/// # Errors
/// If the machine has stopped.
pub async fn failures(machine: &MachineHandle) -> Result<Vec<FailureGroup>, MachineError> {
    Ok(machine.failures().await?.iter().map(words::group).collect())
}

/// Runs a recorded call on a copy of the state that it saw. With the recorded module, the instance has first run the same commands as the node's.
///
/// # Errors
/// If the call cannot be run. What the module then does is never an error.
pub async fn replay(machine: &MachineHandle, request: Request) -> Result<Replay, ReplayError> {
    let record = async || {
        machine
            .record(request.call)
            .await?
            .ok_or(ReplayError::NotRecorded)
    };
    let mut other = None;
    if let Some(bytes) = request.module.clone() {
        // Do not compile in vain, and do not keep the record meanwhile.
        let (active, registry) = (record().await?.active, machine.registry().clone());
        let checked = on_own_thread(move || Ok(registry.check(&bytes))).await?;
        let module = checked.map_err(|error| ReplayError::Unfit(error.to_string()))?;
        other = Some(Other {
            module: module
                .with_secret(active.secret.unwrap_or_default())
                .with_settings(&active.extras.settings),
            limits: Limits {
                // A memory machine has no quota.
                quota_bytes: Some(active.limits.quota_bytes)
                    .filter(|bytes| *bytes > 0)
                    .unwrap_or(u64::MAX),
                ..active.limits.clone()
            },
            rule: request.rule.clone(),
        });
    }
    run(
        machine,
        record().await?,
        other,
        request.live_bytes,
        Instant::now() + request.timeout,
    )
    .await
}

/// Runs the newest call of each group of failures with the module that `load` returns, for as long as `time` lasts.
pub(crate) async fn retry_failures(
    machine: &MachineHandle,
    load: impl FnOnce() -> Result<Setup, MachineError> + Send + 'static,
    live_bytes: u64,
    time: Duration,
) -> Result<Vec<RetriedFailure>, MachineError> {
    let (groups, deadline) = (machine.failures().await?, Instant::now() + time);
    if groups.is_empty() {
        return Ok(Vec::new());
    }
    let (new, mut retried) = (on_own_thread(load).await?, Vec::new());
    for group in &groups {
        let (call, mut ending) = (&group.calls[0], None);
        let index = call.incident.input.context.index;
        let id = if call.is_query() {
            CallId::Query(call.number)
        } else {
            CallId::Entry(index)
        };
        if Instant::now() < deadline
            && let Some(record) = machine.record(id).await?
        {
            let other = Other {
                module: new.module.clone(),
                limits: new.limits.clone(),
                rule: None,
            };
            ending = run(machine, record, Some(other), live_bytes, deadline)
                .await
                .ok()
                .map(|replay| replay.ending);
        }
        retried.push(RetriedFailure {
            index,
            function: call.function().to_owned(),
            count: group.count,
            ending,
        });
    }
    Ok(retried)
}

async fn run(
    machine: &MachineHandle,
    record: Record,
    other: Option<Other>,
    live_bytes: u64,
    deadline: Instant,
) -> Result<Replay, ReplayError> {
    let replayed = async {
        let limits = other
            .iter()
            .map(|other| &other.limits)
            .chain([&record.active.limits]);
        let largest = limits
            .max_by_key(|limits| limits.memory_bytes)
            .unwrap_or(&record.active.limits);
        let reservation = Reservation::wait(machine, largest, live_bytes).await?;
        let work = move || {
            let _reservation = reservation;
            Ok(unlogged(|| run_here(record, other)))
        };
        on_own_thread(work).await?
    };
    timeout_at(deadline, replayed)
        .await
        .unwrap_or(Err(TryError::Deadline.into()))
}

fn run_here(record: Record, other: Option<Other>) -> Result<Replay, ReplayError> {
    let query = record
        .failed
        .as_ref()
        .filter(|call| call.is_query())
        .map(|call| (call.number, call.time_ms));
    let messages = Messages::default();
    let mut rewound = record.rewind(&messages, expect_waiter)?;
    let (call, rules) = rewound.call.take().ok_or(ReplayError::NoCall)?;
    let mut shown = rewound.setup.module.clone();
    if let Some(mut other) = other {
        other.module = other.module.logging_to(&messages);
        shown = other.module.clone();
        rewound = if other.module.description().is_rule() {
            with_rule(rewound, other)?
        } else {
            with_module(rewound, other, &call, rules)?
        };
    }
    let mut replay = observe(
        &mut *rewound.state,
        &rewound.setup.module,
        &call,
        (query.is_none()).then_some(rules),
    )?;
    replay.module = words::module(shown.id(), shown.description());
    if let Some((number, time_ms)) = query {
        (replay.call.query, replay.call.time_ms) = (Some(number), time_ms);
    }
    Ok(replay)
}

/// Activates the other module just before the call.
fn with_module(
    mut rewound: Rewound,
    other: Other,
    call: &Command,
    rules: Rules,
) -> Result<Rewound, ReplayError> {
    let saved = rewound.state.save(Rules::NEWEST)?;
    // The memory is reserved for one instance.
    drop(rewound.state);
    let setup = Setup {
        module: other.module,
        limits: other.limits,
        ..rewound.setup
    };
    let mut state = rkv_state::open(
        setup.clone(),
        Some(saved),
        Opening::Activation(rules, call.context),
    )?;
    if let Some(stored) = state.stored() {
        stored.set_rules(rewound.key_rules.clone())?;
    }
    Ok(Rewound {
        state,
        setup,
        key_rules: rewound.key_rules,
        call: None,
    })
}

/// Replaces the module of one rule, which keeps its settings and its private pairs.
fn with_rule(mut rewound: Rewound, other: Other) -> Result<Rewound, ReplayError> {
    let names: Vec<_> = rewound
        .key_rules
        .iter()
        .filter(|rule| !rule.is_outgoing)
        .map(|rule| rule.name.clone())
        .collect();
    let name = other
        .rule
        .or_else(|| (names.len() == 1).then(|| names[0].clone()));
    let (Some(name), Some(store)) = (
        name.filter(|name| names.contains(name)),
        rewound.state.stored(),
    ) else {
        let names = rkv_schema::listed(names.iter().map(String::as_str));
        return Err(ReplayError::Unfit(format!(
            "the module is a rule: name the rule that it replaces, with --rule or rule=. The rules of that time: {names}"
        )));
    };
    for rule in rewound
        .key_rules
        .iter_mut()
        .filter(|rule| rule.name == name)
    {
        (rule.module, rule.ignores_values) = (
            other.module.clone().with_settings(rule.module.settings()),
            false,
        );
    }
    store.set_rules(rewound.key_rules.clone())?;
    Ok(rewound)
}

/// Makes the call, and reports all that it does. `rules` is `None` for a query.
fn observe(
    state: &mut dyn State,
    module: &Module,
    call: &Command,
    rules: Option<Rules>,
) -> Result<Replay, StateError> {
    let (description, messages) = (module.description(), module.messages());
    let (accesses, logged, fuel) = (
        state.stored().map(Accesses::begin),
        messages.last_id(),
        state.usage().fuel_burnt,
    );
    state.incidents().watch();
    let Outcome { response, events } = match rules {
        Some(rules) => state.apply(std::slice::from_ref(call), rules)?.remove(0),
        None => Outcome {
            response: state
                .query(call.context, call.caller.as_deref(), &[&call.bytes])?
                .remove(0),
            events: Vec::new(),
        },
    };
    let incident = state.incidents().take().pop();
    let fuel = incident
        .as_ref()
        .map_or(state.usage().fuel_burnt - fuel, |incident| incident.fuel);
    let (ending, result) = match (&incident, &response) {
        (Some(incident), _) => (Ending::Failed, words::error(&incident.failed)),
        (None, Err(failed)) => (Ending::Refused, words::error(failed)),
        (None, Ok(_)) if description.speaks(rkv_kv_api::PROTOCOL) => {
            (Ending::Succeeded, String::new())
        }
        (None, Ok(answer)) => (Ending::Succeeded, long_excerpt(answer)),
    };
    let log = messages
        .after(logged)
        .into_iter()
        .filter(|message| incident.is_none() || message.level != "error");
    let mut replay = Replay {
        call: words::call(description, call, rules.is_none(), fuel),
        ending,
        result,
        stack: incident.as_ref().map(words::stack).unwrap_or_default(),
        log: log
            .map(|message| {
                format!(
                    "{}: {}",
                    message.level,
                    long_excerpt(message.text.as_bytes())
                )
            })
            .collect(),
        events: events
            .iter()
            .take(MAX_LISTED)
            .map(|event| format!("{} {}", excerpt(&event.key), excerpt(&event.data)))
            .collect(),
        more: events.len() > MAX_LISTED,
        ..Replay::default()
    };
    if let Some((accesses, stored)) = accesses.zip(state.stored()) {
        accesses.end(stored, description, &mut replay)?;
    }
    Ok(replay)
}
