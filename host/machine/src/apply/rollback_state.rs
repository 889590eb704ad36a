//! The data of the rollback state, wherever the machine keeps it.

use rkv_map::{Map, View};
use rkv_state::Saved;

use super::MachineContext;
use crate::error::MachineError;
use crate::meta::Previous;

/// The data that `kept` describes. `map` is the present map, and `saved` a rollback state outside of it. `None` if this
/// node lacks the data.
///
/// A rollback state in the map is a copy of that map with the old values in memory. The map limits their size.
pub(crate) fn rollback_state(
    context: &MachineContext,
    kept: &Previous,
    (map, saved): (Option<View>, Option<Saved>),
) -> Result<Option<Saved>, MachineError> {
    if !kept.is_in_map {
        return Ok(saved);
    }
    let Some((rollback, view)) = map.and_then(|it| Some((it.stats().rollback?, it))) else {
        return Ok(None);
    };
    let mut map = Map::from(view);
    map.drop_rollback_state();
    map.go_back(rollback)?;
    Ok(Some(Saved::of_map(
        map.view(),
        context.setup_of(&kept.active)?,
    )))
}
