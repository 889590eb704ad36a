//! Tries a plain rollback: the active module takes over a state that the new module has written.

use rkv_api::switch::WayBack;
use rkv_machine::MachineError;
use rkv_state::{Call, Saved, StateError};

use super::takeover::refusal;
use super::{Live, Trial};
use crate::sandbox::Sandbox;
use crate::stop::Deadline;

/// A job of a service takes one step in each tick.
const MAX_TICKS: usize = 20;

/// What the new module writes before the rollback.
pub(super) enum Written {
    /// Its state after a replay of this many commands.
    Replayed(Saved, u64),
    /// It takes over the present state, and runs these commands and the work that is due.
    After(Vec<Call>),
}

pub(super) fn try_it(
    trial: &Trial,
    live: &Live,
    written: Written,
) -> Result<WayBack, MachineError> {
    let (mut position, mut commands) = (trial.position, 0);
    let go_back = || {
        let state = match written {
            Written::Replayed(state, count) => {
                commands = count;
                state
            }
            Written::After(calls) => {
                let mut sandbox =
                    Sandbox::activate(&trial.new, Some(live.saved.clone()), position)?;
                commands = write(&mut sandbox, calls)?;
                position = sandbox.position();
                sandbox.save()?
            }
        };
        Sandbox::activate(&live.copy.setup, Some(state), position).map(drop)
    };
    let reason = match go_back() {
        Ok(()) => None,
        Err(StateError::Unwritable(kind)) => {
            Some(format!("the new module cannot write its state: {kind}"))
        }
        Err(error) => Some(refusal(error)?.failure().message),
    };
    Ok(WayBack {
        works: reason.is_none(),
        reason,
        commands,
    })
}

/// Returns the number of commands that the module has accepted.
fn write(sandbox: &mut Sandbox, calls: Vec<Call>) -> Result<u64, StateError> {
    let (deadline, mut accepted) = (Deadline::start(), 0);
    for call in calls.into_iter().take_while(|_| !deadline.is_half_over()) {
        let outcome = sandbox.apply(call.caller.as_deref(), call.message)?;
        accepted += u64::from(outcome.response.is_ok());
    }
    for _ in 0..MAX_TICKS {
        let is_due = sandbox.next_timer_ms() == Some(0) && deadline.check().is_ok();
        if !is_due || sandbox.tick()?.response.is_err() {
            break;
        }
    }
    Ok(accepted)
}
