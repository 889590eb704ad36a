//! The routes of state machines, modules and switches.

use rkv_api::machines::failures::{Failures, Replay};
use rkv_api::machines::pairs::{EditedPairs, PairEdits};
use rkv_api::machines::{Details, Message, Overview, PairPage, UploadedModule};
use rkv_api::switch::{DryRunReport, KeptState, Outcome, Removal, RollbackPlan};

use super::{
    activation, catalog, commands, events, failures, kept, modules, overview, previous, state,
};
use crate::http::common::route::Names;
use crate::http::common::routing::{DEPLOY, KEYS, MODULES, ROOT, Routes, UPLOAD, USER, routes};

const ACTIVATE: Names = &[
    "module",
    "expect",
    "state",
    "from",
    "memory_mb",
    "quota_mb",
    "fuel",
    "force",
    "confirm",
    "check",
    "unchecked",
    "strict",
    "commands",
    "set",
    "unset",
    "message",
];
const DRY_RUN: Names = &[
    "commands",
    "memory_mb",
    "quota_mb",
    "fuel",
    "force",
    "unchecked",
    "set",
    "unset",
];
const UPGRADE_STORE: Names = &[
    "memory_mb",
    "quota_mb",
    "fuel",
    "force",
    "confirm",
    "check",
    "set",
    "unset",
    "message",
];
const ROLLBACK: Names = &["state", "expect", "force", "confirm", "check", "message"];
const ADD: Names = &[
    "module",
    "memory_mb",
    "quota_mb",
    "fuel",
    "force",
    "confirm",
    "check",
    "unchecked",
    "set",
    "message",
];
const PAIRS: Names = &[
    "prefix",
    "after",
    "limit",
    "values",
    "preview",
    "consistency",
];

