//! `/fsm/modules`, and the routes that show a machine's modules and log or run a dry run.

use std::collections::BTreeMap;
use std::ops::Range;

use super::activation::request_of;
use axum::Json;
use axum::body::Body;
use axum::extract::Path;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use rkv_raft::KeptState;
use rkv_switch::{KeptInfo, Relation, Switch};
use rkv_switch::{ModuleInfo, SwitchError};
use serde::Serialize;

use crate::access::Needs;
use crate::http::common::Api;
use crate::http::common::parameters::Parameters;
use crate::http::common::target::{CATCH_UP_TIMEOUT, Id, Target};
use crate::request::{DryRunView, Problem};
use rkv_raft::{ActiveModule, ClusterStatus, LogError, MapStatus};
use rkv_types::{Description, Limits, LogIndex, MachineName, ModuleId, NodeId};

const WASM: &str = "application/wasm";

/// The allowed lengths of an abbreviated module id, in hex digits.
const SHORT_IDS: Range<usize> = 6..64;

/// A module that is or was active in a machine.
#[derive(Serialize)]
struct ActiveView {
    module: ModuleId,
    since: LogIndex,
    /// When and by whom the module was activated, if that is known.
    #[serde(skip_serializing_if = "Option::is_none")]
    time_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    user: Option<String>,
    /// Whether `user` is omitted because only root may read the names of other users.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    user_hidden: bool,
    limits: Limits,
    #[serde(flatten)]
    description: Description,
}

/// The rollback state, which a rollback with `state=previous` restores.
#[derive(Serialize)]
struct PreviousView {
    module: ModuleId,
    until: LogIndex,
    bytes: u64,
    commands_since: u64,
    /// Whether the rollback state has writes that the current state lacks.
    last_copy: bool,
    /// Whether the rollback state is kept in the map, as the old values of changed keys. It is then discarded after a
    /// day, at 256 MiB, or at a million keys.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    expires: bool,
}

#[derive(Serialize)]
struct NodeView {
    id: NodeId,
    reachable: bool,
    ready: Vec<ModuleId>,
    compiling: Vec<ModuleId>,
    /// The modules that the node could not compile, with the reason.
    failed: BTreeMap<ModuleId, String>,
    memory_bytes: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    map: Option<MapStatus>,
    traps: u64,
    quarantine: Option<String>,
    /// Problems that do not stop the node from serving requests.
    warnings: Vec<String>,
}

#[derive(Serialize)]
struct KeptBackup {
    /// The name of the file in the folder `kept` of the data directory.
    file: String,
    /// The nodes that have the file.
    nodes: Vec<NodeId>,
    /// When the first node deletes the file, in ms since 1970.
    until_ms: u64,
}

impl KeptBackup {
    fn all_of(machine: &MachineName, nodes: &[ClusterStatus]) -> Vec<Self> {
        let mut all = BTreeMap::new();
        for node in nodes.iter().filter_map(|node| node.stats.as_ref()) {
            for kept in node
                .kept_backups
                .iter()
                .filter(|kept| kept.machine == machine.as_str())
            {
                let backup = all.entry(&kept.file).or_insert_with(|| Self {
                    file: kept.file.clone(),
                    nodes: Vec::new(),
                    until_ms: u64::MAX,
                });
                backup.nodes.push(node.id);
                backup.until_ms = backup.until_ms.min(kept.until_ms);
            }
        }
        let mut all: Vec<Self> = all.into_values().collect();
        all.sort_by_key(|backup| backup.until_ms);
        all
    }
}

#[derive(Serialize)]
pub(crate) struct Overview {
    active: Option<ActiveView>,
    history: Vec<ActiveView>,
    previous: Option<PreviousView>,
    /// The states that switches have replaced, the oldest first.
    kept: Vec<KeptInfo>,
    /// The backups that 0.4.0 has written of discarded states of this machine, the oldest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    backups: Vec<KeptBackup>,
    engine_fingerprint: ModuleId,
    nodes: Vec<NodeView>,
}

