//! Reads the rollback state, and tells what a return to it would discard.

use rkv_api::switch::RollbackPlan;
use rkv_machine::{MachineError, MachineHandle, RollbackCopy};
use rkv_map::{Map, Maps, View};
use rkv_schema::{Service, Setback};
use rkv_state::{Response, Rules};
use rkv_types::Description;

use crate::pairs::RawPairs;
use crate::sandbox::Sandbox;
use crate::stop::on_own_thread;

/// The largest rollback state that is copied from a snapshot for a comparison, in bytes.
const MAX_COPIED_BYTES: u64 = 256 << 20;

/// Compares this node's present state with the rollback state. `None` if there is no rollback state. A failed
/// comparison is a warning in the plan.
pub async fn rollback_plan(machine: &MachineHandle) -> Option<RollbackPlan> {
    let (kept, dropped_commands, usage, has_tables) = {
        let view = machine.view();
        let (kept, commands) = (view.previous.clone()?, view.commands_since_previous);
        (kept, commands, view.usage, view.has_tables())
    };
    let mut setback = Setback::default();
    if has_tables && kept.active.description.speaks(rkv_schema::PROTOCOL) {
        match compare_tables(machine).await {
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
        let earlier = match machine.rollback_sizes().await.get(&kept.until) {
            Some(bytes) => format!("{bytes} bytes of old values"),
            None => format!("{} bytes", kept.bytes),
        };
        setback.effects.push(format!(
            "returns from the present state ({present}) to the rollback state ({earlier})"
        ));
    }
    Some(RollbackPlan {
        dropped_commands,
        effects: setback.effects,
        warnings: setback.warnings,
    })
}

type Compared = Result<Setback, Box<dyn std::error::Error + Send + Sync>>;

const CHANGED: &str = "the machine has just changed: ask again";

async fn compare_tables(machine: &MachineHandle) -> Compared {
    if let Some(quarantine) = machine.quarantine() {
        return Err(quarantine.reason.into());
    }
    let copy = machine.copy_kept_state(None).await?.ok_or(CHANGED)?;
    on_own_thread(move || Ok(compare(copy))).await?
}

fn compare(copy: RollbackCopy) -> Compared {
    let (present, previous) = (copy.present.zip(copy.meta.previous)).ok_or(CHANGED)?;
    let kept = match copy.saved.map() {
        Some((view, _)) => Map::from(view),
        None if copy.saved.bytes() > MAX_COPIED_BYTES => {
            return Err("the rollback state has more than 256 MiB".into());
        }
        None => copy
            .saved
            .fill(Maps::scratch(copy.setup.scratch.as_deref())?)?,
    };
    let (present, earlier) = (Service::open(present)?, Service::open(kept.view())?);
    let (time, is_ancestor) = (copy.meta.time, copy.meta.state_since < previous.until);
    Ok(Setback::between(&present, &earlier, time, is_ancestor)?)
}

/// A copy of the rollback state, with the module that has written it. Drop it soon: it can keep the file of the live map from
/// reusing pages.
#[derive(Debug)]
pub struct RollbackReader {
    description: Description,
    sandbox: Sandbox,
}

impl RollbackReader {
    /// Opens this node's copy of the kept state `id`, or else of the rollback state. `None` if it has none.
    ///
    /// # Errors
    /// If this node has no state that it can use, or the module cannot read the rollback state.
    pub async fn open(
        machine: &MachineHandle,
        id: Option<rkv_types::LogIndex>,
    ) -> Result<Option<Self>, MachineError> {
        let Some(copy) = machine.copy_kept_state(id).await? else {
            return Ok(None);
        };
        on_own_thread(move || {
            let position = (Rules::NEWEST, copy.meta.now());
            Ok(Some(Self {
                description: copy.setup.module.description().clone(),
                sandbox: Sandbox::resume(&copy.setup, Some(copy.saved), position)?,
            }))
        })
        .await
    }

    /// The module that the state belongs to.
    pub fn description(&self) -> &Description {
        &self.description
    }

    /// The map of a stored machine. Valid for as long as this reader exists.
    pub fn map(&self) -> Option<View> {
        self.sandbox.state.map().map(Map::view)
    }

    /// The pairs of a stored machine. Valid for as long as this reader exists.
    ///
    /// # Errors
    /// If the map cannot be read.
    pub fn raw_pairs(&mut self) -> Result<RawPairs, MachineError> {
        Ok(RawPairs(self.sandbox.save()?))
    }

    /// Runs queries at the machine's present time. Blocks.
    ///
    /// # Errors
    /// If this node cannot run the module.
    pub fn query(&mut self, queries: &[&[u8]]) -> Result<Vec<Response>, MachineError> {
        let (_, now) = self.sandbox.position();
        let answers = rkv_wasm::on_guest_stack(|| self.sandbox.state.query(now, None, queries));
        Ok(answers
            .map_err(|error| MachineError::Fault(format!("cannot start a thread: {error}")))??)
    }
}
