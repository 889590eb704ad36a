//! The routes that switch a machine's module, or try to. They translate parameters into a [`Request`], and decide nothing.

use std::sync::Arc;

use axum::Json;
use rkv_api::switch::Outcome;
use rkv_auth::Right;
use rkv_raft::RaftMachine;
use rkv_switch::{Checks, REPLAYED_COMMANDS, Relation, Request, Switch, SwitchError, WantedLimits};
use rkv_types::settings::Edits;
use rkv_types::{Limits, ModuleId};

use super::modules::{find_module, find_uploaded};
use crate::access::Needs;
use crate::admin;
use crate::http::common::Api;
use crate::http::common::parameters::Parameters;
use crate::http::common::target::{Id, Target};
use crate::problems::{Asked, objected};
use crate::request::{Problem, remedy};

/// The maximum number of commands that a dry run replays.
pub(crate) const MAX_REPLAYED_COMMANDS: u32 = 100_000;

pub(crate) async fn activate(
    api: Api,
    Target(machine): Target,
    parameters: Parameters,
) -> Result<Json<Outcome>, Problem> {
    let switch = activation(&parameters, |text| find_module(&api, text))?;
    carry_out(&api, machine, switch, &parameters).await
}

pub(crate) async fn roll_back(
    api: Api,
    Target(machine): Target,
    parameters: Parameters,
) -> Result<Json<Outcome>, Problem> {
    carry_out(&api, machine, rollback(&parameters)?, &parameters).await
}

/// Uploads the store that is bundled with this node, and activates it in `main`.
pub(crate) async fn upgrade_store(
    api: Api,
    parameters: Parameters,
) -> Result<Json<Outcome>, Problem> {
    let modules = api.admin.switches.modules.clone();
    let work = async move { modules.upload(modules.bundled.clone()).await };
    let (bundled, _) = api.admin.finish("upload", work).await?;
    let switch = Switch::UpgradeStore(bundled.module);
    carry_out(&api, Arc::clone(&api.consensus.main), switch, &parameters).await
}

pub(crate) async fn dry_run(
    api: Api,
    Target(machine): Target,
    Id(id): Id,
    parameters: Parameters,
) -> Result<Json<rkv_api::switch::DryRunReport>, Problem> {
    machine.wait_loaded().await?;
    let module = find_uploaded(&api, &id).await?;
    let request = request_of(&api, Switch::Activate(module), &parameters)?;
    let report = api.admin.dry_run(&machine, module, &request).await?;
    let relation = Relation::of(module, &machine.handle, report.failure.as_ref());
    Ok(Json(remedy::report_of(report, relation)))
}

pub(crate) async fn carry_out(
    api: &Api,
    machine: Arc<RaftMachine>,
    switch: Switch,
    parameters: &Parameters,
) -> Result<Json<Outcome>, Problem> {
    let request = request_of(api, switch, parameters)?;
    let switches = api.admin.switches.clone();
    let work = async move { switches.switch(&machine, &request).await };
    answer(api.admin.finish("switch", work).await, switch, parameters).map(Json)
}

/// The status and the code of an objection depend on what the client has asked for.
pub(crate) fn answer(
    outcome: Result<Outcome, admin::Error>,
    switch: Switch,
    parameters: &Parameters,
) -> Result<Outcome, Problem> {
    let asked = match switch {
        Switch::RollBack => Asked::Rollback,
        _ if parameters.flag("check")? => Asked::Check,
        _ => Asked::Activation,
    };
    outcome.map_err(|error| match error {
        admin::Error::Module(SwitchError::Objected(findings)) => objected(findings, asked),
        error => error.into(),
    })
}

pub(crate) fn request_of(
    api: &Api,
    switch: Switch,
    parameters: &Parameters,
) -> Result<Request, Problem> {
    let request = parse(switch, parameters, |text| find_module(api, text))?;
    // Higher limits take memory, disk and time from other machines. Only root can undo a reset.
    if request.limits != WantedLimits::default()
        || request.force
        || matches!(request.switch, Switch::Reset(_))
    {
        let needs = Needs::Right(Right::Modules);
        let privilege = "the right `modules` for all machines, because the request has force, sets a limit or resets the state";
        let allowed = api.caller().expect(&api.access.auth(), needs);
        allowed.map_err(|refused| Problem::refused(refused, Some(privilege.to_owned())))?;
    }
    let user = api.caller().name().map(str::to_owned);
    Ok(Request { user, ..request })
}

