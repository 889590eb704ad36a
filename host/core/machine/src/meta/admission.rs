//! Decides which commands reach a module, and with which context. Used by live machines, by replays for an activation,
//! and by dry runs.

use std::borrow::Cow;
use std::collections::HashSet;

use bytes::Bytes;
use rkv_state::{Command, DiskPressure, Failed, Outcome, Rules, State, StateError};
use rkv_types::clock::Time;
use rkv_types::failpoint;
use rkv_wasm::{Context, Event};
use rkv_wire::{LogId, Reply};

use super::MachineMeta;
use crate::cluster::MachineEntry;

/// The result of [`State::apply`].
type Outcomes = Result<Vec<Outcome>, StateError>;

/// If a test has armed `poisoned-command`, a command with this ending crashes the process.
const POISON: &[u8] = b" poison";

/// Executes commands in a module.
pub(crate) fn execute_in(state: &mut Box<dyn State>) -> impl FnOnce(&[Command], Rules) -> Outcomes {
    move |run, rules| {
        if cfg!(feature = "failpoints") && run.iter().any(|command| command.bytes.ends_with(POISON))
        {
            failpoint::crash_at("poisoned-command");
        }
        state.apply(run, rules)
    }
}

/// Stands in for a module whose responses do not matter.
pub(crate) fn execute_nothing(run: &[Command], _: Rules) -> Outcomes {
    let outcome = Outcome {
        response: Ok(Vec::new()),
        events: Vec::new(),
    };
    Ok(vec![outcome; run.len()])
}

/// The result of handling a command.
#[derive(Debug)]
pub struct Handled {
    /// The context that the command had.
    pub context: Context,
    /// The reply for the client.
    pub reply: Reply,
    /// The events for listeners.
    pub events: Vec<Event>,
    /// Whether the command reached the module.
    pub was_executed: bool,
    /// Whether the command is empty.
    pub is_tick: bool,
}

/// A command before the module is called.
struct Planned<'a> {
    command: &'a rkv_wire::Command,
    context: Context,
    timer_seed: Option<u64>,
    time: Time,
    /// The steady time from which the age of the idempotency key is measured.
    key_ms: u64,
    /// The idempotency key, if the reply is to be remembered.
    key: Option<Cow<'a, str>>,
    /// The reply, if it is known without calling the module.
    reply: Option<Reply>,
}

impl MachineMeta {
    /// Handles commands from the start of `entries`: at least one, and none after a command that traps. `left_out`
    /// returns the reply for a command that must not reach the module. `execute` is `None` without a module. After an
    /// error, the metadata is unchanged.
    pub(crate) fn admit(
        &mut self,
        entries: &[MachineEntry],
        rules: Rules,
        execute: Option<impl FnOnce(&[Command], Rules) -> Outcomes>,
        left_out: impl Fn(&MachineEntry) -> Option<Reply>,
    ) -> Result<Vec<Handled>, StateError> {
        let plan = match execute {
            Some(_) => self.plan(entries, left_out),
            None => self.plan(entries, |_| Some(Reply::NoModule)),
        };
        let admitted = plan.iter().filter(|planned| planned.reply.is_none());
        let run: Vec<Command> = admitted.map(Planned::for_module).collect();
        let outcomes = match execute {
            Some(execute) if !run.is_empty() => execute(&run, rules)?,
            _ => Vec::new(),
        };
        let mut outcomes = outcomes.into_iter();
        let mut handled = Vec::with_capacity(plan.len());
        for (planned, entry) in plan.into_iter().zip(entries) {
            let was_executed = planned.reply.is_none();
            let (reply, events) = match planned.reply {
                Some(reply) => (reply, Vec::new()),
                None => match outcomes.next() {
                    Some(outcome) => (reply_of(outcome.response), outcome.events),
                    None => break,
                },
            };
            self.time = planned.time;
            self.count(entry);
            self.kept_replies
                .take_if(|kept| kept.until_ms <= planned.key_ms);
            let context = planned.context;
            if let Some(key) = &planned.key {
                let (bytes, at) = (&planned.command.bytes, (context.index, planned.key_ms));
                self.replies.add(key, bytes, at, &reply, rules);
            }
            // Every flush writes all keys, so commands without a key drop the expired ones too.
            if entry.rules().expires_keys_at_every_command {
                self.replies.age(planned.key_ms, rules);
            }
            let has_trapped = was_executed && matches!(reply, Reply::Trapped(_));
            handled.push(Handled {
                context,
                reply,
                events,
                was_executed,
                is_tick: planned.command.bytes.is_empty(),
            });
            // Stop after the last command that the module ran, so that the caller checks for a flush point here. Otherwise
            // the position of the flush point would depend on how the log is batched.
            let may_need_flush_point = was_executed && outcomes.len() == 0 && self.is_stored();
            if has_trapped || may_need_flush_point {
                break;
            }
        }
        Ok(handled)
    }

