//! Tells what a return to the rollback state would discard. Runs no module, and changes nothing.

use rkv_map::{Import, Map, Maps};
use rkv_schema::{Service, Setback};
use serde::Serialize;

use crate::apply::{Fresh, MachineContext, rollback_state};
use crate::error::{MachineError, on_thread};
use crate::handle::MachineHandle;

/// The largest rollback state that is copied from a snapshot for a comparison, in bytes.
const MAX_COPIED_BYTES: u64 = 256 << 20;

/// The effects of a rollback with `state=previous`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct RollbackPlan {
    /// The number of commands of clients that the rollback state lacks.
    pub dropped_commands: u64,
    /// The other effects.
    #[serde(flatten)]
    pub setback: Setback,
}

impl MachineHandle {
    /// Compares this node's present state with the rollback state. `None` if there is no rollback state. A failed
    /// comparison is a warning in the plan.
    pub async fn rollback_plan(&self) -> Option<RollbackPlan> {
        let (kept, dropped_commands, usage, has_tables) = {
            let view = self.view();
            let (kept, commands) = (view.previous.clone()?, view.commands_since_previous);
            (kept, commands, view.usage, view.has_tables())
        };
        let mut setback = Setback::default();
        if has_tables && kept.active.description.speaks(rkv_schema::PROTOCOL) {
            match self.compare_with_rollback_state().await {
                Ok(compared) => setback = compared,
                Err(reason) => setback.warnings.push(format!(
                    "rows, timers and messages were not compared, so timers may run again and messages may be delivered \
                     again: {reason}"
                )),
            }
        } else {
            let present = match usage.map {
                Some(map) => format!("{} bytes", map.used_bytes),
                None => format!("{} bytes of memory", usage.memory_bytes),
            };
            let earlier = match usage.map.and_then(|it| it.rollback_bytes) {
                Some(bytes) => format!("{bytes} bytes of old values"),
                None => format!("{} bytes", kept.bytes),
            };
            setback.effects.push(format!(
                "returns from the present state ({present}) to the rollback state ({earlier})"
            ));
        }
        Some(RollbackPlan {
            dropped_commands,
            setback,
        })
    }

    async fn compare_with_rollback_state(&self) -> Result<Setback, String> {
        let fresh = self.call(|machine| machine.freeze()?.fresh).await;
        let fresh = fresh.map_err(|error| error.to_string())?;
        let context = self.0.context.clone();
        let compared =
            on_thread(move || Ok(compare(&context, &fresh).map_err(|error| error.to_string())));
        compared.await.map_err(|error| error.to_string())?
    }
}

fn compare(context: &MachineContext, fresh: &Fresh) -> Result<Setback, Box<dyn std::error::Error>> {
    const CHANGED: &str = "the machine has just changed: ask again";
    let (setup, frozen) = fresh.state.as_ref().ok_or(CHANGED)?;
    let present = frozen.map().ok_or(CHANGED)?;
    let previous = fresh.meta.previous.as_ref().ok_or(CHANGED)?;
    let data = (Some(present.clone()), fresh.previous.clone());
    let saved = rollback_state(context, previous, data)?;
    let saved = saved.ok_or(MachineError::NoPrevious(previous.until))?;
    let kept = match saved.map() {
        Some((view, _)) => Map::from(view),
        None if saved.bytes() > MAX_COPIED_BYTES => {
            return Err("the rollback state has more than 256 MiB".into());
        }
        None => {
            let mut import = Import::new(Maps::scratch(setup.scratch.as_deref())?);
            for chunk in saved.chunks() {
                import.write(&chunk?)?;
            }
            import.finish()?
        }
    };
    let (present, earlier) = (Service::open(present)?, Service::open(kept.view())?);
    let is_ancestor = fresh.meta.state_since < previous.until;
    let compared = Setback::between(&present, &earlier, fresh.meta.time, is_ancestor);
    Ok(compared?)
}
