//! The routes with which root changes and checks the rows of a service. The module carries them out, because only the
//! module knows its types. `rkv-tables` defines the messages.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Json;
use axum::body::Body;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use rkv_api::services::CallTotals;
use rkv_raft::{ClientCommand, Edits, RaftMachine};
use rkv_schema::OPERATOR_PROTOCOL;
use serde::de::IgnoredAny;
use serde_json::{Value, json};

use super::rows::with_service;
use super::tables::JSON;
use crate::access::Part;
use crate::functions::{catch_up, expect_tables};
use crate::http::common::Api;
use crate::http::common::options::Forwarded;
use crate::http::common::parameters::Parameters;
use crate::http::common::target::{Name, Target};
use crate::http::machines::state::{has_raw_pairs, send_edits};
use crate::machines::Grant;
use crate::request::Problem;

async fn authorize(api: &Api, machine: &Arc<RaftMachine>) -> Result<Grant<'static>, Problem> {
    let grant = api
        .machines
        .authorize(api.caller(), machine, Part::Operator)
        .await?;
    machine.wait_loaded().await?;
    let takes_them = || machine.handle.view().speaks(OPERATOR_PROTOCOL) == Some(true);
    if !takes_them() {
        // A new module may have just been activated through another node.
        catch_up(machine).await?;
        expect_tables(machine)?;
    }
    takes_them().then_some(grant).ok_or_else(|| {
        let detail = "the module was built with an earlier rkv-tables, and takes no commands of an operator: build it with \
                      the present SDK, and ship it";
        Problem::new(StatusCode::CONFLICT, "old_module", "The module is too old", detail).not_applied()
    })
}

/// Sends a command that does not add rows, so that a full machine accepts it too. Returns the module's answer.
async fn send_small(
    api: &Api,
    machine: &Arc<RaftMachine>,
    command: Value,
    mut client: ClientCommand,
) -> Result<Bytes, Problem> {
    client.is_small = true;
    let grant = authorize(api, machine).await?;
    let command = command.to_string().into();
    Ok(grant.apply_as_operator(command, client).await?)
}

async fn ask(api: &Api, machine: &Arc<RaftMachine>, query: Value) -> Result<Bytes, Problem> {
    let grant = authorize(api, machine).await?;
    Ok(grant.query_as_operator(query.to_string().into()).await?)
}