impl From<&ActiveModule> for ActiveView {
    fn from(active: &ActiveModule) -> Self {
        Self {
            module: active.module,
            since: active.since,
            time_ms: active.time_ms,
            user: None,
            user_hidden: false,
            limits: active.limits.clone(),
            description: active.description.clone(),
        }
    }
}

impl NodeView {
    /// The status of `machine` on one node.
    fn new(node: &ClusterStatus, machine: &MachineName) -> Self {
        let stats = node.stats.as_ref();
        let status = stats.and_then(|stats| stats.machine(machine)).cloned();
        let status = status.unwrap_or_default();
        Self {
            id: node.id,
            reachable: node.reachable,
            ready: status.ready,
            compiling: status.compiling,
            failed: status.failed,
            memory_bytes: status.memory_bytes,
            map: status.map,
            traps: status.traps,
            quarantine: status.quarantine,
            warnings: status.warnings,
        }
    }
}

pub(crate) async fn overview(api: Api, Target(machine): Target) -> Result<Json<Overview>, Problem> {
    machine.wait_loaded().await?;
    // Catch up to include a just-acknowledged activation. Ignore failure: this route must work without a leader.
    let _ = tokio::time::timeout(CATCH_UP_TIMEOUT, machine.reads.catch_up()).await;
    let nodes = api.admin.cluster().await?;
    let handle = &machine.handle;
    let view = handle.view();
    let kept = KeptInfo::all_of(handle).await;
    let previous = |previous: &KeptState| PreviousView {
        module: previous.active.module,
        until: previous.until,
        bytes: kept
            .iter()
            .find(|kept| kept.id == previous.until)
            .map_or(previous.bytes, |kept| kept.bytes),
        expires: previous.is_in_map() && !previous.is_protected(),
        commands_since: view.commands_since_previous,
        last_copy: view.way_back().is_set_aside() && previous.commands > 0,
    };
    // Any user may read the overview, but not the names of other users.
    let is_root = api
        .caller()
        .expect(&api.consensus.auth(), Needs::Root)
        .is_ok();
    let activation = |active: &ActiveModule| {
        let user = active
            .user
            .clone()
            .filter(|user| is_root || api.caller().name() == Some(user));
        ActiveView {
            user_hidden: user != active.user,
            user,
            ..active.into()
        }
    };
    Ok(Json(Overview {
        active: view.active.as_deref().map(activation),
        history: view.history.iter().map(activation).collect(),
        previous: view
            .previous
            .as_deref()
            .map(previous)
            .filter(|_| !view.is_removed()),
        kept,
        backups: KeptBackup::all_of(handle.name(), &nodes),
        engine_fingerprint: ModuleId(handle.registry().fingerprint()),
        nodes: nodes
            .iter()
            .map(|node| NodeView::new(node, handle.name()))
            .collect(),
    }))
}

pub(crate) async fn log(
    api: Api,
    Target(machine): Target,
    parameters: Parameters,
) -> Result<Response, Problem> {
    let after = parameters.number("after")?.unwrap_or_default();
    let after = u64::try_from(after)
        .map_err(|_| Problem::bad_request("after is the id of a message".to_owned()))?;
    let node = parameters.number("node")?.map(NodeId::try_from).transpose();
    let node = node.map_err(|_| Problem::bad_request("node is the id of a member"))?;
    let Some(node) = node.filter(|node| *node != api.consensus.node.local.id) else {
        return Ok(Json(machine.handle.registry().messages().after(after)).into_response());
    };
    let messages = api
        .consensus
        .messages_of(node, machine.handle.name(), after)
        .await;
    let messages = messages.map_err(|error| match error {
        LogError::NoMember(_) => Problem::new(
            StatusCode::NOT_FOUND,
            "no_such_node",
            "No such node",
            error.to_string(),
        ),
        LogError::NoAnswer(..) => Problem::new(
            StatusCode::CONFLICT,
            "unreachable",
            "The node does not answer",
            error.to_string(),
        ),
    })?;
    Ok(Json(messages).into_response())
}

pub(crate) async fn list(api: Api) -> Json<Vec<ModuleInfo>> {
    Json(api.admin.switches.modules.list())
}

