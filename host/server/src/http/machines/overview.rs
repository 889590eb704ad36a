//! `GET /machines` and `GET /machines/{machine}`: machines with their modules, kept states and health.

use std::collections::BTreeMap;

use axum::Json;
use rkv_api::machines::{
    Activation, Compiled, Details, Kept, KeptBackup, Machine, MachineOnNode, MapSize, MapStatus,
    ModuleLimits, Overview,
};
use rkv_raft::{ActiveModule, ClusterStatus, KeptState, RaftMachine};
use rkv_switch::kept_states;
use rkv_types::{MachineName, ModuleId};

use super::modules::description_of;
use crate::access::Needs;
use crate::http::common::Api;
use crate::http::common::target::{CATCH_UP_TIMEOUT, Target, catch_up_machines};
use crate::request::Problem;

pub(crate) async fn list(api: Api) -> Result<Json<Vec<Details>>, Problem> {
    catch_up_machines(&api).await?;
    let all = api.consensus.machines();
    Ok(Json(
        all.iter().map(|machine| details_of(machine)).collect(),
    ))
}

fn details_of(machine: &RaftMachine) -> Details {
    let (handle, view) = (&machine.handle, machine.handle.view());
    let active = view.active.as_deref();
    Details {
        machine: Machine {
            machine: handle.name().to_string(),
            since: handle.since(),
            module: active.map(|active| active.module.to_string()),
            name: active.map(|active| active.description.name.clone()),
            version: active.map(|active| active.description.version.clone()),
            memory_bytes: view.usage.memory_bytes,
            quarantine: view.quarantine().map(|cause| cause.reason.clone()),
        },
        memory_limit_bytes: active.map_or(0, |active| active.limits.memory_bytes),
        map: rkv_raft::MapStatus::of(&view).map(map_status),
        loading: handle.is_loading(),
        warnings: view.warnings(),
    }
}

fn map_status(map: rkv_raft::MapStatus) -> MapStatus {
    MapStatus {
        pairs: map.pairs,
        size: MapSize {
            used_bytes: map.used_bytes,
            quota_bytes: map.quota_bytes,
            file_bytes: map.file_bytes,
        },
        previous_bytes: map.previous_bytes,
        unflushed_bytes: map.unflushed_bytes,
        waits_for_room: map.waits_for_room,
        flushes: map.flushes,
        scrubs: map.scrubs,
    }
}

pub(crate) async fn show(api: Api, Target(machine): Target) -> Result<Json<Overview>, Problem> {
    machine.wait_loaded().await?;
    // Catch up to include a just-acknowledged activation. Ignore failure: this route must work without a leader.
    let _ = tokio::time::timeout(CATCH_UP_TIMEOUT, machine.reads.catch_up()).await;
    let nodes = api.admin.cluster().await?;
    let (handle, view) = (&machine.handle, machine.handle.view());
    let kept = kept_states(handle).await;
    let rollback_state = |previous: &KeptState| {
        let listed = kept.iter().find(|kept| kept.id == previous.until);
        Kept {
            module: previous.active.module.to_string(),
            until: previous.until,
            bytes: listed.map_or(previous.bytes, |kept| kept.bytes),
            expires: previous.is_in_map() && !previous.is_protected(),
            commands_since: view.commands_since_previous,
            last_copy: view.way_back().is_set_aside() && previous.commands > 0,
        }
    };
    let previous = view.previous.as_deref().filter(|_| !view.is_removed());
    // Any user may read the overview, but not the names of other users.
    let caller = api.caller();
    let is_root = caller.expect(&api.consensus.auth(), Needs::Root).is_ok();
    let activation = |active: &ActiveModule| Activation {
        source: handle
            .registry()
            .source_hash(active.module)
            .map(hex::encode),
        ..activation_of(active, is_root || caller.name() == active.user.as_deref())
    };
    let on_nodes = nodes.iter().map(|node| on_node(node, handle.name()));
    Ok(Json(Overview {
        active: view.active.as_deref().map(activation),
        history: view.history.iter().map(activation).collect(),
        previous: previous.map(rollback_state),
        kept,
        backups: kept_backups(handle.name(), &nodes),
        engine_fingerprint: ModuleId(handle.registry().fingerprint()).to_string(),
        nodes: on_nodes.collect(),
    }))
}

fn activation_of(active: &ActiveModule, shows_user: bool) -> Activation {
    let (limits, description) = (&active.limits, &active.description);
    Activation {
        module: active.module.to_string(),
        since: active.since,
        time_ms: active.time_ms,
        user: active.user.clone().filter(|_| shows_user),
        user_hidden: active.user.is_some() && !shows_user,
        message: active.extras.message.clone(),
        settings: active.extras.settings.clone(),
        limits: ModuleLimits {
            memory_bytes: limits.memory_bytes,
            table_elements: limits.table_elements,
            fuel_per_entry: limits.fuel_per_entry,
            quota_bytes: (limits.quota_bytes > 0).then_some(limits.quota_bytes),
        },
        description: description_of(description),
        protocols: description.protocols.clone(),
        stored: description.stored,
        source: None,
    }
}

fn on_node(node: &ClusterStatus, machine: &MachineName) -> MachineOnNode {
    let status = node.stats.as_ref().and_then(|stats| stats.machine(machine));
    let status = status.cloned().unwrap_or_default();
    let failed = status.failed.into_iter();
    MachineOnNode {
        compiled: Compiled {
            id: node.id,
            ready: status.ready.iter().map(ModuleId::to_string).collect(),
            compiling: status.compiling.iter().map(ModuleId::to_string).collect(),
            failed: failed.map(|(id, why)| (id.to_string(), why)).collect(),
        },
        reachable: node.reachable,
        memory_bytes: status.memory_bytes,
        map: status.map.map(map_status),
        traps: status.traps,
        quarantine: status.quarantine,
        warnings: status.warnings,
    }
}

fn kept_backups(machine: &MachineName, nodes: &[ClusterStatus]) -> Vec<KeptBackup> {
    let mut all = BTreeMap::new();
    for node in nodes.iter().filter_map(|node| node.stats.as_ref()) {
        let backups = node.kept_backups.iter();
        for kept in backups.filter(|kept| kept.machine == machine.as_str()) {
            let backup = all.entry(&kept.file).or_insert_with(|| KeptBackup {
                file: kept.file.clone(),
                nodes: Vec::new(),
                until_ms: u64::MAX,
            });
            backup.nodes.push(node.id);
            backup.until_ms = backup.until_ms.min(kept.until_ms);
        }
    }
    let mut all: Vec<KeptBackup> = all.into_values().collect();
    all.sort_by_key(|backup| backup.until_ms);
    all
}
