//! Restores a state into a new instance, and then that instance's snapshot into a second instance. Only one of the two
//! exists at a time.

use rkv_machine::MachineError;
use rkv_schema::{ActivationPlan, Service};
use rkv_state::{Proof, Refusal, Saved, Setup, StateError};
use rkv_types::clock::Time;
use rkv_types::{Description, TrapKind};
use rkv_wasm::Fault;
use sha2::{Digest, Sha256};

use super::{Cause, DryRun};
use crate::sandbox::{Position, Sandbox};

pub(super) fn run(
    setup: &Setup,
    saved: Option<&Saved>,
    position: Position,
) -> Result<DryRun, MachineError> {
    let mut tried = DryRun::default();
    tried.report.stored = setup.module.description().stored;
    tried.report.state_bytes = saved.map_or(0, Saved::bytes);
    let migrated = Sandbox::activate(setup, saved.cloned(), position)
        .and_then(|mut sandbox| Ok((sandbox.save()?, sandbox.state.usage().memory_bytes)));
    let mut refused = None;
    match migrated {
        Ok((migrated, memory_bytes)) => {
            tried.report.migrated_bytes = migrated.bytes();
            tried.report.memory_bytes = memory_bytes;
            tried.report.state_changed =
                saved.map_or(Ok(false), |saved| differ(saved, &migrated))?;
            match plan(saved, &migrated, position.1.time) {
                Ok(None) => {}
                Ok(Some(plan)) => {
                    tried.report.tables = Some(plan.outlook);
                    tried.broken_calls = plan.broken_calls;
                }
                Err(error) => refused = Some((Cause::Refused, error.to_string())),
            }
            if let Err(error) = read_back(setup, &migrated) {
                let reason = format!(
                    "the module cannot read the snapshot that it writes of this state: {}",
                    refusal(error)?.failure().message
                );
                refused = Some((Cause::CannotReadItself, reason));
            }
        }
        Err(StateError::Unwritable(kind)) => {
            refused = Some((Cause::Trapped(kind), kind.to_string()))
        }
        Err(error) => {
            let refusal = refusal(error)?;
            let cause = match refusal {
                Refusal::Fault(Fault::Trap(kind)) => Cause::Trapped(kind),
                Refusal::Fault(Fault::Memory) => Cause::Trapped(TrapKind::OutOfMemory),
                _ => Cause::Refused,
            };
            let failure = refusal.failure();
            refused = Some((
                cause,
                format!("{} (code {})", failure.message, failure.code),
            ));
            tried.failure = Some(failure);
        }
    }
    tried.report.accepted = refused.is_none();
    (tried.cause, tried.report.reason) = refused.unzip();
    Ok(tried)
}

fn has_tables(state: &Saved) -> bool {
    state.description().speaks(rkv_schema::PROTOCOL)
}

/// The effects of a service taking over the state `before`. `None` for other modules.
fn plan(
    before: Option<&Saved>,
    after: &Saved,
    now: Time,
) -> Result<Option<ActivationPlan>, rkv_schema::Error> {
    let open = |state: &Saved| {
        let map = state.map().filter(|_| has_tables(state));
        map.map(|(view, _)| Service::open(view))
    };
    let Some(after) = open(after).transpose()? else {
        return Ok(None);
    };
    // A module that has broken the protocol must still be replaceable.
    let before = before.and_then(open).and_then(Result::ok);
    match ActivationPlan::between(before.as_ref(), &after, now) {
        Err(rkv_schema::Error::Broken(_)) => ActivationPlan::between(None, &after, now).map(Some),
        compared => compared.map(Some),
    }
}

fn read_back(setup: &Setup, saved: &Saved) -> Result<(), StateError> {
    if saved.description().stored {
        return Ok(());
    }
    let mut proof = Proof::begin(setup)?;
    for chunk in saved.chunks() {
        crate::stop::expect_waiter()?;
        proof.write(&chunk?)?;
    }
    proof.finish()
}

pub(super) fn refusal(error: StateError) -> Result<Refusal, MachineError> {
    match error {
        StateError::Unreadable(refusal) => Ok(refusal),
        error => Err(error.into()),
    }
}

/// Whether two complete snapshots of the same schema have different contents.
pub(super) fn differ(left: &Saved, right: &Saved) -> Result<bool, StateError> {
    // With tables, the schema is stored in the map, and the module itself refuses a state that it would misread.
    if has_tables(right) {
        return Ok(false);
    }
    if let (Some((left, _)), Some((right, _))) = (left.map(), right.map()) {
        return Ok(left.stats().live != right.stats().live);
    }
    let format = |writer: &Description| (writer.name.clone(), writer.schema, writer.stored);
    let digest = |saved: &Saved| {
        let mut digest = Sha256::new();
        for chunk in saved.chunks() {
            digest.update(chunk?);
        }
        Ok::<_, StateError>(digest.finalize())
    };
    Ok(format(left.description()) == format(right.description())
        && left.trap().or(right.trap()).is_none()
        && digest(left)? != digest(right)?)
}
