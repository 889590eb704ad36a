//! `/nodes/{id}` and `/leader`: changes of the membership and of the leader.

use axum::Json;
use axum::extract::Path;

use crate::http::common::Api;
use crate::http::common::parameters::Parameters;
use crate::request::Problem;
use rkv_api::cluster::{Leadership, Upgrade};
use rkv_types::NodeId;
use rkv_types::config::is_host_port;

pub(crate) async fn add(
    api: Api,
    Path(id): Path<String>,
    parameters: Parameters,
) -> Result<(), Problem> {
    let (id, addr) = (node_id(&id)?, raft_addr(&parameters)?);
    let members = api.consensus.members.clone();
    let work = async move { members.add(id, addr).await };
    Ok(api.admin.finish("add-node", work).await?)
}

pub(crate) async fn remove(
    api: Api,
    Path(id): Path<String>,
    parameters: Parameters,
) -> Result<(), Problem> {
    let (id, addr) = (node_id(&id)?, raft_addr(&parameters)?);
    let force = parameters.force()?;
    let members = api.consensus.members.clone();
    let work = async move { members.remove(id, &addr, force).await };
    Ok(api.admin.finish("remove-node", work).await?)
}

pub(crate) async fn transfer_leadership(
    api: Api,
    parameters: Parameters,
) -> Result<Json<Leadership>, Problem> {
    let target = transfer_target(&parameters)?;
    let rkv_raft::Leadership { leader, term } = api.admin.transfer_leadership(target).await?;
    Ok(Json(Leadership { leader, term }))
}

pub(crate) fn transfer_target(parameters: &Parameters) -> Result<NodeId, Problem> {
    match parameters.text("id")? {
        Some(id) => node_id(&id),
        None => Err(Problem::bad_request("the new leader is missing: ?id={id}")),
    }
}

pub(crate) fn node_id(text: &str) -> Result<NodeId, Problem> {
    text.parse().map_err(|_| {
        Problem::bad_request(format!(
            "`{text}` is not a node id: use a number, such as 1"
        ))
    })
}

pub(crate) fn raft_addr(parameters: &Parameters) -> Result<String, Problem> {
    match parameters.text("addr")? {
        Some(addr) if is_host_port(&addr) => Ok(addr),
        Some(addr) => Err(Problem::bad_request(format!("`{addr}` is not HOST:PORT"))),
        None => Err(Problem::bad_request(
            "the raft address of the node is missing: ?addr=HOST:PORT",
        )),
    }
}

pub(crate) async fn finish_upgrade(api: Api) -> Result<Json<Upgrade>, Problem> {
    let log_version = api.admin.finish_upgrade().await?;
    Ok(Json(Upgrade { log_version }))
}
