//! Copies of a machine's states, on which `rkv-trial` runs modules while the machine goes on.

mod earlier;

use std::collections::BTreeMap;
use std::sync::Arc;

use rkv_map::{Map, View};
use rkv_schema::Kind;
use rkv_state::{Call, Frozen, Recording, Saved, Setup};
use rkv_types::{Limits, LogIndex, ModuleId, Secret, TrapKind};
use rkv_wasm::Context;

use crate::apply::{FlushPoints, Machine, MachineContext, rollback_state};
use crate::error::{MachineError, on_thread};
use crate::handle::MachineHandle;
use crate::meta::{ActiveModule, MachineMeta};
pub use earlier::{Earlier, NoEarlier};

/// A machine with an active module, at one moment.
#[derive(Debug)]
pub struct MachineCopy {
    /// The active module.
    pub setup: Setup,
    /// The commands that have trapped, with the kind of each trap.
    pub traps: BTreeMap<LogIndex, TrapKind>,
    /// The newest different queries of a plain module, newest first.
    pub queries: Vec<Call>,
    /// For a service: the calls that have led to its map.
    pub recording: Option<Recording>,
    context: MachineContext,
    active: Arc<ActiveModule>,
    meta: MachineMeta,
    previous: Option<Saved>,
    /// For a stored machine: the map at its last flush point, and the recent flush points.
    flush_point: Option<(View, FlushPoints)>,
}

/// A machine, and its frozen state.
type Copied = (MachineCopy, Box<dyn Frozen>);

impl MachineCopy {
    fn of(machine: &mut Machine) -> Result<Option<Copied>, MachineError> {
        let fresh = machine.freeze()?.fresh?;
        let Some(((setup, frozen), active)) = fresh.state.zip(fresh.meta.active.clone()) else {
            return Ok(None);
        };
        let queries = machine.recent_queries.to_vec().into_iter();
        let queries = queries.map(|query| Call {
            kind: Some(Kind::Query),
            context: fresh.meta.now(),
            caller: query.caller,
            message: query.bytes,
        });
        let copy = Self {
            setup,
            traps: machine.traps.first_traps(),
            queries: queries.collect(),
            recording: (machine.stored()).and_then(|stored| stored.recording().cloned()),
            context: machine.context.clone(),
            active,
            meta: fresh.meta,
            previous: fresh.previous,
            flush_point: (machine.last_flush_point())
                .map(|(last, flush_points)| (last.view, flush_points.clone())),
        };
        Ok(Some((copy, frozen)))
    }

    /// The context at the present state.
    pub fn now(&self) -> Context {
        self.meta.now()
    }

    /// The number of commands so far, without ticks.
    pub fn commands(&self) -> u64 {
        self.meta.client_commands()
    }
}

/// The rollback state of a machine. Drop it soon: it can keep the file of the live map from reusing pages.
#[derive(Debug)]
pub struct RollbackCopy {
    /// The module that has written the state.
    pub setup: Setup,
    /// The state.
    pub saved: Saved,
    /// The present map of a stored machine.
    pub present: Option<View>,
    /// The present metadata.
    pub meta: MachineMeta,
}

impl MachineHandle {
    /// The setup for running `module` with a temporary map. Blocks while the module is compiled.
    ///
    /// # Errors
    /// If this node cannot load the module.
    pub fn setup(
        &self,
        module: ModuleId,
        limits: &Limits,
        secret: Option<Secret>,
    ) -> Result<Setup, MachineError> {
        self.0.context.setup(module, limits, secret)
    }

    /// Copies the machine between two batches, and freezes its state. `None` without a module.
    ///
    /// # Errors
    /// If this node has no state that it can use.
    pub async fn copy(&self) -> Result<Option<Copied>, MachineError> {
        self.call(MachineCopy::of).await
    }

    /// Copies the rollback state. `None` if this node has none.
    ///
    /// # Errors
    /// If this node cannot read that state, or load its module.
    pub async fn copy_rollback_state(&self) -> Result<Option<RollbackCopy>, MachineError> {
        let parts = self.call(|machine| {
            let present = machine.map().map(Map::view);
            Ok((machine.meta.clone(), present, machine.previous().cloned()))
        });
        let ((meta, present, saved), context) = (parts.await?, self.0.context.clone());
        let Some(kept) = meta.previous.clone() else {
            return Ok(None);
        };
        on_thread(move || {
            let Some(saved) = rollback_state(&context, &kept, (present.clone(), saved))? else {
                return Ok(None);
            };
            Ok(Some(RollbackCopy {
                setup: context.setup_of(&kept.active)?,
                saved,
                present,
                meta,
            }))
        })
        .await
    }
}
