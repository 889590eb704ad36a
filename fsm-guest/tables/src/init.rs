//! The function that writes the first rows of a machine. It runs in an activation, so that its failure refuses the module.

use rkv_fsm::stored::Map;
use rkv_fsm::{Context, Events};

use crate::definition::{Definition, Routine};
use crate::failure::FOREIGN_SNAPSHOT;
use crate::layout::{self, Catalog, INIT, json};
use crate::{Result, Tx, refuse};

/// The keys and data of events. An activation cannot emit any, so they wait for a wake.
type Waiting = Vec<(String, String)>;

pub(crate) fn has_run(map: &Map) -> bool {
    map.get(INIT).is_some()
}

pub(crate) fn run(
    map: &mut Map,
    now: &Context,
    definition: &'static Definition,
    catalog: &Catalog,
    init: Routine,
) -> Result<()> {
    if catalog.import.is_some() {
        return refuse(
            FOREIGN_SNAPSHOT,
            "`init` cannot run during an import: finish the import, or end it with `rkv machine retry`",
        );
    }
    let now = Context {
        caller: None,
        ..now.clone()
    };
    let mut tx = Tx::new(map, &now, definition, catalog);
    init(&mut tx).or_else(|error| {
        refuse(
            FOREIGN_SNAPSHOT,
            format!("`init` has failed: {}", error.message),
        )
    })?;
    let as_text =
        |(key, data): (String, Vec<u8>)| (key, String::from_utf8_lossy(&data).into_owned());
    let waiting: Waiting = tx.into_events().into_iter().map(as_text).collect();
    map.set(INIT, &json(&waiting));
    if !waiting.is_empty() {
        catalog.wake(map, Some(now.steady_ms));
    }
    Ok(())
}

pub(crate) fn waiting(map: &Map) -> Waiting {
    layout::read(map, INIT)
}

pub(crate) fn emit_waiting(map: &mut Map, events: &mut Events) {
    let waiting = waiting(map);
    if !waiting.is_empty() {
        map.set(INIT, &json(&Waiting::new()));
    }
    for (key, data) in waiting {
        events.emit(key, data);
    }
}