    /// Plans the commands that one call can handle. A command whose idempotency check depends on earlier commands of
    /// the run starts a new run.
    fn plan<'a>(
        &self,
        entries: &'a [MachineEntry],
        left_out: impl Fn(&MachineEntry) -> Option<Reply>,
    ) -> Vec<Planned<'a>> {
        let mut plan = Vec::with_capacity(entries.len());
        let mut keys = HashSet::new();
        let mut time = self.time;
        for entry in entries {
            let Some(command) = entry.command() else {
                break;
            };
            time.advance(command.time());
            let context = self.context(entry.id, time, entry.seed);
            let key_ms = if entry.rules().ages_keys_by_cluster_time {
                time.steady_ms
            } else {
                context.time.steady_ms
            };
            let mut key = key_of(command);
            let mut reply = left_out(entry);
            if !self.is_stored() && command.caller.as_deref() == Some(rkv_state::EDITOR) {
                reply.get_or_insert_with(|| {
                    Reply::Rejected("a memory machine has no raw pairs".to_owned())
                });
            }
            if let (Some(own), Some(given)) = (&key, &command.idempotency_key) {
                let known = self.replies.find(own, &command.bytes, key_ms);
                let is_independent =
                    known.is_none() && keys.insert(given) && self.replies.has_room_for(keys.len());
                if !is_independent && !plan.is_empty() {
                    break;
                }
                if known.is_some() {
                    (key, reply) = (None, known);
                } else if reply.is_none() && self.replies.is_full(key_ms) {
                    reply = Some(Reply::TooManyKeys);
                }
            }
            plan.push(Planned {
                command,
                context,
                timer_seed: entry.timer_seed,
                time,
                key_ms,
                key,
                reply,
            });
        }
        plan
    }

    /// The context of a command or query at the entry `id`.
    pub(crate) fn context(&self, id: LogId, mut time: Time, seed: u64) -> Context {
        time.steady_ms = time.steady_ms.min(self.paused_ms.unwrap_or(u64::MAX));
        Context {
            index: id.index,
            term: **id.committed_leader_id(),
            time,
            state_since: self.set_back_at,
            seed,
        }
    }
}

impl Planned<'_> {
    fn for_module(&self) -> Command {
        Command {
            context: self.context,
            timer_seed: self.timer_seed,
            caller: self.command.caller.clone(),
            bytes: if failpoint::is_armed("command-garbled") {
                Bytes::new()
            } else {
                self.command.bytes.clone()
            },
            pressure: match (self.command.disk_room, self.command.limits_growth) {
                (None, _) => DiskPressure::None,
                (Some(bytes), false) => DiskPressure::Room(bytes),
                (Some(bytes), true) => DiskPressure::LimitedGrowth(bytes),
            },
        }
    }
}

/// The idempotency key, scoped by user so that a reply cannot leak to another user who knows the key.
fn key_of(command: &rkv_wire::Command) -> Option<Cow<'_, str>> {
    let key = command.idempotency_key.as_deref()?;
    Some(match &command.caller {
        Some(caller) => format!("{caller}\0{key}").into(),
        None => key.into(),
    })
}

/// The reply that a client gets for a module's response.
pub fn reply_of(response: rkv_state::Response) -> Reply {
    match response {
        Ok(response) => Reply::Response(response.into()),
        Err(Failed::Refused(failure)) => Reply::Refused(failure),
        Err(Failed::Trapped(kind)) => Reply::Trapped(kind),
    }
}

#[cfg(test)]
mod tests {
    use rkv_wire::Proposal;

    use super::*;
    use crate::meta::bare_keys::KEPT_MS;

    fn is_executed(meta: &mut MachineMeta, index: u64, log_version: u32) -> bool {
        send(meta, index, log_version, 3_600_000, Some("key"))
    }

    /// Returns whether the module got the command.
    fn send(
        meta: &mut MachineMeta,
        index: u64,
        log_version: u32,
        steady_ms: u64,
        key: Option<&str>,
    ) -> bool {
        let command = rkv_wire::Command {
            steady_ms,
            idempotency_key: key.map(str::to_owned),
            ..Default::default()
        };
        let entry = MachineEntry {
            proposal: Some(Proposal::Command(command)),
            ..MachineEntry::empty(LogId::new_term_index(1, index), log_version)
        };
        let handled = meta.admit(&[entry], Rules::NEWEST, Some(execute_nothing), |_| None);
        handled.unwrap()[0].was_executed
    }

    #[test]
    fn since_log_version_10_expired_idempotency_keys_are_dropped_even_by_a_command_without_one() {
        for version in [10, 9] {
            let mut meta = MachineMeta::default();
            send(&mut meta, 1, version, 0, Some("key"));
            send(&mut meta, 2, version, KEPT_MS - 1, None);
            assert!(!send(&mut meta, 3, version, KEPT_MS - 1, Some("key")));
            send(&mut meta, 4, version, KEPT_MS, None);
            let is_dropped = meta.replies.to_messages().is_empty();
            assert_eq!(is_dropped, version == 10);
        }
    }

    #[test]
    fn an_idempotency_key_survives_a_long_clock_pause_since_log_version_9() {
        for (version, twice) in [(9, false), (8, true)] {
            let mut meta = MachineMeta {
                paused_ms: Some(0),
                ..MachineMeta::default()
            };
            assert!(is_executed(&mut meta, 1, version));
            meta.paused_ms = None;
            assert_eq!(is_executed(&mut meta, 2, version), twice);
        }
    }
}
