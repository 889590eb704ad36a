//! Reads the rollback state, without returning to it.

use rkv_map::{Map, View};
use rkv_state::{Opening, Response, State};
use rkv_types::Description;
use rkv_wasm::Context;

use crate::apply::rollback_state;
use crate::error::{MachineError, on_thread, with_module_stack};
use crate::handle::MachineHandle;

/// A copy of the rollback state, with the module that has written it. Drop it soon: it can keep the file of the live map from
/// reusing pages.
#[derive(Debug)]
pub struct RollbackReader {
    description: Description,
    state: Box<dyn State>,
    now: Context,
}

impl MachineHandle {
    /// Opens this node's copy of the rollback state. `None` if it has none.
    ///
    /// # Errors
    /// If this node has no state that it can use, or the module cannot read the rollback state.
    pub async fn read_rollback_state(&self) -> Result<Option<RollbackReader>, MachineError> {
        let context = self.0.context.clone();
        let parts = self.call(|machine| {
            let data = (machine.map().map(Map::view), machine.previous().cloned());
            Ok((machine.meta.previous.clone(), data, machine.meta.now()))
        });
        let (Some(kept), data, now) = parts.await? else {
            return Ok(None);
        };
        on_thread(move || {
            let Some(saved) = rollback_state(&context, &kept, data)? else {
                return Ok(None);
            };
            let setup = context.setup_of(&kept.active)?;
            Ok(Some(RollbackReader {
                description: kept.active.description.clone(),
                state: rkv_state::open(setup, Some(saved), Opening::Resumption)?,
                now,
            }))
        })
        .await
    }
}

impl RollbackReader {
    /// The module that the state belongs to.
    pub fn description(&self) -> &Description {
        &self.description
    }

    /// The map of a stored machine. Valid for as long as this reader exists.
    pub fn map(&self) -> Option<View> {
        self.state.map().map(Map::view)
    }

    /// Runs queries at the machine's present time. Blocks.
    ///
    /// # Errors
    /// If this node cannot run the module.
    pub fn query(&mut self, queries: &[&[u8]]) -> Result<Vec<Response>, MachineError> {
        with_module_stack(|| Ok(self.state.query(self.now, None, queries)?))
    }
}
