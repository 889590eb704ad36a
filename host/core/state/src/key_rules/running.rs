//! One rule with its instance.

use std::collections::BTreeMap;
use std::sync::Arc;

use rkv_kv_api::{FIRST_RULE_CODE, RULE_FAILED, Refusal, prefix_end};
use rkv_map::{Map, MapError};
use rkv_types::Failure;
use rkv_wasm::{Cause, Change, Context, Halt, Report, RuleInstance, Scope, Version, Window};

use super::progress::{Progress, Space};
use super::{KeyRule, Lent, Scanned, Violation};
use crate::{EXCEPTION, StateError};

/// A rule begins each log entry with this much fuel. Each change refills it by [`CHANGE_FUEL`] up to this amount, and has
/// [`BYTE_FUEL`] more for each byte of its values. So an endless loop ends soon, however many keys the entry changes.
const ENTRY_FUEL: u64 = 50_000_000;
const CHANGE_FUEL: u64 = 1_000_000;
const BYTE_FUEL: u64 = 200;

/// The fuel after which a rule takes no further change of an entry.
const MAX_TOTAL_FUEL: u64 = 1_000_000_000;

/// The limits of one step through the existing keys, which takes a few milliseconds.
const STEP_KEYS: u32 = 512;
const STEP_BYTES: u32 = 256 << 10;
const STEP_FUEL: u64 = 10_000_000;

/// A trap costs fuel and a new instance while all other writes wait. So each trap owes a rest, and a rule that owes more than
/// [`MAX_OWED_MS`] fails without running.
const REST_MS: u64 = 500;
const MAX_OWED_MS: u64 = 1_500;

/// The private pairs of a rule may take this fraction of the store's quota, or [`MIN_PAIR_BYTES`].
const QUOTA_SHARE: u64 = 256;
const MIN_PAIR_BYTES: u64 = 64 << 10;

/// The changes that one call of the store has made.
#[derive(Debug, Clone, Copy)]
pub(super) struct Call<'a> {
    pub(super) reports: &'a [Report],
    pub(super) cause: Cause,
    pub(super) caller: Option<&'a str>,
    pub(super) now: Context,
}

/// Why a rule has not accepted a change.
enum Objection {
    /// The rule has refused, or thrown an exception.
    Refused(Failure),
    /// The rule has not run to its end, for this reason.
    Broken(String),
    /// The entry changes more than a rule can judge.
    TooMuch,
}

#[derive(Debug)]
pub(super) struct Running {
    pub(super) rule: KeyRule,
    pub(super) progress: Progress,
    /// Whether the map has no progress of the rule yet.
    pub(super) is_new: bool,
    pub(super) instance: Option<RuleInstance>,
    pub(super) fuel_burnt: u64,
    space: Space,
    /// Has the size of the private pairs within the present transaction.
    window: Window,
    fuel_left: u64,
    has_missed_change: bool,
    is_unsaved: bool,
}

impl Running {
    /// Removes the rule's progress from `recorded`, unless the rule has to start again. `None` for an outgoing version that has retired.
    pub(super) fn resume(rule: KeyRule, recorded: &mut BTreeMap<Space, Progress>) -> Option<Self> {
        let space = |restarts| Space {
            origin: rule.pairs_since,
            restarts,
        };
        let newest = recorded.range(space(0)..=space(u64::MAX)).next_back();
        if rule.is_outgoing && newest.is_none_or(|(_, progress)| progress.failure.is_some()) {
            return None;
        }
        let (space, progress) = match newest.map(|(space, progress)| (*space, progress)) {
            Some((failed, progress))
                if progress.failure.is_some() && progress.failed_since != rule.since =>
            {
                (space(failed.restarts + 1), None)
            }
            Some((space, _)) => (space, recorded.remove(&space)),
            None => (space(0), None),
        };
        let is_new = progress.is_none();
        let progress = progress.unwrap_or_else(|| Progress {
            next_key: Some(rule.prefix.clone().into()),
            ..Progress::default()
        });
        Some(Self {
            window: Window {
                readable: Arc::from(rule.readable.as_bytes()),
                pairs: space.pairs().into(),
                used_bytes: progress.used_bytes,
                max_bytes: 0,
            },
            rule,
            progress,
            is_new,
            space,
            instance: None,
            fuel_burnt: 0,
            fuel_left: 0,
            has_missed_change: false,
            is_unsaved: false,
        })
    }

    pub(super) fn covers(&self, report: &Report) -> bool {
        report.key.starts_with(self.rule.prefix.as_bytes())
    }

    pub(super) fn memory_bytes(&self) -> u64 {
        self.instance.as_ref().map_or(0, RuleInstance::memory_bytes)
    }

