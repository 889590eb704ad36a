//! `/fsm/modules`, and the routes that show a machine's modules and log or run a dry run.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::body::Body;
use axum::extract::Path;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use rkv_switch::{ActivateRequest, ModuleInfo, SwitchError};
use rkv_trial::DryRun;
use serde::Serialize;

use crate::access::Needs;
use crate::http::common::Api;
use crate::http::common::parameters::Parameters;
use crate::http::common::target::{CATCH_UP_TIMEOUT, Id, Target};
use crate::request::{Problem, Remedy};
use rkv_raft::{ActiveModule, ClusterStatus, KeptCopy, LogError, MapStatus, Previous, RaftMachine};
use rkv_trial::{Cause, Extent, Options};
use rkv_types::{Description, Limits, LogIndex, MachineName, ModuleId, NodeId};

const WASM: &str = "application/wasm";

/// The allowed lengths of an abbreviated module id, in hex digits.
const SHORT_IDS: Range<usize> = 6..64;

/// How long a dry run of a service waits for the present time.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(2);

/// The default number of commands that a dry run replays.
pub(crate) const REPLAYED_COMMANDS: u32 = 1_000;

/// The maximum number of commands that a dry run replays.
pub(crate) const MAX_REPLAYED_COMMANDS: u32 = 100_000;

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
pub(crate) struct Overview {
    active: Option<ActiveView>,
    history: Vec<ActiveView>,
    previous: Option<PreviousView>,
    /// The backups that nodes keep of discarded states of this machine, oldest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    backups: Vec<KeptCopy>,
    engine_fingerprint: ModuleId,
    nodes: Vec<NodeView>,
}

#[derive(Serialize)]
pub(crate) struct DryRunView {
    #[serde(flatten)]
    pub(crate) result: DryRun,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) remedy: Option<Remedy>,
}

impl DryRunView {
    pub(crate) fn new(machine: &RaftMachine, module: ModuleId, result: DryRun) -> Self {
        // No parameter helps a module that cannot read its own snapshot.
        let reason = result
            .reason
            .as_deref()
            .filter(|_| result.cause != Some(Cause::CannotReadItself));
        let remedy =
            reason.and_then(|it| Remedy::of_dry_run(it, !machine.handle.is_next_version(module)));
        Self { result, remedy }
    }
}

impl From<&ActiveModule> for ActiveView {
    fn from(active: &ActiveModule) -> Self {
        Self {
            module: active.module,
            since: active.since,
            time_ms: active.time_ms,
            user: None,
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
    let previous = |previous: &Arc<Previous>| PreviousView {
        module: previous.active.module,
        until: previous.until,
        bytes: view
            .usage
            .map
            .and_then(|map| map.rollback_bytes)
            .unwrap_or(previous.bytes),
        expires: previous.is_in_map,
        commands_since: view.commands_since_previous,
        last_copy: view.way_back().is_set_aside() && previous.commands > 0,
    };
    // Any user may read the overview, but not the names of other users.
    let is_root = api
        .caller()
        .expect(&api.consensus.auth(), Needs::Root)
        .is_ok();
    let activation = |active: &ActiveModule| ActiveView {
        user: active.user.clone().filter(|_| is_root),
        ..active.into()
    };
    Ok(Json(Overview {
        active: view.active.as_deref().map(activation),
        history: view.history.iter().map(activation).collect(),
        previous: view.previous.as_ref().map(previous),
        backups: KeptCopy::all_of(handle.name(), &nodes),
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
    let modules = &api.admin.switches.modules;
    Ok(modules.remove(find_module(&api, &id)?).await?)
}

pub(crate) async fn dry_run(
    api: Api,
    Target(machine): Target,
    Id(id): Id,
    parameters: Parameters,
) -> Result<Json<DryRunView>, Problem> {
    let commands = parameters.number("commands")?;
    let commands = commands.map_or(Ok(REPLAYED_COMMANDS), u32::try_from).ok();
    let commands = commands.filter(|commands| *commands <= MAX_REPLAYED_COMMANDS);
    let commands = commands.ok_or_else(|| {
        Problem::bad_request(format!(
            "commands is a number from 0 to {MAX_REPLAYED_COMMANDS}"
        ))
    })?;
    machine.wait_loaded().await?;
    let module = find_uploaded(&api, &id).await?;
    let result = try_now(&api, &machine, (module, None), commands, Duration::ZERO).await?;
    Ok(Json(DryRunView::new(&machine, module, result)))
}

/// A dry run on the present state, at the present time.
pub(crate) async fn try_now(
    api: &Api,
    machine: &Arc<RaftMachine>,
    module: (ModuleId, Option<ActivateRequest>),
    commands: u32,
    patience: Duration,
) -> Result<DryRun, Problem> {
    if machine.handle.view().has_tables() {
        // Ignore a failure: a dry run also works without a leader.
        let refresh = async {
            (
                machine.commands.refresh_clocks().await,
                machine.reads.catch_up().await,
            )
        };
        let _ = Box::pin(tokio::time::timeout(REFRESH_TIMEOUT, refresh)).await;
    }
    let mut options = Options::new(Extent::Full { commands }, Duration::from_secs(600));
    options.caller = api.caller().name().map(str::to_owned);
    Ok(api
        .admin
        .dry_run(machine, module, options, patience)
        .await?)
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
