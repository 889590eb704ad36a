//! `/machines`: adds and removes machines. The routes under `/fsm` refer to the machine `main`.

use axum::extract::Path;
use axum::response::Response;
use rkv_switch::Switch;

use super::activation::{answer, module_text, request_of};
use super::modules::{created, find_module};
use super::previous::discarded;
use crate::http::common::Api;
use crate::http::common::parameters::Parameters;
use crate::http::common::target::{find, machine_name};
use crate::request::Problem;

/// Adds a machine and activates its module. Idempotent.
pub(crate) async fn add(
    api: Api,
    Path(name): Path<String>,
    parameters: Parameters,
) -> Result<Response, Problem> {
    let name = machine_name(&name)?;
    let module = find_module(&api, &module_text(&parameters)?)?;
    let (switches, switch) = (api.admin.switches.clone(), Switch::Add(module));
    switches.modules.find(module)?;
    let request = request_of(&api, switch, &parameters)?;
    let work = async move { switches.add_machine(&name, &request).await };
    let outcome = api.admin.finish("add-machine", work).await;
    let outcome = answer(outcome, switch, &parameters)?;
    Ok(created(outcome.changed, outcome))
}

pub(crate) async fn remove(
    api: Api,
    Path(name): Path<String>,
    parameters: Parameters,
) -> Result<Response, Problem> {
    let (name, force) = (machine_name(&name)?, parameters.force()?);
    // A machine that is removed already still has its kept state, which answers a repeated request.
    let machine = match find(&api, name.as_str()).await {
        Err(problem) if !force => api.consensus.machine(&name).ok_or(problem)?,
        found => found?,
    };
    let switches = api.admin.switches.clone();
    let work = async move { switches.remove(&machine, force).await };
    Ok(discarded(api.admin.finish("remove-machine", work).await?))
}
