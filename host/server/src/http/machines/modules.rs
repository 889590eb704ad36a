//! `/fsm/modules`, and the routes that show the log of a module.

use std::ops::Range;

use axum::Json;
use axum::body::Body;
use axum::extract::Path;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use rkv_api::machines::{Description, ModuleDescription, UploadedModule};
use rkv_switch::{ModuleInfo, SwitchError};
use rkv_types::ModuleId;

use crate::http::common::Api;
use crate::http::common::parameters::Parameters;
use crate::http::common::target::Target;
use crate::request::Problem;

const WASM: &str = "application/wasm";

/// The allowed lengths of an abbreviated module id, in hex digits.
const SHORT_IDS: Range<usize> = 6..64;

pub(crate) async fn log(
    api: Api,
    Target(machine): Target,
    parameters: Parameters,
) -> Result<Response, Problem> {
    let (after, node) = (
        parameters.unsigned("after")?.unwrap_or_default(),
        parameters.unsigned("node")?,
    );
    let (consensus, handle) = (&api.consensus, &machine.handle);
    let Some(node) = node.filter(|node| *node != consensus.node.local.id) else {
        return Ok(Json(handle.registry().messages().after(after)).into_response());
    };
    let messages = consensus.messages_of(node, handle.name(), after).await?;
    Ok(Json(messages).into_response())
}

pub(super) fn description_of(description: &rkv_types::Description) -> Description {
    Description {
        name: description.name.clone(),
        version: description.version.clone(),
        schema: description.schema,
        reads_schemas: description.reads_schemas.clone(),
    }
}

fn uploaded(info: ModuleInfo) -> UploadedModule {
    UploadedModule {
        module: info.module.to_string(),
        size: info.size,
        description: info.description.map(|description| ModuleDescription {
            description: description_of(&description),
            protocols: description.protocols,
            stored: description.stored,
        }),
        compile_ms: info.compile_ms,
    }
}

/// 201 if the request has added `body`, and otherwise 200.
pub(crate) fn created<T: serde::Serialize>(is_new: bool, body: T) -> Response {
    let status = if is_new {
        StatusCode::CREATED
    } else {
        StatusCode::OK
    };
    (status, Json(body)).into_response()
}

pub(crate) async fn list(api: Api) -> Json<Vec<UploadedModule>> {
    let modules = api.admin.switches.modules.list();
    Json(modules.into_iter().map(uploaded).collect())
}

pub(crate) async fn upload(api: Api, body: Body) -> Result<Response, Problem> {
    let limit = api.limits.max_module_bytes;
    let module = api.bodies.read(body, "the module", limit).await?;
    distribute(&api, module.bytes.clone()).await
}

pub(crate) async fn upload_bundled(api: Api) -> Result<Response, Problem> {
    distribute(&api, api.admin.switches.modules.bundled.clone()).await
}

async fn distribute(api: &Api, bytes: Bytes) -> Result<Response, Problem> {
    let modules = api.admin.switches.modules.clone();
    let work = async move { modules.upload(component_of(bytes).await?).await };
    let (info, is_new) = api.admin.finish("upload", work).await?;
    Ok(created(is_new, uploaded(info)))
}

/// Converts a core module, which is what cargo builds, to a component. Other input is left for the engine to validate.
pub(super) async fn component_of(bytes: Bytes) -> Result<Bytes, SwitchError> {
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
    Ok(Json(uploaded(modules.find(module)?)).into_response())
}

pub(crate) async fn remove(api: Api, Path(id): Path<String>) -> Result<(), Problem> {
    let module = find_module(&api, &id)?;
    Ok(api.admin.switches.remove_module(module).await?)
}

/// Like [`find_module`], but catches up with the log if this node does not know the module yet.
pub(super) async fn find_uploaded(api: &Api, text: &str) -> Result<ModuleId, Problem> {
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
