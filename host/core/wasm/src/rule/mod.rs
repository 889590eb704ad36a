//! Instances of rules (the world `rule`), which judge the changes of a store's keys.
//!
//! The limits in this folder decide results. Other values need a new log version.

mod reports;
mod scope;
mod touches;

use std::fmt;

use rkv_types::{Failure, Limits};
use wasmtime::Store;
use wasmtime::component::{ComponentType, InstancePre, Lift, Lower, TypedFunc};

pub(crate) use reports::add_changes;
pub use reports::{Report, Reports};
pub(crate) use scope::add_state;
pub use scope::{Scope, Window};
pub use touches::{Touch, TouchKind, Touches};

use crate::bindings::{StartError, StoreData, Surroundings, start};
use crate::stored::{Called, Exports, Halt, Refusable, interface, start_script};
use crate::trap::shorten;
use crate::wasi::Purpose;

/// A rule in Python needs about half of this memory.
const LIMITS: Limits = Limits {
    memory_bytes: 96 << 20,
    ..Limits::DEFAULT
};

/// The fuel for loading a script, and likewise for `start`. Commands wait for both.
const START_FUEL: u64 = 1_000_000_000;

const START_ERROR_BYTES: usize = 1 << 10;

/// The content of a key at one moment.
#[derive(Clone, Default, PartialEq, Eq, ComponentType, Lift, Lower)]
#[component(record)]
pub struct Version {
    /// Empty if no rule wants the value.
    pub value: Vec<u8>,
    /// The length of the value.
    pub size: u32,
    /// 0 without a lease.
    pub lease: i64,
}

/// Omits the value, which is user data.
impl fmt::Debug for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.size)
    }
}

/// Why a rule is called.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ComponentType, Lower)]
#[component(enum)]
#[repr(u8)]
pub enum Cause {
    /// A client's command.
    #[component(name = "command")]
    Command,
    /// The end of a lease.
    #[component(name = "expiry")]
    Expiry,
    /// The key is older than the rule.
    #[component(name = "existing")]
    Existing,
}

/// A change as a rule gets it.
#[derive(Debug, Clone, Copy)]
pub struct Change<'a> {
    /// The key and its versions.
    pub report: &'a Report,
    /// Whether the rule gets the values.
    pub has_values: bool,
    /// Why the rule is called.
    pub cause: Cause,
    /// The user who sent the command.
    pub caller: Option<&'a str>,
}

#[derive(ComponentType, Lower)]
#[component(record)]
struct RawVersion<'a> {
    value: &'a [u8],
    size: u32,
    lease: i64,
}

#[derive(ComponentType, Lower)]
#[component(record)]
struct RawChange<'a> {
    key: &'a [u8],
    before: Option<RawVersion<'a>>,
    after: Option<RawVersion<'a>>,
    cause: Cause,
    caller: Option<&'a str>,
    #[component(name = "time-ms")]
    time_ms: u64,
}

impl<'a> Change<'a> {
    fn raw(self, time_ms: u64) -> RawChange<'a> {
        let raw = |version: &'a Version| RawVersion {
            value: if self.has_values { &version.value } else { &[] },
            size: version.size,
            lease: version.lease,
        };
        RawChange {
            key: &self.report.key,
            before: self.report.before.as_ref().map(raw),
            after: self.report.after.as_ref().map(raw),
            cause: self.cause,
            caller: self.caller,
            time_ms,
        }
    }
}

mod generated {
    #![allow(unreachable_pub, missing_docs, reason = "the macro's choice")]

    wasmtime::component::flags! {
        RawTraits {
            #[component(name = "ignores-values")]
            const IGNORES_VALUES;
            #[component(name = "keeps-pairs")]
            const KEEPS_PAIRS;
        }
    }
}

use generated::RawTraits;

/// The properties that a rule declares.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Traits {
    /// It needs only the sizes of values.
    pub ignores_values: bool,
    /// Its private pairs do not depend on its settings.
    pub keeps_pairs: bool,
}

/// An instance of a rule. It must not be used after a [`Halt`].
///
/// The calling thread needs a stack of [`THREAD_STACK_BYTES`](crate::THREAD_STACK_BYTES).
pub struct RuleInstance {
    store: Store<StoreData>,
    start: TypedFunc<(), (Result<RawTraits, String>,)>,
    check: TypedFunc<(RawChange<'static>,), Refusable<()>>,
}

impl RuleInstance {
    pub(crate) fn new(
        pre: &InstancePre<StoreData>,
        script: &[u8],
        around: &Surroundings,
    ) -> Result<Self, StartError> {
        let (mut store, instance) = start(pre, StoreData::new(around, &LIMITS))?;
        if !script.is_empty() {
            start_script(&mut store, instance, script, START_FUEL)?;
        }
        let exports = Exports::of(&mut store, instance, &interface("checks"));
        let mut exports = exports
            .ok_or_else(|| StartError::WrongTypes(wasmtime::format_err!("another version")))?;
        Ok(Self {
            start: exports.get("start").map_err(StartError::WrongTypes)?,
            check: exports.get("check").map_err(StartError::WrongTypes)?,
            store,
        })
    }

    /// Calls `start`. The inner error says why the rule refuses its settings.
    pub fn start(&mut self) -> Result<Result<Traits, String>, Halt> {
        let store = &mut self.store;
        store.data_mut().inputs.begin(None, None);
        let started = store
            .set_fuel(START_FUEL)
            .and_then(|()| self.start.call(&mut *store, ()));
        Ok(match store.data_mut().end_call(started)?.0 {
            Ok(traits) => Ok(Traits {
                ignores_values: traits.contains(RawTraits::IGNORES_VALUES),
                keeps_pairs: traits.contains(RawTraits::KEEPS_PAIRS),
            }),
            Err(reason) => Err(shorten(&reason, START_ERROR_BYTES).to_owned()),
        })
    }

    /// Calls `check`, and takes its fuel from `fuel`. A trap takes all. `scope` moves into the instance during the call.
    pub fn check(
        &mut self,
        scope: &mut Option<Box<Scope>>,
        change: Change<'_>,
        fuel: &mut u64,
    ) -> Called<()> {
        let (store, now) = (
            &mut self.store,
            scope.as_ref().map(|scope| scope.now).unwrap_or_default(),
        );
        store
            .data_mut()
            .inputs
            .begin(Some((Purpose::Command, now)), None);
        store.data_mut().scope = scope.take();
        let raw = change.raw(now.time.wall_ms);
        let checked = store
            .set_fuel(*fuel)
            .and_then(|()| self.check.call(&mut *store, (raw,)));
        *scope = store.data_mut().scope.take();
        if let Some(halt) = scope.as_mut().and_then(|scope| scope.halt.take()) {
            return Err(halt);
        }
        let checked = store.data_mut().end_call(checked);
        *fuel = store
            .get_fuel()
            .ok()
            .filter(|_| checked.is_ok())
            .unwrap_or_default();
        Ok(checked?.0.map_err(Failure::from))
    }

    /// The size of the linear memory in bytes.
    pub fn memory_bytes(&self) -> u64 {
        self.store.data().limiter.memory_bytes()
    }
}

impl fmt::Debug for RuleInstance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.store.data().fmt(f)
    }
}
