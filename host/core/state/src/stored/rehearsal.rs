//! Records the calls of a service, and runs them again without keeping their writes.

use std::time::Instant;

use rkv_map::{Changes, Map};
use rkv_schema::{Kind, describes_types, is_row_or_entry};
use rkv_types::Failure;
use rkv_wasm::{Context, Event};

use super::recording::{Call, Recording};
use super::{Done, Stored, calls};
use crate::{Command, EXCEPTION, Failed, Incident, Response, Rules, StateError};

/// All that a call has done.
#[derive(Debug)]
pub struct Effects {
    /// Empty for timers.
    pub response: Response,
    /// The events.
    pub events: Vec<Event>,
    /// `None` if the call has written too much to compare.
    pub changes: Option<Changes>,
}

impl Stored {
    /// The recent calls of a service. `None` for other modules.
    pub fn recording(&mut self) -> Option<&mut Recording> {
        self.is_service().then_some(&mut self.recording)
    }

    /// The map, for a dry run that moves a copy to another state.
    pub fn map_mut(&mut self) -> &mut Map {
        &mut self.access().map
    }

    pub(super) fn is_service(&self) -> bool {
        self.setup.module.description().speaks(rkv_schema::PROTOCOL)
    }

    /// Makes a call and counts it. Records it if the module is a service. `kind` is `None` for timers.
    pub(super) fn recorded<T>(
        &mut self,
        kind: Option<Kind>,
        context: Context,
        caller: Option<&str>,
        message: &[u8],
        call: impl FnOnce(&mut Self) -> Done<T>,
    ) -> Done<T> {
        let (logged, fuel) = (self.incidents.begin(&self.setup.module), self.fuel_burnt);
        let note = |this: &mut Self, failed: Option<&Failed>| {
            if let Some(logged) = logged.filter(|_| failed.is_some() || kind.is_none()) {
                this.note_failure(
                    kind,
                    || Command::unlogged(context, caller, message.to_vec()),
                    failed,
                    (logged, fuel),
                );
            }
        };
        if !self.is_service() {
            let result = call(self)?;
            note(self, result.as_ref().err());
            self.calls.count(kind, [result.as_ref().err()]);
            return Ok(result);
        }
        self.map_mut().watch();
        let started = Instant::now();
        let done = call(self);
        let function = kind.map_or(calls::TIMERS, |_| calls::function_of(caller, message));
        let burnt = self.fuel_burnt - fuel;
        (self.calls).record(function, &done, started.elapsed(), burnt);
        let result = done?;
        note(self, result.as_ref().err());
        let (failed, limit) = (result.as_ref().err(), self.setup.limits.fuel_per_entry);
        self.calls.charge(caller, function, failed, burnt, limit);
        let changes = self.changes_of(&result);
        let is_worth_a_replay = match (&result, kind) {
            (Err(Failed::Trapped(_)), _) => false,
            (Err(Failed::Refused(error)), _) if error.code == rkv_schema::MALFORMED => false,
            // A wake that has run no timer changes only the library's own keys.
            (_, None) => changes.as_ref().is_some_and(touches_rows),
            _ => caller != Some(rkv_schema::OPERATOR),
        };
        let call = is_worth_a_replay.then(|| Call {
            kind,
            context,
            caller: caller.map(str::to_owned),
            message: message.to_vec(),
        });
        self.recording.add(call, changes);
        Ok(result)
    }

    /// Adds an incident if the call has trapped or thrown. The last pair has the position in the module's log and the fuel before the call.
    fn note_failure(
        &mut self,
        kind: Option<Kind>,
        input: impl FnOnce() -> Command,
        failed: Option<&Failed>,
        (logged, fuel): (u64, u64),
    ) {
        let module = &self.setup.module;
        if failed.map_or(!self.is_service(), |failed| {
            !failed.is_fault(module.description())
        }) {
            return;
        }
        let stack = module.messages().last_error_after(logged);
        // A service catches the exception of a timer, logs it, and sets the timer aside.
        let caught =
            || (!stack.is_empty()).then(|| exception("a timer has logged an error".to_owned()));
        if let Some(failed) = failed.cloned().or_else(caught) {
            let (input, fuel) = (input(), self.fuel_burnt - fuel);
            self.incidents.add(Incident {
                kind,
                input,
                failed,
                stack,
                fuel,
            });
        }
    }

    /// Notes that the reply function of an outbox has thrown. Its command succeeds all the same.
    pub(super) fn note_reply_exception(&mut self, command: &Command, message: String) {
        self.calls.add_exception(calls::function_of(
            command.caller.as_deref(),
            &command.bytes,
        ));
        self.incidents.add(Incident {
            kind: Some(Kind::Command),
            input: command.clone(),
            failed: exception(message),
            stack: String::new(),
            fuel: 0,
        });
    }

    /// The changes since [`Map::watch`]. A call that has failed is undone.
    fn changes_of<T>(&mut self, result: &Result<T, Failed>) -> Option<Changes> {
        let changes = self.map_mut().take_changes();
        match result {
            Ok(_) => changes,
            Err(_) => Some(Changes::default()),
        }
    }

    /// Keeps the recording through an activation that has rewritten no row and no index. So the version that follows a
    /// rollback is compared on the same calls.
    pub(super) fn record_activation(&mut self, changes: Option<Changes>) {
        let changes = changes.filter(|all| !touches_rows(all));
        let without_types = changes.filter(|_| self.is_service()).map(|all| {
            let mut rest = Changes::default();
            for (key, change) in all.iter().filter(|(key, _)| !describes_types(key)) {
                rest.add(key, change.clone());
            }
            rest
        });
        self.recording.add(None, without_types);
    }

    /// Makes a call and undoes it.
    pub fn rehearse(&mut self, call: &Call, rules: Rules) -> Result<Effects, StateError> {
        self.follow(rules);
        let mark = self.map_mut().mark();
        self.map_mut().watch();
        let (now, caller, message) = (call.context, call.caller.as_deref(), &call.message);
        let quota_bytes = self.setup.limits.quota_bytes;
        let result = match call.kind {
            Some(Kind::Command) => self.attempt(quota_bytes, |instance, map| {
                instance.apply(map, now, caller, message)
            })?,
            Some(Kind::Query) => {
                let (answer, _) = self.ask(now, caller, message);
                answer?.map(|answer| (answer, Vec::new()))
            }
            None => self
                .attempt_wake(now, 0)?
                .map(|events| (Vec::new(), events)),
        };
        let changes = self.changes_of(&result);
        self.map_mut().undo(mark);
        let (response, events) = match result {
            Ok((response, events)) => (Ok(response), events),
            Err(failed) => (Err(failed), Vec::new()),
        };
        Ok(Effects {
            response,
            events,
            changes,
        })
    }
}

fn exception(message: String) -> Failed {
    Failed::Refused(Failure {
        code: EXCEPTION,
        message,
    })
}

/// Whether a row or an entry of an index has changed.
fn touches_rows(changes: &Changes) -> bool {
    changes.iter().any(|(key, _)| is_row_or_entry(key))
}
