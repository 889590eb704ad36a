//! The routes of services and their end users.

use std::collections::BTreeMap;

use rkv_api::services::{CallTotals, Checked, Issuer, NewIssuer, Rows, Schema, Verified};
use serde_json::Value;

use super::{end_users, functions, live, operator, rows, socket, tables};
use crate::http::common::route::Names;
use crate::http::common::routing::{FUNCTION, KEYS, ROOT, Routes, routes};

/// Arguments or a row, whose fields the author of a service defines.
type Object = BTreeMap<String, Value>;

const ROWS: Names = &[
    "tags",
    "prefix",
    "after",
    "limit",
    "index",
    "where",
    "count",
    "consistency",
];

pub(in crate::http) fn add(routes: &mut Routes) {
    routes! { routes:
        run_command: POST "/machines/{machine}/commands/{name}" FUNCTION, &[] => functions::command, takes::<Object>, returns::<Value>: "Runs a command of a state machine with tables";
        run_query: POST "/machines/{machine}/queries/{name}" FUNCTION, &["consistency", "watch"] => functions::query, takes::<Object>, returns::<Value>, returns_events: "Runs a query of a state machine with tables, once or after each change";
        open_live_socket: GET "/machines/{machine}/live" FUNCTION, &[] => socket::open, socket: "Carries live queries of a service on a WebSocket";
        watch_service: GET "/machines/{machine}/changes" ROOT, &[] => live::changes, returns_events: "Streams the log index of a service whenever its state changes";
        get_schema: GET "/machines/{machine}/schema" KEYS, &["consistency"] => tables::schema, returns::<Schema>: "Describes the tables, commands and queries of a state machine, and its jobs";
        describe_service: GET "/machines/{machine}/openapi.json" KEYS, &[] => tables::openapi, returns::<Object>: "Returns the OpenAPI document of a state machine with tables";
        list_rows: GET "/machines/{machine}/tables/{name}" ROOT, ROWS => rows::list, returns::<Rows<Object>>: "Lists the rows of a table";
        put_rows: PUT "/machines/{machine}/tables/{name}" ROOT, &["version", "import"] => operator::put, takes::<Value>, returns_nothing: "Adds or replaces rows of a table";
        delete_row: DELETE "/machines/{machine}/tables/{name}" ROOT, &["key", "tag"] => operator::delete, returns_nothing: "Deletes a row of a table";
        check_rows: POST "/machines/{machine}/tables/{name}/check" ROOT, &["version", "replace"] => operator::check, takes::<Value>, returns::<Checked>: "Checks rows without writing them";
        verify_table: GET "/machines/{machine}/tables/{name}/verify" ROOT, &["index", "after"] => operator::verify, returns::<Verified>: "Compares the next rows of a table with their type and indexes";
        rebuild_index: POST "/machines/{machine}/tables/{name}/rebuild" ROOT, &["index"] => operator::rebuild, returns_nothing: "Builds an index again";
        export_rows: GET "/machines/{machine}/export" ROOT, &["table", "consistency"] => rows::export, returns_lines: "Returns the rows and counters of a service at one moment, or the raw pairs of another stored machine";
        begin_import: POST "/machines/{machine}/import" ROOT, &["table", "replace", "source"] => operator::begin_import, returns::<u64>: "Pauses the timers of a service for an import, and can empty its tables";
        check_import: GET "/machines/{machine}/import/check" ROOT, &["table"] => operator::check_replacement, returns_nothing: "Checks whether an import may replace these tables of a service together";
        end_import: DELETE "/machines/{machine}/import" ROOT, &["import"] => operator::end_import, returns_nothing: "Ends one import";
        retry_timers: POST "/machines/{machine}/retry" ROOT, &[] => operator::retry, returns_nothing: "Ends any import, and runs failed timers and jobs again";
        set_counter: PUT "/machines/{machine}/counter" ROOT, &["table", "last", "force", "import"] => operator::set_counter, returns_nothing: "Sets a counter of a service";
        get_service_stats: GET "/machines/{machine}/stats" ROOT, &[] => operator::stats, returns::<BTreeMap<String, CallTotals>>: "Returns the calls, refusals, time and fuel of each function of a service";
        list_issuers: GET "/issuers" ROOT, &[] => end_users::issuers, by_member, returns::<Vec<Issuer>>: "Lists the issuers of end users' tokens";
        put_issuer: PUT "/issuers/{name}" ROOT, &[] => end_users::add_issuer, if_match, takes::<NewIssuer>, returns::<Issuer>: "Adds an issuer, or replaces its settings";
        remove_issuer: DELETE "/issuers/{name}" ROOT, &[] => end_users::remove_issuer, if_match, returns_nothing: "Removes an issuer";
        get_origins: GET "/machines/{machine}/origins" ROOT, &[] => end_users::origins, returns::<Vec<String>>: "Lists the origins whose pages may call a service";
        set_origins: PUT "/machines/{machine}/origins" ROOT, &[] => end_users::set_origins, if_match, takes::<Vec<String>>, returns_nothing: "Sets the origins whose pages may call a service";
    }
}
