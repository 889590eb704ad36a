//! `/machines/{machine}/previous`: the rollback state. The plan of a return to it, its data, and its deletion.

use std::io::{self, Write};
use std::sync::Arc;

use axum::Json;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use rkv_api::store::Item;
use rkv_api::switch::{KeptState, Removal, RollbackPlan};
use rkv_raft::RaftMachine;
use rkv_schema::Service;
use rkv_trial::{RawPairs, RollbackReader};
use rkv_types::{Description, LogIndex};
use serde::Serialize;
use tokio::sync::OwnedSemaphorePermit;

use super::state;
use crate::access::Needs;
use crate::http::common::json::{Values, item, line};
use crate::http::common::parameters::Parameters;
use crate::http::common::target::{CATCH_UP_TIMEOUT, Target};
use crate::http::common::{Api, export};
use crate::kv::{Range, previous_page};
use crate::request::Problem;

pub(crate) async fn plan(api: Api, Target(machine): Target) -> Result<Json<RollbackPlan>, Problem> {
    machine.wait_loaded().await?;
    // Without a leader, the plan describes the local state.
    let _ = tokio::time::timeout(CATCH_UP_TIMEOUT, machine.reads.catch_up()).await;
    Ok(Json(api.admin.rollback_plan(&machine).await?))
}

pub(crate) async fn discard(
    api: Api,
    Target(machine): Target,
    parameters: Parameters,
) -> Result<Response, Problem> {
    let force = parameters.force()?;
    let switches = api.admin.switches.clone();
    let work = async move { switches.drop_previous(&machine, force).await };
    Ok(discarded(api.admin.finish("drop-previous", work).await?))
}

/// The response to a request that has removed a state. It has a body only if the state is kept.
pub(crate) fn discarded(kept: Option<KeptState>) -> Response {
    let body = kept.map(|kept| Json(Removal { kept }));
    body.map_or_else(|| ().into_response(), IntoResponse::into_response)
}

/// A kept state that is to be read.
pub(crate) struct Source {
    pub(crate) machine: Arc<RaftMachine>,
    /// `None` for the rollback state.
    pub(crate) id: Option<LogIndex>,
}

/// Opens a kept state, whose module must fit. `content` names what such a module has.
async fn open(
    api: &Api,
    source: &Source,
    parameters: &Parameters,
    (fits, content): (impl Fn(&Description) -> bool, &str),
) -> Result<(RollbackReader, OwnedSemaphorePermit), Problem> {
    let Source { machine, id } = source;
    state::catch_up(machine, parameters).await?;
    // Catching up may have revealed a revocation from before the request.
    api.caller().expect(&api.access.auth(), Needs::Root)?;
    let (reader, permit) = api.admin.read_kept_state(machine, *id).await?;
    if fits(reader.description()) {
        return Ok((reader, permit));
    }
    let (name, module) = (machine.handle.name(), reader.description());
    let previous = machine.handle.view().previous.clone();
    let id = id.or(previous.map(|kept| kept.until)).unwrap_or_default();
    let way_out = if module.speaks(rkv_kv_api::PROTOCOL) {
        format!("`rkv kept export {id}` and GET /kept/{id}/keys return its keys")
    } else if module.speaks(rkv_schema::PROTOCOL) {
        format!("`rkv kept export {id}` and GET /kept/{id}/export return its rows")
    } else if module.stored {
        format!("`rkv kept export {id}` and GET /kept/{id}/export return its raw pairs")
    } else {
        format!(
            "only that module can read it, after `rkv kept restore {id}` or in the backup from GET /backup?kept={id}"
        )
    };
    let detail = format!(
        "that state of {name} belongs to the module `{}`, which has no {content}: {way_out}",
        module.name
    );
    let status = StatusCode::CONFLICT;
    Err(Problem::new(status, "conflict", "Conflict", detail))
}

pub(crate) async fn rows(
    api: Api,
    Target(machine): Target,
    parameters: Parameters,
) -> Result<Response, Problem> {
    rows_of(api, Source { machine, id: None }, parameters).await
}

pub(crate) async fn keys(
    api: Api,
    Target(machine): Target,
    parameters: Parameters,
) -> Result<Response, Problem> {
    keys_of(api, Source { machine, id: None }, parameters).await
}

/// As the export of the present rows.
pub(crate) async fn rows_of(
    api: Api,
    source: Source,
    parameters: Parameters,
) -> Result<Response, Problem> {
    let table = parameters.text("table")?;
    let fits = |module: &Description| {
        module.speaks(rkv_schema::PROTOCOL) || table.is_none() && RawPairs::suit(module)
    };
    let mut opened = open(&api, &source, &parameters, (fits, "tables")).await?;
    if RawPairs::suit(opened.0.description()) {
        return Ok(export::stream(api, move |out| {
            // Moves the permit too.
            let opened = &mut opened;
            opened.0.raw_pairs().map_err(io::Error::other)?.export(out)
        }));
    }
    let check = move || {
        let service = Service::open(opened.0.map().unwrap_or_default())?;
        table
            .iter()
            .try_for_each(|name| service.expect_table(name))?;
        Ok::<_, Problem>((service, table, opened))
    };
    let (service, table, opened) = export::blocking(check).await?;
    Ok(export::stream(api, move |out| {
        let _opened = opened;
        (service.export(table.as_deref(), out)).map_err(io::Error::other)
    }))
}

/// The keys as `GET /keys` streams them, each with the seconds that its lease has left.
pub(crate) async fn keys_of(
    api: Api,
    source: Source,
    parameters: Parameters,
) -> Result<Response, Problem> {
    #[derive(Serialize)]
    struct Line {
        #[serde(flatten)]
        item: Item,
        #[serde(skip_serializing_if = "Option::is_none")]
        ttl: Option<i64>,
    }
    let range = Range {
        prefix: parameters.bytes("prefix").unwrap_or_default(),
        ..Range::default()
    };
    let fits = |module: &Description| module.speaks(rkv_kv_api::PROTOCOL);
    let mut opened = open(&api, &source, &parameters, (fits, "keys")).await?;
    // Read the first page before responding, so that a failure can still set the HTTP status.
    let first = move || Ok((previous_page(&mut opened.0, &range)?, opened));
    let ((mut page, mut leases), (mut reader, permit)) = export::blocking(first).await?;
    Ok(export::stream(api, move |out| {
        let _permit = permit;
        loop {
            for kv in page.kvs.drain(..) {
                let ttl = leases.get(&kv.lease).copied();
                let item = item(kv, Values::Whole);
                out.write_all(line(&Line { item, ttl }).as_bytes())?;
            }
            let Some(rest) = &page.next else {
                return writeln!(out, r#"{{"complete":true,"revision":{}}}"#, page.revision);
            };
            (page, leases) = previous_page(&mut reader, rest).map_err(io::Error::other)?;
        }
    }))
}