pub(crate) async fn upload(
    api: Api,
    body: Body,
) -> Result<(StatusCode, Json<ModuleInfo>), Problem> {
    let limit = api.limits.max_module_bytes;
    let module = api.bodies.read(body, "the module", limit).await?;
    distribute(&api, module.bytes.clone()).await
}

pub(crate) async fn upload_bundled(api: Api) -> Result<(StatusCode, Json<ModuleInfo>), Problem> {
    distribute(&api, Bytes::from_static(rkv_bundled::KV)).await
}

async fn distribute(api: &Api, bytes: Bytes) -> Result<(StatusCode, Json<ModuleInfo>), Problem> {
    let modules = api.admin.switches.modules.clone();
    let work = async move { modules.upload(component_of(bytes).await?).await };
    let (info, is_new) = api.admin.finish("upload", work).await?;
    let status = if is_new {
        StatusCode::CREATED
    } else {
        StatusCode::OK
    };
    Ok((status, Json(info)))
}

/// Converts a core module, which is what cargo builds, to a component. Other input is left for the engine to validate.
async fn component_of(bytes: Bytes) -> Result<Bytes, SwitchError> {
    if !rkv_guest_build::is_core_module(&bytes) {
        return Ok(bytes);
    }
    let wrapped = tokio::task::spawn_blocking(move || rkv_guest_build::wrap(&bytes)).await;
    let wrapped = wrapped.unwrap_or_else(|panic| Err(panic.to_string()));
    wrapped.map(Bytes::from).map_err(|reason| {
        SwitchError::Invalid(format!(
            "a core module that cannot be made a component: {reason}"
        ))
    })
}

/// Returns the module's bytes for `Accept: application/wasm`, and otherwise its description.
pub(crate) async fn inspect(
    api: Api,
    Path(id): Path<String>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let module = find_uploaded(&api, &id).await?;
    let modules = &api.admin.switches.modules;
    if headers
        .get(header::ACCEPT)
        .is_some_and(|accept| accept == WASM)
    {
        let bytes = modules.bytes(module).await?;
        return Ok(([(header::CONTENT_TYPE, WASM)], bytes).into_response());
    }
    Ok(Json(modules.find(module)?).into_response())
}

pub(crate) async fn remove(api: Api, Path(id): Path<String>) -> Result<(), Problem> {
    Ok(api
        .admin
        .switches
        .remove_module(find_module(&api, &id)?)
        .await?)
}

pub(crate) async fn dry_run(
    api: Api,
    Target(machine): Target,
    Id(id): Id,
    parameters: Parameters,
) -> Result<Json<DryRunView>, Problem> {
    machine.wait_loaded().await?;
    let module = find_uploaded(&api, &id).await?;
    let request = request_of(&api, Switch::Activate(module), &parameters)?;
    let report = api.admin.dry_run(&machine, module, &request).await?;
    Ok(Json(DryRunView::new(
        report,
        Relation::of(module, &machine.handle),
    )))
}

/// Like [`find_module`], but catches up with the log if this node does not know the module yet.
async fn find_uploaded(api: &Api, text: &str) -> Result<ModuleId, Problem> {
    let is_known = |module| api.admin.switches.modules.find(module).is_ok();
    if !find_module(api, text).is_ok_and(is_known) {
        // Without a leader, fall back to the local state.
        let _ = api.consensus.catch_up().await;
    }
    find_module(api, text)
}

/// Resolves a full module id, or a prefix that matches exactly one module.
pub(crate) fn find_module(api: &Api, text: &str) -> Result<ModuleId, Problem> {
    let is_hex = text.bytes().all(|byte| byte.is_ascii_hexdigit());
    if !is_hex || !SHORT_IDS.contains(&text.len()) {
        return module_id(text);
    }
    let digits = text.to_ascii_lowercase();
    match api.admin.switches.modules.beginning_with(&digits)[..] {
        [] => Err(SwitchError::UnknownPrefix(digits).into()),
        [module] => Ok(module),
        _ => Err(Problem::bad_request(format!(
            "the ids of several modules begin with {digits}: give more digits"
        ))),
    }
}

pub(crate) fn module_id(text: &str) -> Result<ModuleId, Problem> {
    text.parse()
        .map_err(|error| Problem::bad_request(format!("`{text}`: {error}")))
}