    /// Passes the changes below the prefix to the rule. The inner error refuses the command.
    pub(super) fn judge(
        &mut self,
        scope: &mut Lent,
        call: Call<'_>,
    ) -> Result<Result<(), Failure>, StateError> {
        let is_command = call.cause == Cause::Command;
        let can_refuse = is_command && !self.rule.warns;
        let mut objection = None;
        self.fuel_left = ENTRY_FUEL;
        for (at, report) in call.reports.iter().enumerate() {
            // The rule reads such a key later, so it learns nothing from a change that it cannot refuse.
            if !self.covers(report) || !is_command && !self.progress.has_read(&report.key) {
                continue;
            }
            match self.judge_one(scope, call, report)? {
                Ok(()) => {}
                Err(refused @ Objection::Refused(_)) if !can_refuse => {
                    objection = objection.or(Some(refused))
                }
                Err(other) => {
                    let mut rest = call.reports[at..].iter();
                    self.has_missed_change = rest
                        .any(|report| self.covers(report) && self.progress.has_read(&report.key));
                    objection = Some(other);
                    break;
                }
            }
        }
        let Some(objection) = objection.filter(|_| is_command) else {
            return Ok(Ok(()));
        };
        let failure = self.failure_of(objection, call.reports);
        // The node sends such a delete again in parts.
        if failure.code != Refusal::TooManyDeletes.code() || !can_refuse {
            self.progress.refusals += 1;
            (self.progress.last_refusal, self.is_unsaved) = (Some(failure.message.clone()), true);
        }
        if can_refuse {
            return Ok(Err(failure));
        }
        self.rule
            .module
            .warn(&format!("only a warning: {}", failure.message));
        Ok(Ok(()))
    }

    fn judge_one(
        &mut self,
        scope: &mut Lent,
        call: Call<'_>,
        report: &Report,
    ) -> Result<Result<(), Objection>, StateError> {
        let Call {
            cause, caller, now, ..
        } = call;
        if self.fuel_burnt > MAX_TOTAL_FUEL || !self.rule.ignores_values && !report.has_values() {
            return Ok(Err(Objection::TooMuch));
        }
        if cause == Cause::Command
            && self.progress.rested_ms > now.time.steady_ms.saturating_add(MAX_OWED_MS)
        {
            let reason = "it has just trapped several times, and runs again in half a second";
            return Ok(Err(Objection::Broken(reason.to_owned())));
        }
        let checked = self.check(scope, report, cause, caller)?;
        if let Err(Objection::Broken(_)) = checked {
            self.progress.rested_ms = self
                .progress
                .rested_ms
                .max(now.time.steady_ms)
                .saturating_add(REST_MS);
            self.is_unsaved = true;
        }
        Ok(checked)
    }

    /// One call of the rule. Its writes stay only if the private pairs are to reflect the key.
    fn check(
        &mut self,
        scope: &mut Lent,
        report: &Report,
        cause: Cause,
        caller: Option<&str>,
    ) -> Result<Result<(), Objection>, StateError> {
        if self.instance.is_none() {
            match start(&self.rule)? {
                Ok((instance, _)) => self.instance = Some(instance),
                Err(reason) => return Ok(Err(Objection::Broken(reason))),
            }
        }
        let has_values = !self.rule.ignores_values;
        let bytes = report.key.len() + if has_values { report.value_bytes() } else { 0 };
        let fuel = (self.fuel_left + CHANGE_FUEL).min(ENTRY_FUEL) + BYTE_FUEL * bytes as u64;
        self.fuel_left = fuel;

        let lent = lent(scope);
        let quota_bytes = lent
            .access
            .as_ref()
            .map_or(0, |access| access.limits.quota_bytes);
        self.window.max_bytes = (quota_bytes / QUOTA_SHARE).max(MIN_PAIR_BYTES);
        std::mem::swap(&mut lent.window, &mut self.window);
        if cause == Cause::Command && !self.progress.has_read(&report.key) {
            lent.mark();
        }
        let instance = self.instance.as_mut().expect("it was just started");
        let checked = instance.check(
            scope,
            Change {
                report,
                has_values,
                cause,
                caller,
            },
            &mut self.fuel_left,
        );
        let lent = self::lent(scope);
        lent.undo()?;
        std::mem::swap(&mut lent.window, &mut self.window);
        self.fuel_burnt += fuel - self.fuel_left;

        match checked {
            Ok(verdict) => Ok(verdict.map_err(Objection::Refused)),
            Err(Halt::Trap(kind)) => {
                self.instance = None;
                let reason = lent
                    .violation
                    .take()
                    .map_or_else(|| kind.to_string(), str::to_owned);
                Ok(Err(Objection::Broken(reason)))
            }
            Err(halt) => Err(StateError::halted(halt)),
        }
    }

