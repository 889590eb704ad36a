//! `/rules`: the rules on keys. The handlers translate requests, and `rkv_switch` decides.

use axum::Json;
use axum::body::Body;
use axum::http::StatusCode;
use axum::response::Response;
use rkv_api::rules::{Rule, RuleOutcome, SettingEdits, Violations};
use rkv_switch::{Grants, RuleError, RuleModule, RuleRequest, RuleSwitch};
use rkv_types::settings::Edits;
use serde_json::Value;

use crate::http::common::Api;
use crate::http::common::parameters::Parameters;
use crate::http::common::target::Name;
use crate::http::machines::modules::{created, find_module};
use crate::request::Problem;

/// Has room for the largest settings with escapes.
const MAX_BODY_BYTES: usize = 2 << 20;

/// The default and the maximum number of listed violations.
const LISTED: u32 = 1_000;
const MAX_LISTED: u32 = 10_000;

fn grants(api: &Api) -> Result<Grants, Problem> {
    Ok(api.caller().rule_grants(&api.access.auth())?)
}

/// The caller's rights, once this node has every acknowledged change.
async fn current_grants(api: &Api) -> Result<Grants, Problem> {
    api.consensus.main.reads.catch_up().await?;
    grants(api)
}

pub(crate) async fn list(api: Api) -> Result<Json<Vec<Rule>>, Problem> {
    let grants = current_grants(&api).await?;
    Ok(Json(api.admin.switches.rules(&grants).await?))
}

pub(crate) async fn show(api: Api, Name(name): Name) -> Result<Json<Rule>, Problem> {
    let grants = current_grants(&api).await?;
    Ok(Json(api.admin.switches.rule(&name, &grants).await?))
}

pub(crate) async fn violations(
    api: Api,
    Name(name): Name,
    parameters: Parameters,
) -> Result<Json<Violations>, Problem> {
    let limit = parameters.limit()?.unwrap_or(LISTED).min(MAX_LISTED) as usize;
    let grants = current_grants(&api).await?;
    Ok(Json(
        api.admin.switches.violations(&name, &grants, limit).await?,
    ))
}

pub(crate) async fn put(
    api: Api,
    Name(name): Name,
    parameters: Parameters,
    body: Body,
) -> Result<Response, Problem> {
    let missing = |what| {
        Problem::bad_request(format!(
            "the {what} is missing, as in ?module=quota&prefix=acme/. An empty prefix means all keys"
        ))
    };
    let prefix = parameters
        .text("prefix")?
        .ok_or_else(|| missing("prefix"))?;
    let (settings, warns) = (settings(&api, body).await?, parameters.flag("warn")?);
    if !grants(&api)?.cover(&prefix) {
        return Err(RuleError::ForeignPrefix(prefix).into());
    }
    let module = module(&api, &parameters)
        .await?
        .ok_or_else(|| missing("module"))?;
    let outcome = carry_out(
        &api,
        name,
        RuleSwitch::Put {
            prefix,
            module,
            settings,
            warns,
        },
        &parameters,
    )
    .await?;
    let is_new = outcome.changed && outcome.rule.as_ref().is_some_and(|rule| !rule.has_previous);
    Ok(created(is_new, outcome))
}

pub(crate) async fn patch(
    api: Api,
    Name(name): Name,
    parameters: Parameters,
    body: Body,
) -> Result<Json<RuleOutcome>, Problem> {
    let warns = parameters
        .bytes("warn")
        .map(|_| parameters.flag("warn"))
        .transpose()?;
    let settings = settings(&api, body).await?;
    let module = module(&api, &parameters).await?;
    carry_out(
        &api,
        name,
        RuleSwitch::Patch {
            module,
            settings,
            warns,
        },
        &parameters,
    )
    .await
    .map(Json)
}

pub(crate) async fn roll_back(
    api: Api,
    Name(name): Name,
    parameters: Parameters,
) -> Result<Json<RuleOutcome>, Problem> {
    carry_out(&api, name, RuleSwitch::RollBack, &parameters)
        .await
        .map(Json)
}

