//! Copies of a machine's states, on which `rkv-trial` runs modules while the machine goes on.

mod earlier;
mod record;

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::catalog::Data;
use rkv_map::View;
use rkv_schema::Kind;
use rkv_state::{Call, Frozen, Recording, Saved, Setup};
use rkv_types::{Limits, LogIndex, ModuleId, Secret, Settings, TrapKind};
use rkv_wasm::Context;
use rkv_wire::StateSource;

use crate::apply::{FlushPoints, Machine, MachineContext};
use crate::error::{MachineError, on_thread};
use crate::handle::MachineHandle;
use crate::meta::{ActiveModule, MachineMeta};
pub use earlier::{Earlier, NoEarlier};
pub use record::{CallId, Record, Rewound};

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
        let previous = fresh.meta.previous.as_ref().and_then(|kept| {
            match fresh.kept.get(&kept.data_id()?)? {
                Data::Saved(saved) => Some(saved.clone()),
                Data::Map(map) => Some(Saved::of_map(
                    map.view(),
                    machine.context.setup_of(&kept.active).ok()?,
                ))
                .filter(|_| kept.data_id() == Some(kept.until)),
            }
        });
        let copy = Self {
            setup,
            traps: machine.traps.first_traps(),
            queries: queries.collect(),
            recording: (machine.stored()).and_then(|stored| {
                let recording = stored.recording()?;
                recording.expire(rkv_types::clock::now_ms());
                Some(recording.clone())
            }),
            context: machine.context.clone(),
            active,
            meta: fresh.meta,
            previous,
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

/// A kept state of a machine. Drop it soon: it can keep the file of the live map from reusing pages.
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
        settings: &Settings,
    ) -> Result<Setup, MachineError> {
        self.0.context.setup(module, limits, secret, settings)
    }

    /// Copies the machine between two batches, and freezes its state. `None` without a module.
    ///
    /// # Errors
    /// If this node has no state that it can use.
    pub async fn copy(&self) -> Result<Option<Copied>, MachineError> {
        self.call(MachineCopy::of).await
    }

    /// Copies the kept state `id`, or else the rollback state. `None` if this node has none.
    ///
    /// # Errors
    /// If this node cannot read that state, or load its module.
    pub async fn copy_kept_state(
        &self,
        id: Option<LogIndex>,
    ) -> Result<Option<RollbackCopy>, MachineError> {
        let parts = self.call(|machine| Ok((machine.meta.clone(), machine.sources())));
        let ((meta, sources), context) = (parts.await?, self.0.context.clone());
        let Some(kept) = meta
            .source(id.map_or(StateSource::Previous, StateSource::Kept))
            .cloned()
        else {
            return Ok(None);
        };
        on_thread(move || {
            let Some(saved) = sources.read(&context, &kept)? else {
                return Ok(None);
            };
            Ok(Some(RollbackCopy {
                setup: context.setup_of(&kept.active)?,
                saved,
                present: sources.map,
                meta,
            }))
        })
        .await
    }
}
