//! `/kept`: the states that switches have replaced. `{id}` is the id of a state, or the name of a machine for its newest state.

use axum::Json;
use axum::response::Response;
use rkv_api::switch::{KeptState, Outcome};
use rkv_switch::{Switch, SwitchError, Which, kept_states};

use super::activation::carry_out;
use super::previous::{self, Source};
use crate::http::common::Api;
use crate::http::common::parameters::Parameters;
use crate::http::common::target::{Id, catch_up_machines};
use crate::request::Problem;

pub(crate) async fn list(
    api: Api,
    parameters: Parameters,
) -> Result<Json<Vec<KeptState>>, Problem> {
    let name = parameters.text("machine")?;
    catch_up_machines(&api).await?;
    let mut all = Vec::new();
    for machine in api.consensus.machines_with_removed() {
        if name
            .as_deref()
            .is_none_or(|name| name == machine.handle.name().as_str())
        {
            all.extend(kept_states(&machine.handle).await);
        }
    }
    all.sort_by_key(|kept| kept.id);
    Ok(Json(all))
}

pub(crate) async fn find(api: &Api, text: &str) -> Result<Which, Problem> {
    catch_up_machines(api).await?;
    Ok(api.admin.switches.which(text)?)
}

/// Like [`find`], for a state that must not have ended.
pub(crate) async fn find_state(api: &Api, text: &str) -> Result<(Which, KeptState), Problem> {
    let which = find(api, text).await?;
    let id = which.state().map(|kept| kept.until);
    let mut all = kept_states(&which.machine.handle).await.into_iter();
    let info = all.find(|kept| Some(kept.id) == id);
    let info = info.ok_or_else(|| SwitchError::NoSuchKept(text.to_owned()))?;
    Ok((which, info))
}

pub(crate) async fn show(api: Api, Id(id): Id) -> Result<Json<KeptState>, Problem> {
    Ok(Json(find_state(&api, &id).await?.1))
}

pub(crate) async fn restore(
    api: Api,
    Id(id): Id,
    parameters: Parameters,
) -> Result<Json<Outcome>, Problem> {
    let Which { machine, id } = find(&api, &id).await?;
    carry_out(&api, machine, Switch::Restore(id), &parameters).await
}

pub(crate) async fn delete(api: Api, Id(id): Id) -> Result<Json<KeptState>, Problem> {
    let ((which, _), switches) = (find_state(&api, &id).await?, api.admin.switches.clone());
    let work = async move { switches.delete_kept(&which).await };
    Ok(Json(api.admin.finish("delete-kept", work).await?))
}

async fn source(api: &Api, text: &str) -> Result<Source, Problem> {
    let (Which { machine, .. }, kept) = find_state(api, text).await?;
    Ok(Source {
        machine,
        id: Some(kept.id),
    })
}

pub(crate) async fn rows(
    api: Api,
    Id(id): Id,
    parameters: Parameters,
) -> Result<Response, Problem> {
    let source = source(&api, &id).await?;
    previous::rows_of(api, source, parameters).await
}

pub(crate) async fn keys(
    api: Api,
    Id(id): Id,
    parameters: Parameters,
) -> Result<Response, Problem> {
    let source = source(&api, &id).await?;
    previous::keys_of(api, source, parameters).await
}
