//! Reads the schema of a service from its map, and caches it.

use std::collections::HashMap;
use std::sync::Arc;

use axum::http::StatusCode;
use parking_lot::RwLock;
use rkv_raft::{RaftMachine, ReadError};
use rkv_schema::{SCHEMA_KEY, Schema};
use rkv_types::LogIndex;

use super::Service;
use crate::request::Problem;

type Pairs = Vec<(Vec<u8>, Vec<u8>)>;

/// The schemas of the active modules, by the log index of their activation.
#[derive(Debug, Default)]
pub(super) struct Schemas(RwLock<HashMap<LogIndex, Arc<Schema>>>);

fn active_since(machine: &RaftMachine) -> Option<LogIndex> {
    machine
        .handle
        .view()
        .active
        .as_ref()
        .map(|active| active.since)
}

/// Fails unless the module that is active on this node is a service.
pub(crate) fn expect_tables(machine: &RaftMachine) -> Result<(), Problem> {
    if !machine.handle.view().has_tables() {
        let name = machine.handle.name();
        let detail = match machine.handle.active() {
            None => format!("{name} has no module on this node, so it has no schema"),
            Some(active) if active.description.speaks(rkv_kv_api::PROTOCOL) => format!(
                "{name} is a store, so it has no tables and no schema: `rkv export` and GET /keys read its keys"
            ),
            Some(_) => format!(
                "the module of {name} has no tables, so it has no schema: it takes its own encoding at \
                 /machines/{name}/apply and /query. `rkv machine export` and `repair` work on the pairs of a stored machine"
            ),
        };
        let problem = Problem::new(StatusCode::CONFLICT, "no_schema", "No schema", detail);
        return Err(problem.not_applied());
    }
    Ok(())
}

impl Service {
    /// The schema of the module that is active on this node.
    pub(crate) async fn schema_of(&self, machine: &RaftMachine) -> Result<Arc<Schema>, Problem> {
        machine.wait_loaded().await?;
        let since = active_since(machine).unwrap_or_default();
        if let Some(known) = self.schemas.0.read().get(&since) {
            return Ok(Arc::clone(known));
        }
        expect_tables(machine)?;
        let schema = Arc::new(Schema::parse(value(machine, SCHEMA_KEY).await?.as_deref())?);
        let machines = self.consensus.machines();
        let active: Vec<LogIndex> = machines
            .iter()
            .filter_map(|machine| active_since(machine))
            .collect();
        let mut schemas = self.schemas.0.write();
        schemas.insert(since, Arc::clone(&schema));
        schemas.retain(|since, _| active.contains(since));
        Ok(schema)
    }
}

/// The value of one key in the map of a stored machine.
pub(crate) async fn value(machine: &RaftMachine, key: &[u8]) -> Result<Option<Vec<u8>>, Problem> {
    let (mut first, _) = pairs(machine, key, None, 1).await?;
    let found = first.pop().filter(|(found, _)| found == key);
    Ok(found.map(|(_, value)| value))
}

/// Up to `most` pairs with a prefix, and whether more follow.
pub(crate) async fn pairs(
    machine: &RaftMachine,
    prefix: &[u8],
    after: Option<&[u8]>,
    most: usize,
) -> Result<(Pairs, bool), Problem> {
    let page = machine.handle.pairs(prefix, after, most).await;
    let page = page.map_err(|error| ReadError::Quarantined(error.to_string()))?;
    page.ok_or_else(|| {
        let detail = format!(
            "the state machine {} has no map: only its module can read a state that is in its memory",
            machine.handle.name()
        );
        Problem::new(StatusCode::CONFLICT, "not_stored", "Not a stored machine", detail)
    })
}