/// The message `verb` with the rows of a request's body: one object, or an array of them.
fn batch(verb: &str, table: &str, parameters: &Parameters, body: &[u8]) -> Result<Bytes, Problem> {
    let is_json = |text: &&str| serde_json::from_str::<IgnoredAny>(text).is_ok();
    let rows = match str::from_utf8(body.trim_ascii()).ok().filter(is_json) {
        Some(row) if row.starts_with('{') => format!("[{row}]"),
        Some(rows) if rows.starts_with('[') => rows.to_owned(),
        _ => {
            return Err(Problem::bad_request(
                "the body must be one row as a JSON object, or an array of rows",
            ));
        }
    };
    let (table, version) = (json!(table), json!(parameters.number("version")?));
    let replaces = parameters.flag("replace")?;
    let import = json!(parameters.number("import")?);
    Ok(format!(r#"{{"{verb}":{{"table":{table},"version":{version},"import":{import},"replaces":{replaces},"rows":{rows}}}}}"#).into())
}

pub(crate) async fn put(
    api: Api,
    Target(machine): Target,
    Name(table): Name,
    Forwarded(client): Forwarded,
    parameters: Parameters,
    body: Body,
) -> Result<(), Problem> {
    let limit = api.limits.max_body_bytes;
    let body = api.bodies.read(body, "the batch of rows", limit).await?;
    let grant = authorize(&api, &machine).await?;
    let command = batch("put", &table, &parameters, &body.bytes)?;
    grant.apply_as_operator(command, client).await?;
    Ok(())
}

pub(crate) async fn check(
    api: Api,
    Target(machine): Target,
    Name(table): Name,
    parameters: Parameters,
    body: Body,
) -> Result<Response, Problem> {
    let limit = api.limits.max_body_bytes;
    let body = api.bodies.read(body, "the batch of rows", limit).await?;
    let grant = authorize(&api, &machine).await?;
    let query = batch("check", &table, &parameters, &body.bytes)?;
    Ok((JSON, grant.query_as_operator(query).await?).into_response())
}

fn required(parameters: &Parameters, name: &str) -> Result<String, Problem> {
    parameters
        .text(name)?
        .ok_or_else(|| Problem::bad_request(format!("the parameter {name} is missing")))
}

pub(crate) async fn delete(
    api: Api,
    Target(machine): Target,
    Name(table): Name,
    Forwarded(client): Forwarded,
    parameters: Parameters,
) -> Result<(), Problem> {
    let (name, text) = (table.clone(), required(&parameters, "key")?);
    let key = with_service(&api, &machine, &parameters, move |service, _| {
        service.key(&name, &text)
    });
    let key = hex::encode(key.await.map_err(Problem::not_applied)?);
    let command =
        json!({ "delete": { "table": table, "key": key, "tag": parameters.text("tag")? } });
    send_small(&api, &machine, command, client).await.map(drop)
}

pub(crate) async fn verify(
    api: Api,
    Target(machine): Target,
    Name(table): Name,
    parameters: Parameters,
) -> Result<Response, Problem> {
    let (index, after) = (parameters.text("index")?, parameters.text("after")?);
    let query = json!({ "verify": { "table": table, "index": index, "after": after } });
    Ok((JSON, ask(&api, &machine, query).await?).into_response())
}

pub(crate) async fn rebuild(
    api: Api,
    Target(machine): Target,
    Name(table): Name,
    Forwarded(client): Forwarded,
    parameters: Parameters,
) -> Result<(), Problem> {
    let command =
        json!({ "rebuild": { "table": table, "index": required(&parameters, "index")? } });
    send_small(&api, &machine, command, client).await.map(drop)
}

pub(crate) async fn set_counter(
    api: Api,
    Target(machine): Target,
    Forwarded(client): Forwarded,
    parameters: Parameters,
) -> Result<(), Problem> {
    let last = required(&parameters, "last")?.parse::<u64>();
    let last = last.map_err(|_| Problem::bad_request("`last` must be an integer >= 0"))?;
    let (table, lowers) = (parameters.text("table")?, parameters.force()?);
    let import = parameters.number("import")?;
    let command =
        json!({ "counter": { "table": table, "last": last, "lowers": lowers, "import": import } });
    send_small(&api, &machine, command, client).await.map(drop)
}

pub(crate) async fn begin_import(
    api: Api,
    Target(machine): Target,
    Forwarded(client): Forwarded,
    parameters: Parameters,
) -> Result<Response, Problem> {
    let (tables, replace) = (parameters.texts("table")?, parameters.flag("replace")?);
    let source = parameters.text("source")?;
    let command =
        json!({ "begin_import": { "tables": tables, "replace": replace, "source": source } });
    Ok((JSON, send_small(&api, &machine, command, client).await?).into_response())
}

pub(crate) async fn check_replacement(
    api: Api,
    Target(machine): Target,
    parameters: Parameters,
) -> Result<(), Problem> {
    let query = json!({ "check_replacement": { "tables": parameters.texts("table")? } });
    ask(&api, &machine, query).await.map(drop)
}

pub(crate) async fn end_import(
    api: Api,
    Target(machine): Target,
    Forwarded(client): Forwarded,
    parameters: Parameters,
) -> Result<(), Problem> {
    required(&parameters, "import")?;
    let command = json!({ "end_import": { "import": parameters.number("import")? } });
    send_small(&api, &machine, command, client).await.map(drop)
}

pub(crate) async fn retry(
    api: Api,
    Target(machine): Target,
    Forwarded(client): Forwarded,
) -> Result<(), Problem> {
    machine.wait_loaded().await?;
    if has_raw_pairs(&machine) {
        let edits = Edits {
            holds: Some(false),
            ..Edits::default()
        };
        return send_edits(&api, &machine, edits, client).await.map(drop);
    }
    let command = json!({ "resume": {} });
    send_small(&api, &machine, command, client).await.map(drop)
}

pub(crate) async fn stats(
    Target(machine): Target,
) -> Result<Json<BTreeMap<String, CallTotals>>, Problem> {
    machine.wait_loaded().await?;
    expect_tables(&machine)?;
    let calls = machine.handle.view().calls.clone();
    let all = calls.iter().flat_map(|calls| calls.totals());
    let all = all.map(|(function, totals)| {
        let totals = CallTotals {
            calls: totals.calls,
            refusals: totals.refusals,
            exceptions: totals.exceptions,
            traps: totals.traps,
            time_us: totals.time_us,
            fuel: totals.fuel,
        };
        (function, totals)
    });
    Ok(Json(all.collect()))
}