pub(crate) async fn remove(
    api: Api,
    Name(name): Name,
    parameters: Parameters,
) -> Result<Json<RuleOutcome>, Problem> {
    carry_out(&api, name, RuleSwitch::Remove, &parameters)
        .await
        .map(Json)
}

async fn carry_out(
    api: &Api,
    name: String,
    switch: RuleSwitch,
    parameters: &Parameters,
) -> Result<RuleOutcome, Problem> {
    let request = RuleRequest {
        name,
        switch,
        is_tried: parameters.bytes("check").is_none() || parameters.flag("check")?,
        message: parameters.text("message")?,
        user: api.caller().name().map(str::to_owned),
        grants: grants(api)?,
    };
    let switches = api.admin.switches.clone();
    Ok(api
        .admin
        .finish(
            "switch",
            async move { switches.switch_rule(&request).await },
        )
        .await?)
}

/// Resolves the parameter `module`, and uploads a ready rule if the cluster lacks it.
async fn module(api: &Api, parameters: &Parameters) -> Result<Option<RuleModule>, Problem> {
    let Some(text) = parameters.text("module")? else {
        return Ok(None);
    };
    let modules = api.admin.switches.modules.clone();
    let ready_rules = modules.ready_rules;
    if let Some((_, bytes)) = ready_rules.iter().find(|(name, _)| *name == text) {
        let id = api
            .admin
            .finish("upload", async move { modules.upload_once(bytes).await })
            .await?;
        return Ok(Some(RuleModule {
            id,
            ready: Some(text),
        }));
    }
    if !text.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        let names: Vec<&str> = ready_rules.iter().map(|(name, _)| *name).collect();
        return Err(Problem::bad_request(format!(
            "`{text:.100}` is neither the id of a module nor a ready rule: {}",
            names.join(", ")
        )));
    }
    Ok(Some(RuleModule {
        id: find_module(api, &text)?,
        ready: None,
    }))
}

/// An empty body has no settings.
async fn settings(api: &Api, body: Body) -> Result<Edits, Problem> {
    let body = api
        .bodies
        .read(body, "the settings", MAX_BODY_BYTES)
        .await?;
    if body.bytes.is_empty() {
        return Ok(Edits::default());
    }
    let given: SettingEdits = serde_json::from_slice(&body.bytes).map_err(|error| {
        Problem::bad_request(format!(
            "the body is a JSON object of settings, such as {{\"keys\":\"1000\"}}: {error}"
        ))
    })?;
    let text_of = |value| match value {
        Value::Null => None,
        Value::String(text) => Some(text),
        other => Some(other.to_string()),
    };
    Ok(Edits(
        given
            .into_iter()
            .map(|(name, value)| (name, text_of(value)))
            .collect(),
    ))
}

impl From<RuleError> for Problem {
    fn from(error: RuleError) -> Self {
        let detail = error.to_string();
        let invalid = |detail| {
            Self::new(
                StatusCode::UNPROCESSABLE_ENTITY,
                "invalid_rule",
                "Not a usable rule",
                detail,
            )
        };
        let problem = match error {
            RuleError::Name | RuleError::Star(_) | RuleError::LongPrefix(_) => {
                Self::bad_request(detail)
            }
            RuleError::NoSuchRule(_) => Self::new(
                StatusCode::NOT_FOUND,
                "no_such_rule",
                "No such rule",
                detail,
            ),
            RuleError::ForeignPrefix(_) | RuleError::ForeignRule(_) => Self::denied(detail),
            RuleError::OtherPrefix { .. }
            | RuleError::OtherOwner { .. }
            | RuleError::NoPrevious(_)
            | RuleError::TooMany { .. }
            | RuleError::OldStore => {
                Self::new(StatusCode::CONFLICT, "conflict", "Conflict", detail)
            }
            RuleError::NoRule(_) | RuleError::DoesNotStart(_) | RuleError::Traps(_) => {
                invalid(detail)
            }
            RuleError::Busy(limit) => Self::overloaded(detail, limit),
        };
        problem.not_applied()
    }
}
