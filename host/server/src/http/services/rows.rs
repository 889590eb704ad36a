//! The routes that read the rows of a service without calling its module: listings and exports.

use std::io;
use std::sync::Arc;

use axum::Json;
use axum::response::{IntoResponse, Response};
use rkv_raft::{MapView, RaftMachine, ReadError};
use rkv_schema::{Selection, Service};
use rkv_trial::RawPairs;
use tokio::sync::OwnedSemaphorePermit;

use crate::access::Needs;
use crate::functions::expect_tables;
use crate::http::common::api::MAX_READERS;
use crate::http::common::parameters::Parameters;
use crate::http::common::target::{Name, Target};
use crate::http::common::{Api, export};
use crate::http::machines::state::{catch_up, has_raw_pairs, page_size};
use crate::request::Problem;

fn reader_permit(api: &Api) -> Result<OwnedSemaphorePermit, Problem> {
    let permit = Arc::clone(&api.readers).try_acquire_owned();
    permit
        .map_err(|_| Problem::overloaded("too many listings and exports are running", MAX_READERS))
}

/// Runs `work` on the service as it is now, on a thread that may block.
pub(crate) async fn with_service<T: Send + 'static>(
    api: &Api,
    machine: &RaftMachine,
    parameters: &Parameters,
    work: impl FnOnce(Service<MapView>, OwnedSemaphorePermit) -> Result<T, rkv_schema::Error>
    + Send
    + 'static,
) -> Result<T, Problem> {
    catch_up(machine, parameters).await?;
    // Catching up may have revealed a revocation from before the request.
    api.caller().expect(&api.access.auth(), Needs::Root)?;
    expect_tables(machine)?;
    let permit = reader_permit(api)?;
    let failed = |reason: String| Problem::from(ReadError::Quarantined(reason));
    let view = machine
        .handle
        .map_view()
        .await
        .map_err(|error| failed(error.to_string()))?;
    export::blocking(move || Ok(work(Service::open(view.unwrap_or_default())?, permit)?)).await
}

pub(crate) async fn list(
    api: Api,
    Target(machine): Target,
    Name(table): Name,
    parameters: Parameters,
) -> Result<Response, Problem> {
    let selection = Selection {
        index: parameters.text("index")?,
        prefix: parameters.text("prefix")?.unwrap_or_default(),
        after: parameters.text("after")?.unwrap_or_default(),
        filters: parameters.texts("where")?,
        limit: (!parameters.flag("count")?).then_some(page_size(&parameters)?),
        tags: parameters.flag("tags")?,
    };
    let page = with_service(&api, &machine, &parameters, move |service, _permit| {
        service.page(&table, &selection)
    });
    Ok(Json(page.await?).into_response())
}

pub(crate) async fn export(
    api: Api,
    Target(machine): Target,
    parameters: Parameters,
) -> Result<Response, Problem> {
    let table = parameters.text("table")?;
    catch_up(&machine, &parameters).await?;
    if table.is_none() && has_raw_pairs(&machine) {
        let permit = reader_permit(&api)?;
        let pairs = RawPairs::of(&machine.handle)
            .await
            .map_err(|error| ReadError::Quarantined(error.to_string()))?;
        if let Some(pairs) = pairs {
            return Ok(export::stream(api, move |out| {
                let _permit = permit;
                pairs.export(out)
            }));
        }
    }
    let checked = with_service(&api, &machine, &parameters, |service, permit| {
        table
            .iter()
            .try_for_each(|name| service.expect_table(name))?;
        Ok((service, table, permit))
    });
    let (service, table, permit) = checked.await?;
    Ok(export::stream(api, move |out| {
        let _permit = permit;
        (service.export(table.as_deref(), out)).map_err(io::Error::other)
    }))
}