pub(in crate::http) fn add(routes: &mut Routes) {
    routes! { routes:
        get_main: GET "/fsm" USER, &[] => overview::show, returns::<Overview>: "Shows the active module and earlier ones";
        apply_to_main: POST "/fsm/apply" KEYS, &["deletes"] => commands::apply, bytes, returns_bytes: "Sends a command to the module";
        query_main: POST "/fsm/query" KEYS, &["consistency"] => commands::query, bytes, returns_bytes: "Sends a query to the module";
        watch_main_events: GET "/fsm/events" KEYS, &["key", "prefix", "after"] => events::listen, returns_events: "Streams the events of the module";
        get_main_log: GET "/fsm/log" MODULES, &["after", "node"] => modules::log, returns::<Vec<Message>>: "Returns what the module has logged on a node";
        list_modules: GET "/fsm/modules" MODULES, &[] => modules::list, by_member, returns::<Vec<UploadedModule>>: "Lists the modules";
        upload_module: POST "/fsm/modules" UPLOAD, &[] => modules::upload, by_leader, bytes, creates::<UploadedModule>, returns::<UploadedModule>: "Uploads a module";
        upload_bundled_module: POST "/fsm/bundled" MODULES, &[] => modules::upload_bundled, by_leader, creates::<UploadedModule>, returns::<UploadedModule>: "Uploads the key-value store that comes with the leader's rkvd";
        get_module: GET "/fsm/modules/{id}" MODULES, &[] => modules::inspect, by_member, returns::<UploadedModule>, returns_module: "Describes a module, or returns its bytes";
        delete_module: DELETE "/fsm/modules/{id}" MODULES, &[] => modules::remove, by_leader, returns_nothing: "Removes a module";
        dry_run_main: POST "/fsm/modules/{id}/dry-run" MODULES, DRY_RUN => activation::dry_run, returns::<DryRunReport>: "Tries whether a module can take over the state";
        plan_main_rollback: GET "/fsm/previous" MODULES, &[] => previous::plan, returns::<RollbackPlan>: "Tells what a return to the rollback state would discard";
        export_previous_main_keys: GET "/fsm/previous/keys" ROOT, &["prefix", "consistency"] => previous::keys, returns_lines: "Returns the keys of the rollback state";
        delete_previous_main: DELETE "/fsm/previous" MODULES, &["force"] => previous::discard, by_leader, returns::<Removal>, returns_nothing: "Deletes the state that was kept for a rollback";
        activate_main: POST "/fsm/activate" MODULES, ACTIVATE => activation::activate, by_leader, returns::<Outcome>: "Activates a module";
        roll_back_main: POST "/fsm/rollback" MODULES, ROLLBACK => activation::roll_back, by_leader, returns::<Outcome>: "Activates the previous module";
        list_machines: GET "/machines" USER, &[] => overview::list, returns::<Vec<Details>>: "Lists the state machines";
        get_machine: GET "/machines/{machine}" USER, &[] => overview::show, returns::<Overview>: "Shows the active module of a state machine and earlier ones";
        add_machine: PUT "/machines/{machine}" DEPLOY, ADD => catalog::add, by_leader, creates::<Outcome>, returns::<Outcome>: "Adds a state machine with a module";
        remove_machine: DELETE "/machines/{machine}" MODULES, &["force"] => catalog::remove, by_leader, returns::<Removal>, returns_nothing: "Removes a state machine, and keeps its state for a week";
        apply_to_machine: POST "/machines/{machine}/apply" KEYS, &["deletes"] => commands::apply, bytes, returns_bytes: "Sends a command to a state machine";
        query_machine: POST "/machines/{machine}/query" KEYS, &["consistency"] => commands::query, bytes, returns_bytes: "Sends a query to a state machine";
        watch_events: GET "/machines/{machine}/events" KEYS, &["key", "prefix", "after"] => events::listen, returns_events: "Streams the events of a state machine";
        list_pairs: GET "/machines/{machine}/state" ROOT, PAIRS => state::browse, returns::<PairPage>: "Lists the raw pairs of a stored machine";
        edit_pairs: POST "/machines/{machine}/state" ROOT, &[] => state::edit, takes::<PairEdits>, returns::<EditedPairs>: "Changes raw pairs of a stored machine without tables, in one transaction";
        list_failures: GET "/machines/{machine}/failures" ROOT, &["node"] => failures::list, by_node, returns::<Failures>: "Lists the recent calls that have trapped or thrown on a node";
        replay_call: POST "/machines/{machine}/replay" ROOT, &["index", "query", "rule", "node"] => failures::run_again, by_node, bytes, returns::<Replay>: "Runs a recorded call again on a copy of the state that it saw, with the module in the body if there is one";
        get_machine_log: GET "/machines/{machine}/log" DEPLOY, &["after", "node"] => modules::log, returns::<Vec<Message>>: "Returns what the module of a state machine has logged on a node";
        dry_run: POST "/machines/{machine}/modules/{id}/dry-run" DEPLOY, DRY_RUN => activation::dry_run, returns::<DryRunReport>: "Tries whether a module can take over a state machine";
        plan_rollback: GET "/machines/{machine}/previous" DEPLOY, &[] => previous::plan, returns::<RollbackPlan>: "Tells what a return to the rollback state of a state machine would discard";
        export_previous_keys: GET "/machines/{machine}/previous/keys" ROOT, &["prefix", "consistency"] => previous::keys, returns_lines: "Returns the keys of the rollback state of a store";
        export_previous_rows: GET "/machines/{machine}/previous/export" ROOT, &["table", "consistency"] => previous::rows, returns_lines: "Returns the rows and counters of the rollback state of a service, or its raw pairs";
        delete_previous: DELETE "/machines/{machine}/previous" MODULES, &["force"] => previous::discard, by_leader, returns::<Removal>, returns_nothing: "Deletes the state that was kept for a rollback";
        activate: POST "/machines/{machine}/activate" DEPLOY, ACTIVATE => activation::activate, by_leader, returns::<Outcome>: "Activates a module in a state machine";
        roll_back: POST "/machines/{machine}/rollback" DEPLOY, ROLLBACK => activation::roll_back, by_leader, returns::<Outcome>: "Activates the previous module of a state machine";
        upgrade_store: POST "/upgrade/store" MODULES, UPGRADE_STORE => activation::upgrade_store, by_leader, returns::<Outcome>: "Replaces the store of an earlier release by the store that comes with the leader's rkvd";
        list_kept: GET "/kept" MODULES, &["machine"] => kept::list, returns::<Vec<KeptState>>: "Lists the states that switches have replaced";
        get_kept: GET "/kept/{id}" MODULES, &[] => kept::show, returns::<KeptState>: "Describes a kept state, or the newest one of a machine";
        export_kept_keys: GET "/kept/{id}/keys" ROOT, &["prefix"] => kept::keys, returns_lines: "Returns the keys of a kept state of a store";
        export_kept_rows: GET "/kept/{id}/export" ROOT, &["table"] => kept::rows, returns_lines: "Returns the rows and counters of a kept state of a service, or its raw pairs";
        restore_kept: POST "/kept/{id}/restore" MODULES, &["force"] => kept::restore, by_leader, returns::<Outcome>: "Returns a machine to a kept state, and keeps the present one";
        delete_kept: DELETE "/kept/{id}" MODULES, &[] => kept::delete, by_leader, returns::<KeptState>: "Deletes a kept state";
    }
}