pub(crate) fn parse(
    switch: Switch,
    parameters: &Parameters,
    module_id: impl Fn(&str) -> Result<ModuleId, Problem>,
) -> Result<Request, Problem> {
    let expect = parameters.text("expect")?.map(|text| module_id(&text));
    let memory_mb = number(parameters, "memory_mb")?;
    if memory_mb.is_some_and(|mb| mb > Limits::DEFAULT.memory_bytes >> 20) {
        return Err(Problem::bad_request(
            "memory_mb is too large: a module has at most 4096 MiB of memory",
        ));
    }
    Ok(Request {
        switch,
        limits: WantedLimits {
            memory_bytes: memory_mb.map(|mb| mb << 20),
            fuel_per_entry: number(parameters, "fuel")?,
            quota_bytes: number(parameters, "quota_mb")?.map(|mb| mb.saturating_mul(1 << 20)),
        },
        settings: settings(parameters)?,
        message: parameters.text("message")?,
        expect: expect.transpose()?,
        checks: checks(parameters)?,
        confirm: parameters.flag("confirm")?,
        force: parameters.force()?,
        user: None,
    })
}

fn settings(parameters: &Parameters) -> Result<Edits, Problem> {
    let mut edits = Edits(
        parameters
            .texts("unset")?
            .into_iter()
            .map(|name| (name, None))
            .collect(),
    );
    for text in parameters.texts("set")? {
        let (name, value) = text.split_once('=').ok_or_else(|| {
            Problem::bad_request(format!("a setting is set=NAME=VALUE, not set={text:.100}"))
        })?;
        if edits
            .0
            .insert(name.to_owned(), Some(value.to_owned()))
            .is_some()
        {
            return Err(Problem::bad_request(format!(
                "the setting `{name:.100}` is given twice"
            )));
        }
    }
    Ok(edits)
}

fn checks(parameters: &Parameters) -> Result<Option<Checks>, Problem> {
    let commands = parameters.number("commands")?;
    let commands = commands.map_or(Ok(REPLAYED_COMMANDS), u32::try_from).ok();
    let commands = commands.filter(|commands| *commands <= MAX_REPLAYED_COMMANDS);
    let out_of_range = || format!("commands is a number from 0 to {MAX_REPLAYED_COMMANDS}");
    let checks = Checks {
        is_unchecked: parameters.flag("unchecked")?,
        is_strict: parameters.flag("strict")?,
        commands: commands.ok_or_else(|| Problem::bad_request(out_of_range()))?,
    };
    let is_tried = parameters.text("check")?.is_none() || parameters.flag("check")?;
    let has_dry_run = is_tried
        && parameters
            .text("state")?
            .or(parameters.text("from")?)
            .is_none();
    if checks.is_strict && !has_dry_run {
        return Err(Problem::bad_request(
            "strict=true needs the dry run, so it cannot be combined with check=false, state=reset or from=snapshot",
        ));
    }
    Ok(is_tried.then_some(checks))
}

pub(crate) fn rollback(parameters: &Parameters) -> Result<Switch, Problem> {
    match parameters.text("state")?.as_deref() {
        None => Ok(Switch::RollBack),
        Some("previous") => Ok(Switch::Return),
        Some(other) => Err(Problem::bad_request(format!(
            "`{other}` is not a state to go back with: use state=previous, or omit it to keep the present state"
        ))),
    }
}

pub(crate) fn module_text(parameters: &Parameters) -> Result<String, Problem> {
    let module = parameters.text("module")?;
    module.ok_or_else(|| Problem::bad_request("the module is missing: ?module={sha256}"))
}

pub(crate) fn activation(
    parameters: &Parameters,
    module_id: impl Fn(&str) -> Result<ModuleId, Problem>,
) -> Result<Switch, Problem> {
    let has = |name: &str| parameters.bytes(name).is_some();
    if ["set", "unset"].into_iter().any(has) && !["module", "state", "from"].into_iter().any(has) {
        return Ok(Switch::Configure);
    }
    let module = module_text(parameters)?;
    let (state, from) = (parameters.text("state")?, parameters.text("from")?);
    let switch = match (state.as_deref(), from.as_deref()) {
        (None, None) => Ok(Switch::Activate as fn(ModuleId) -> Switch),
        (Some("reset"), None) => Ok(Switch::Reset as _),
        (None, Some("snapshot")) => Ok(Switch::FromSnapshot as _),
        (Some(_), Some(_)) => Err("either state= or from=, not both".to_owned()),
        (Some(other), None) => Err(format!(
            "`{other}` is not a state to start with: use state=reset, or omit it to keep the present state"
        )),
        (None, Some(other)) => Err(format!("a module starts from=snapshot, not from={other}")),
    };
    Ok(switch.map_err(Problem::bad_request)?(module_id(&module)?))
}

fn number(parameters: &Parameters, name: &str) -> Result<Option<u64>, Problem> {
    let Some(text) = parameters.text(name)? else {
        return Ok(None);
    };
    match text.parse() {
        Ok(number) if number > 0 => Ok(Some(number)),
        _ => Err(Problem::bad_request(format!(
            "{name} is a number from 1 on, not `{text}`"
        ))),
    }
}
