//! The schema of a service, and its routes.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use axum::Json;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use parking_lot::RwLock;
use rkv_raft::RaftMachine;
use rkv_schema::{Backlog, CATALOG_KEY, Catalog, SCHEMA_KEY, Schedule, Schema, TIMERS_KEY, Timers};
use rkv_types::LogIndex;
use serde::Serialize;

use super::Api;
use super::machines::Target;
use super::openapi::problem;
use super::parameters::Parameters;
use super::state::{catch_up, pairs};
use crate::access::{Caller, Needs, Part};
use crate::machines::Grant;
use crate::request::Problem;

pub(super) const JSON: [(header::HeaderName, &str); 1] =
    [(header::CONTENT_TYPE, "application/json")];

/// The schemas of the active modules, by the log index of their activation.
#[derive(Debug, Default)]
pub(super) struct Schemas(RwLock<HashMap<LogIndex, Arc<Schema>>>);

fn active_since(machine: &RaftMachine) -> Option<LogIndex> {
    machine.handle.view().active.as_ref().map(|it| it.since)
}

/// Fails unless the module that is active on this node is a service.
pub(super) fn expect_tables(machine: &RaftMachine) -> Result<(), Problem> {
    if !machine.handle.view().has_tables() {
        let name = machine.handle.name();
        let detail = match machine.handle.active() {
            None => format!("{name} has no module on this node, so it has no schema"),
            Some(_) => format!(
                "the module of {name} has no tables, so it has no schema: it takes its own encoding at \
                 /machines/{name}/apply and /query"
            ),
        };
        let problem = Problem::new(StatusCode::CONFLICT, "no_schema", "No schema", detail);
        return Err(problem.not_applied());
    }
    Ok(())
}

/// The schema of the module that is active on this node.
pub(super) async fn schema_of(api: &Api, machine: &RaftMachine) -> Result<Arc<Schema>, Problem> {
    machine.wait_loaded().await?;
    let since = active_since(machine).unwrap_or_default();
    if let Some(known) = api.schemas.0.read().get(&since) {
        return Ok(Arc::clone(known));
    }
    expect_tables(machine)?;
    let schema = Arc::new(Schema::parse(value(machine, SCHEMA_KEY).await?.as_deref())?);
    let machines = api.consensus.machines();
    let active: Vec<LogIndex> = machines.iter().filter_map(|it| active_since(it)).collect();
    let mut schemas = api.schemas.0.write();
    schemas.insert(since, Arc::clone(&schema));
    schemas.retain(|since, _| active.contains(since));
    Ok(schema)
}

async fn value(machine: &RaftMachine, key: &[u8]) -> Result<Option<Vec<u8>>, Problem> {
    let (mut first, _) = pairs(machine, key, None, 1).await?;
    Ok(first.pop().filter(|it| it.0 == key).map(|it| it.1))
}

/// Checks the right to call the function `name`, or any function if `name` is `None`. Call this before looking at the
/// schema, because error messages reveal parts of it.
pub(super) async fn authorize<'a>(
    api: &Api,
    caller: &Caller,
    machine: &Arc<RaftMachine>,
    name: Option<&'a str>,
) -> Result<Grant<'a>, Problem> {
    let part = name.map_or(Part::Schema, Part::Function);
    let grant = api.machines.authorize(caller, machine, part).await;
    grant.map_err(|refused| {
        let only = name.map(|name| format!(" --only {name:.200}"));
        let needs = machine.handle.name().beside_main().map(|machine| {
            format!(
                "the right `call --machine {machine}{}`",
                only.unwrap_or_default()
            )
        });
        Problem::refused(refused, needs)
    })
}

/// The schema, if the caller may use at least one of the service's functions.
async fn described(
    api: &Api,
    machine: &Arc<RaftMachine>,
    parameters: &Parameters,
) -> Result<Arc<Schema>, Problem> {
    authorize(api, api.caller(), machine, None).await?;
    catch_up(machine, parameters).await?;
    schema_of(api, machine).await
}

pub(super) async fn schema(
    api: Api,
    Target(machine): Target,
    parameters: Parameters,
) -> Result<Response, Problem> {
    #[derive(Serialize)]
    struct Status<'a, Columns> {
        #[serde(flatten)]
        schema: &'a Schema,
        #[serde(flatten)]
        catalog: &'a Catalog,
        unused_tables: Vec<&'a str>,
        hidden_fields: BTreeMap<&'a str, &'a [String]>,
        #[serde(flatten)]
        timers: Timers,
        backlogs: &'a BTreeMap<String, Backlog>,
        #[serde(skip_serializing_if = "BTreeMap::is_empty")]
        schedules: BTreeMap<String, Schedule>,
        columns: Columns,
        /// The clocks at the last command, which turn a steady time into a time of day.
        steady_ms: u64,
        time_ms: u64,
    }
    let schema = &described(&api, &machine, &parameters).await?;
    let catalog = &Catalog::parse(value(&machine, CATALOG_KEY).await?.as_deref())?;
    let timers = value(&machine, TIMERS_KEY).await?;
    let runs = match catalog.schedules_prefix() {
        Some(prefix) => pairs(&machine, &prefix, None, Schedule::MAX_READ).await?.0,
        None => Vec::new(),
    };
    let schedules = schema.schedules(
        runs.iter().map(|it| it.1.as_slice()),
        &Timers::parse(timers.as_deref(), true)?,
    );
    let may_read_rows = api.caller().expect(&api.consensus.auth(), Needs::Root);
    let view = machine.handle.view();
    let status = Status {
        schema,
        catalog,
        unused_tables: catalog.unused(schema).collect(),
        hidden_fields: catalog.hidden_fields(schema),
        timers: Timers::parse(timers.as_deref(), may_read_rows.is_ok())?,
        backlogs: &view.of_tables.backlogs,
        schedules,
        columns: schema.columns(),
        steady_ms: view.steady_ms,
        time_ms: view.wall_ms,
    };
    Ok(Json(status).into_response())
}

pub(super) async fn openapi(
    api: Api,
    Target(machine): Target,
    parameters: Parameters,
) -> Result<Response, Problem> {
    let schema = described(&api, &machine, &parameters).await?;
    let (name, view) = (machine.handle.name().to_string(), machine.handle.view());
    let version = view
        .active
        .as_ref()
        .map_or("", |it| &it.description.version);
    Ok(Json(schema.openapi(&name, version, problem())).into_response())
}