    /// The refusal for the client. A rule's own code never passes for one of the store's.
    fn failure_of(&self, objection: Objection, reports: &[Report]) -> Failure {
        let name = &self.rule.name;
        let (code, message) = match objection {
            Objection::Refused(Failure {
                code: EXCEPTION,
                message,
            })
            | Objection::Broken(message) => {
                (RULE_FAILED, format!("the rule {name} failed: {message}"))
            }
            Objection::Refused(Failure { code, message }) => {
                (code.max(FIRST_RULE_CODE), format!("rule {name}: {message}"))
            }
            Objection::TooMuch => {
                let only_deletes = reports.iter().all(|report| report.after.is_none());
                let code = if only_deletes {
                    Refusal::TooManyDeletes.code()
                } else {
                    RULE_FAILED
                };
                (
                    code,
                    format!(
                        "the command changes too much for the rule {name}: send it in smaller parts"
                    ),
                )
            }
        };
        Failure { code, message }
    }

    /// Passes the next existing keys to the rule.
    pub(super) fn scan(&mut self, scope: &mut Lent) -> Result<Scanned, StateError> {
        let mut scanned = Scanned::default();
        let start = self.progress.next_key.clone().unwrap_or_default();
        let end = prefix_end(self.rule.prefix.as_bytes());
        let page = lent(scope)
            .keys((&start, &end), STEP_KEYS, STEP_BYTES)
            .map_err(StateError::halted)?;
        let Some((page, fuel)) = page else {
            self.fail("the store has failed to read the keys".to_owned());
            return Ok(scanned);
        };
        (self.fuel_burnt, self.fuel_left) = (fuel, ENTRY_FUEL);
        let mut is_done = !page.more || page.kvs.is_empty();
        for pair in page.kvs {
            if scanned.keys > 0 && self.fuel_burnt > STEP_FUEL + fuel {
                is_done = false;
                break;
            }
            let after = Version {
                size: pair.value.len() as u32,
                value: pair.value,
                lease: pair.lease,
            };
            let report = Report {
                key: pair.key,
                before: None,
                after: Some(after),
            };
            match self.check(scope, &report, Cause::Existing, None)? {
                Ok(()) => {}
                Err(Objection::Broken(reason)) => {
                    self.fail(format!(
                        "at the key {:.200}: {reason}",
                        String::from_utf8_lossy(&report.key)
                    ));
                    return Ok(scanned);
                }
                Err(objection) => scanned.violations.push(Violation {
                    key: report.key.clone(),
                    failure: self.failure_of(objection, &[]),
                }),
            }
            scanned.keys += 1;
            self.progress.next_key = Some([&report.key[..], &[0]].concat());
        }
        self.progress.next_key.take_if(|_| is_done);
        Ok(scanned)
    }

    fn fail(&mut self, reason: String) {
        (self.progress.failure, self.progress.failed_since) = (Some(reason), self.rule.since);
    }

    /// Records that an outgoing version must not run again, because the deletion of its pairs begins.
    pub(super) fn retire(mut self, map: &mut Map) -> Result<Space, MapError> {
        self.fail("retired".to_owned());
        self.save(map).map(|()| self.space)
    }

    pub(super) fn save(&mut self, map: &mut Map) -> Result<(), MapError> {
        (self.is_new, self.is_unsaved) = (false, false);
        self.progress.used_bytes = self.window.used_bytes;
        self.progress.write(self.space, map)
    }

    /// Ends a transaction. If the rule has missed a change that has stayed, it starts again, and its old space is returned.
    pub(super) fn settle(
        &mut self,
        map: &mut Map,
        has_stayed: bool,
    ) -> Result<Option<Space>, MapError> {
        if !has_stayed {
            self.window.used_bytes = self.progress.used_bytes;
        }
        let abandoned =
            (std::mem::take(&mut self.has_missed_change) && has_stayed).then_some(self.space);
        if abandoned.is_some() {
            self.space.restarts += 1;
            (self.window.pairs, self.window.used_bytes) = (self.space.pairs().into(), 0);
            self.progress.next_key = Some(self.rule.prefix.clone().into());
        }
        if abandoned.is_some()
            || self.is_unsaved
            || self.window.used_bytes != self.progress.used_bytes
        {
            self.save(map)?;
        }
        Ok(abandoned)
    }
}

fn lent(scope: &mut Lent) -> &mut Scope {
    scope.as_mut().expect("each call gives it back")
}

/// A started instance. The inner error says why the rule does not start.
fn start(rule: &KeyRule) -> Result<Result<(RuleInstance, rkv_wasm::Traits), String>, StateError> {
    let started = rule
        .module
        .instantiate_rule()
        .and_then(|mut instance| Ok(instance.start()?.map(|traits| (instance, traits))));
    match started {
        Ok(started) => Ok(started),
        Err(Halt::Trap(kind)) => Ok(Err(format!("at its start, {kind}"))),
        Err(halt) => Err(StateError::halted(halt)),
    }
}

impl KeyRule {
    /// Starts an instance, and returns the rule's promises. The inner error says why the rule does not start.
    pub fn traits(&self) -> Result<Result<rkv_wasm::Traits, String>, StateError> {
        Ok(start(self)?.map(|(_, traits)| traits))
    }
}
