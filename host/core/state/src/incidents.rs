//! The calls that trap or throw. No result depends on these records.

use bytes::Bytes;
use rkv_kv_api::RULE_FAILED;
use rkv_schema::{EXCEPTION, Kind};
use rkv_types::{Description, Failure, TrapKind};
use rkv_wasm::{Context, Module};

use crate::{Command, DiskPressure, Failed};

/// Whether a refusal stands for a bug: an exception of a service, or a rule that has thrown or trapped.
pub fn is_exception(module: &Description, failure: &Failure) -> bool {
    match failure.code {
        EXCEPTION => module.speaks(rkv_schema::PROTOCOL),
        RULE_FAILED => module.speaks(rkv_kv_api::PROTOCOL),
        _ => false,
    }
}

impl Failed {
    /// Whether the call has trapped or thrown. A full quota is no fault of the module.
    pub fn is_fault(&self, module: &Description) -> bool {
        match self {
            Self::Trapped(kind) => *kind != TrapKind::OverQuota,
            Self::Refused(failure) => is_exception(module, failure),
        }
    }
}

/// A call that has trapped or thrown.
#[derive(Debug, Clone)]
pub struct Incident {
    /// `None` for timers.
    pub kind: Option<Kind>,
    /// The command or the query. Empty for timers.
    pub input: Command,
    /// How the call has failed.
    pub failed: Failed,
    /// The error that the module has logged, with its stack.
    pub stack: String,
    /// The fuel of the query, or of the whole log entry. A trap counts as using all of its fuel.
    pub fuel: u64,
}

/// The incidents of a state, while its owner watches.
#[derive(Debug, Default)]
pub struct Incidents {
    found: Option<Vec<Incident>>,
}

impl Incidents {
    /// Begins to collect.
    pub fn watch(&mut self) {
        self.found = Some(Vec::new());
    }

    /// The incidents since [`Self::watch`]. Ends the watch.
    pub fn take(&mut self) -> Vec<Incident> {
        self.found.take().unwrap_or_default()
    }

    /// The position in the module's log before a call. `None` if nobody watches.
    pub(crate) fn begin(&self, module: &Module) -> Option<u64> {
        self.found.as_ref().map(|_| module.messages().last_id())
    }

    pub(crate) fn add(&mut self, mut incident: Incident) {
        if let Some(found) = &mut self.found {
            // The bytes may be a small part of a large buffer.
            incident.input.bytes = Bytes::copy_from_slice(&incident.input.bytes);
            if matches!(incident.failed, Failed::Refused(_)) {
                // The interpreter for TypeScript logs a stack in one line.
                incident.stack = incident
                    .stack
                    .replace("; at ", "\n  at ")
                    .replace(", at ", "\n  at ");
            }
            found.push(incident);
        }
    }

    /// Sets the fuel of the incidents of the entry that has just been applied.
    pub(crate) fn end_entry(&mut self, index: u64, fuel: u64) {
        let newest = self.found.iter_mut().flatten().rev();
        for incident in newest.take_while(|incident| incident.input.context.index == index) {
            incident.fuel = fuel;
        }
    }
}

impl Command {
    /// A call that is no entry of the log, such as a query.
    pub fn unlogged(context: Context, caller: Option<&str>, bytes: impl Into<Bytes>) -> Self {
        Self {
            context,
            timer_seed: None,
            caller: caller.map(str::to_owned),
            bytes: bytes.into(),
            pressure: DiskPressure::None,
        }
    }
}
