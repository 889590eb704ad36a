//! The routes that describe a service.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Json;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use rkv_api::services::{Backlog, Schedule};
use rkv_raft::RaftMachine;
use rkv_schema::{CATALOG_KEY, Catalog, MAX_SCHEDULES, Schema, TIMERS_KEY, Timers};
use serde::Serialize;

use crate::access::Needs;
use crate::access::Part;
use crate::functions::{pairs, value};
use crate::http::common::Api;
use crate::http::common::parameters::Parameters;
use crate::http::common::problem_schema::problem;
use crate::http::common::target::Target;
use crate::http::machines::state::catch_up;
use crate::request::Problem;

pub(crate) const JSON: [(header::HeaderName, &str); 1] =
    [(header::CONTENT_TYPE, "application/json")];

/// The schema, if the caller may use at least one of the service's functions.
async fn described(
    api: &Api,
    machine: &Arc<RaftMachine>,
    parameters: &Parameters,
) -> Result<Arc<Schema>, Problem> {
    api.functions
        .authorize(api.caller(), machine, Part::Schema)
        .await?;
    catch_up(machine, parameters).await?;
    api.functions.schema_of(machine).await
}

pub(crate) async fn schema(
    api: Api,
    Target(machine): Target,
    parameters: Parameters,
) -> Result<Response, Problem> {
    /// Readers get a [`rkv_api::services::Schema`]. That type would round the large numbers in keys, and drop the options of
    /// outboxes that only the module knows.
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
        Some(prefix) => pairs(&machine, &prefix, None, MAX_SCHEDULES).await?.0,
        None => Vec::new(),
    };
    let schedules = schema.schedules(
        runs.iter().map(|(_, row)| row.as_slice()),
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

pub(crate) async fn openapi(
    api: Api,
    Target(machine): Target,
    parameters: Parameters,
) -> Result<Response, Problem> {
    let schema = described(&api, &machine, &parameters).await?;
    let (name, view) = (machine.handle.name().to_string(), machine.handle.view());
    let version = view
        .active
        .as_ref()
        .map_or("", |active| &active.description.version);
    Ok(Json(schema.openapi(&name, version, problem())).into_response())
}
